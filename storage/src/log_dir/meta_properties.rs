//! `meta.properties`: which cluster, node and directory a log directory belongs to (version 1, KRaft).

use std::{collections::BTreeMap, fmt::Write, str::FromStr};

use goatq_protocol::Uuid;
use goatq_text::properties::{entries, escape};

/// Name of the file in a log directory.
pub(super) const FILE_NAME: &str = "meta.properties";

/// Maximum accepted file size.
pub(super) const MAX_LEN: usize = 64 << 10;

/// The identity of a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// `cluster.id`.
    pub cluster_id: String,
    /// `node.id`.
    pub node_id: i32,
    /// `directory.id`; directories formatted before Kafka 3.7 have none.
    pub(crate) directory_id: Option<Uuid>,
}

impl MetaProperties {
    /// Parses the file, or returns the reason it is invalid.
    pub(crate) fn parse(content: &[u8]) -> Result<MetaProperties, String> {
        let properties = properties(&goatq_text::encoding::decode(content).map_err(|error| error.to_string())?)?;
        let get = |key: &str| properties.get(key).map(String::as_str);
        let required = |key: &str| get(key).ok_or_else(|| format!("it has no {key}"));
        match required("version")? {
            "1" => {}
            "0" => {
                return Err(
                    "it was written by Kafka in ZooKeeper mode; use Kafka to migrate that cluster to KRaft first"
                        .to_owned(),
                );
            }
            other => return Err(format!("its version is {other}; only version 1 is supported")),
        }
        let node_id = required("node.id")?;
        let directory_id = get("directory.id").map(|id| match Uuid::from_str(id) {
            Ok(id) if !id.is_reserved() => Ok(id),
            _ => Err(format!("directory.id {id:?} is not a valid directory ID")),
        });
        Ok(MetaProperties {
            cluster_id: required("cluster.id")?.to_owned(),
            node_id: node_id.parse().map_err(|_| format!("node.id {node_id:?} is not a number"))?,
            directory_id: directory_id.transpose()?,
        })
    }

    /// Encodes the file.
    pub(crate) fn encode(&self) -> String {
        let mut text = String::from("#\n");
        let mut line = |key: &str, value: &str| {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{key}={}", escape(value));
        };
        line("cluster.id", &self.cluster_id);
        if let Some(id) = self.directory_id {
            line("directory.id", &id.to_string());
        }
        line("node.id", &self.node_id.to_string());
        line("version", "1");
        text
    }
}

/// Returns the last value of each key.
fn properties(text: &str) -> Result<BTreeMap<String, String>, String> {
    let entries = entries(text);
    if let Some(entry) = entries.iter().find(|entry| entry.has_invalid_escape || entry.is_unfinished) {
        return Err(format!("line {} has an invalid escape sequence", entry.line));
    }
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_a_file_written_by_kafka() {
        let file = b"#\n#Sat Nov 21 11:48:22 UTC 2026\nnode.id=1\ndirectory.id=rGEy-fKaQXzR7Q-7pLFgkQ\nversion=1\n\
                     cluster.id=MkU3OEVBNTcwNTJENDM2Qg\n";
        let meta = MetaProperties::parse(file).unwrap();
        assert_eq!((meta.cluster_id.as_str(), meta.node_id), ("MkU3OEVBNTcwNTJENDM2Qg", 1));
        assert_eq!(meta.directory_id.unwrap().to_string(), "rGEy-fKaQXzR7Q-7pLFgkQ");
        assert_eq!(MetaProperties::parse(meta.encode().as_bytes()), Ok(meta));
    }

    #[test]
    fn odd_but_legal_files_are_read_as_java_reads_them() {
        let file = b"\xef\xbb\xbf  node.id : 7\r\n! old\nversion 1\ncluster.id=a\\:b\\=c d\nother.key=x\n";
        let meta = MetaProperties::parse(file).unwrap();
        assert_eq!(meta, MetaProperties { cluster_id: "a:b=c d".to_owned(), node_id: 7, directory_id: None });
        assert_eq!(MetaProperties::parse(meta.encode().as_bytes()), Ok(meta));
    }

    #[test]
    fn invalid_files_are_rejected_with_a_reason() {
        for (content, reason) in [
            (&b""[..], "no version"),
            (b"version=0\nbroker.id=1\n", "ZooKeeper"),
            (b"version=2\n", "version is 2"),
            (b"version=1\nnode.id=1\n", "no cluster.id"),
            (b"version=1\ncluster.id=x\n", "no node.id"),
            (b"version=1\ncluster.id=x\nnode.id=one\n", "not a number"),
            (b"version=1\ncluster.id=x\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAA\n", "not a valid directory ID"),
            (b"version=1\ncluster.id=x\\", "escape"),
            (b"\xff", "not valid UTF-8"),
        ] {
            let error = MetaProperties::parse(content).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
