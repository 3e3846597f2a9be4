//! `partition.metadata`: the ID of the topic that a partition directory belongs to.

use std::str::FromStr;

use goatq_protocol::Uuid;

/// Name of the file in a partition's directory.
pub const FILE_NAME: &str = "partition.metadata";

/// Maximum accepted file size. Kafka writes 43 bytes.
pub(crate) const MAX_LEN: usize = 4096;

/// Encodes the file as Kafka does.
pub fn encode(topic_id: Uuid) -> String {
    format!("version: 0\ntopic_id: {topic_id}")
}

/// Parses the topic ID, or returns the reason the file is invalid.
pub(crate) fn parse(content: &[u8]) -> Result<Uuid, String> {
    let text = std::str::from_utf8(content).map_err(|_| "not valid UTF-8".to_owned())?;
    let mut lines = text.lines();
    let version = lines.next().and_then(|line| line.strip_prefix("version: ")).ok_or("no version in the first line")?;
    if version.trim() != "0" {
        return Err(format!("unknown version {version}"));
    }
    let id = lines.next().and_then(|line| line.strip_prefix("topic_id: ")).ok_or("no topic id in the second line")?;
    let id = Uuid::from_str(id.trim()).map_err(|_| format!("{id:?} is not a valid topic id"))?;
    if id.is_zero() { Err("the topic id is zero".to_owned()) } else { Ok(id) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_file_round_trips() {
        let file = "version: 0\ntopic_id: 5Bc7sS2lQZmaQVzSUcR8Zg";
        let id = parse(file.as_bytes()).unwrap();
        assert_eq!(encode(id), file);
        assert_eq!(parse(format!("{file}\n").as_bytes()), Ok(id));
    }

    #[test]
    fn corrupt_files_are_rejected_with_a_reason() {
        for (content, reason) in [
            (&b""[..], "no version"),
            (b"version: 1\ntopic_id: 5Bc7sS2lQZmaQVzSUcR8Zg", "unknown version"),
            (b"version: 0\n", "no topic id"),
            (b"version: 0\ntopic_id: short", "is not a valid topic id"),
            (b"version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAA", "zero"),
            (b"\xff\xfe", "not valid UTF-8"),
        ] {
            assert!(parse(content).unwrap_err().contains(reason), "{reason}");
        }
    }
}
