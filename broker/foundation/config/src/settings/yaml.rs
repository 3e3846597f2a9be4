//! Reads YAML settings with flat keys (`log.dirs: /data`), nested keys (`log: {dirs: /data}`) or a mix.

use std::collections::HashSet;
use std::fmt;
use std::path::Path;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_saphyr::Spanned;

use super::{Entry, Origin};
use crate::key::Kind;
use crate::{check, overrides};

/// Maximum nesting depth, which exceeds the number of components in any key.
const MAX_DEPTH: usize = 16;

/// An error parsing YAML settings.
#[derive(Debug, thiserror::Error)]
pub enum YamlError {
    /// Not YAML, or YAML beyond the parser's limits.
    #[error("not valid YAML: {0}")]
    Syntax(String),
    /// The top level of the document is not a map.
    #[error("the configuration must be a map of keys and values")]
    NotAMap,
    /// A key is defined twice, through different flat or nested spellings.
    #[error("line {line}: {key} is given twice")]
    Twice {
        /// The key.
        key: String,
        /// Line of the second value.
        line: usize,
    },
    /// A map or list appears where a scalar is required.
    #[error("line {line}: {key} needs a plain value or a list of plain values")]
    NotPlain {
        /// The key.
        key: String,
        /// Line of the value.
        line: usize,
    },
    /// Maps are nested deeper than any key allows.
    #[error("line {line}: {key} is nested too deeply")]
    TooDeep {
        /// The key so far.
        key: String,
        /// Line of the value.
        line: usize,
    },
}

/// An untyped YAML value.
enum Node {
    Null,
    Scalar {
        /// The text in the file, such as `no` or `1.10`.
        written: String,
        /// The value that YAML infers, such as `false` or `1.1`.
        inferred: String,
    },
    List(Vec<Node>),
    Map(Vec<(String, Spanned<Node>)>),
}

impl Node {
    fn scalar(value: impl ToString) -> Self {
        Self::Scalar { written: String::new(), inferred: value.to_string() }
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value, a list or a map")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_i128<E>(self, value: i128) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(Node::scalar(value))
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_none<E>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        Node::deserialize(deserializer)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Node, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element()? {
            items.push(item);
        }
        Ok(Node::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = map.next_entry()? {
            entries.push(entry);
        }
        Ok(Node::Map(entries))
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

/// A second pass over the document, which knows its shape and can therefore request each scalar as a string.
impl<'de> DeserializeSeed<'de> for &mut Node {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        match self {
            Node::Null => IgnoredAny::deserialize(deserializer).map(drop),
            Node::Scalar { written, inferred } => {
                *written = Option::<String>::deserialize(deserializer)?.unwrap_or_else(|| inferred.clone());
                Ok(())
            }
            Node::List(items) => deserializer.deserialize_seq(Children(items.iter_mut().collect())),
            Node::Map(entries) => {
                deserializer.deserialize_map(Children(entries.iter_mut().map(|(_, node)| &mut node.value).collect()))
            }
        }
    }
}

struct Children<'a>(Vec<&'a mut Node>);

impl<'de> Visitor<'de> for Children<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        for node in self.0 {
            seq.next_element_seed(node)?;
        }
        seq.next_element::<IgnoredAny>().map(drop)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        for node in self.0 {
            map.next_key::<String>()?;
            map.next_value_seed(node)?;
        }
        map.next_key::<String>().map(drop)
    }
}

/// Returns whether the key takes a boolean or number, and the value is one only in YAML's spelling: `yes`, `0x10`.
fn needs_inference(name: &str, written: &str, inferred: &str) -> bool {
    overrides::definition(name).is_some_and(|key| {
        matches!(key.kind, Kind::Boolean | Kind::Short | Kind::Int | Kind::Long | Kind::Double)
            && check::check(key, written).is_err()
            && check::check(key, inferred).is_ok()
    })
}

struct Walk<'a> {
    path: &'a Path,
    entries: Vec<Entry>,
    seen: HashSet<String>,
}

impl Walk<'_> {
    fn add(&mut self, key: String, node: Node, line: usize, depth: usize) -> Result<(), YamlError> {
        let value = match node {
            Node::Null => String::new(),
            Node::Scalar { written, inferred } if needs_inference(&key, &written, &inferred) => inferred,
            Node::Scalar { written, .. } => written,
            Node::List(items) => {
                let texts: Option<Vec<String>> = items
                    .into_iter()
                    .map(|item| if let Node::Scalar { written, .. } = item { Some(written) } else { None })
                    .collect();
                texts.ok_or_else(|| YamlError::NotPlain { key: key.clone(), line })?.join(",")
            }
            Node::Map(_) if depth == MAX_DEPTH => return Err(YamlError::TooDeep { key, line }),
            Node::Map(children) => {
                for (name, child) in children {
                    let line = line_of(&child);
                    self.add(format!("{key}.{name}"), child.value, line, depth + 1)?;
                }
                return Ok(());
            }
        };
        if !self.seen.insert(key.clone()) {
            return Err(YamlError::Twice { key, line });
        }
        let origin = Origin::File(self.path.to_owned(), line);
        self.entries.push(Entry { name: key, value, origin });
        Ok(())
    }
}

fn line_of(node: &Spanned<Node>) -> usize {
    usize::try_from(node.referenced.line()).unwrap_or(0)
}

/// Reads settings from YAML; `path` is for messages only. A null is an empty value, which unsets a key.
///
/// # Errors
/// See [`YamlError`].
pub fn parse(text: &str, path: &Path) -> Result<Vec<Entry>, YamlError> {
    if text.split(['\r', '\n']).all(|line| line.trim().is_empty() || line.trim_start().starts_with('#')) {
        return Ok(Vec::new());
    }
    // The snippet would quote neighbouring lines, which may hold passwords.
    let syntax = |error: serde_saphyr::Error| YamlError::Syntax(error.without_snippet().to_string());
    let mut root: Node = serde_saphyr::from_str(text).map_err(syntax)?;
    serde_saphyr::with_deserializer_from_str(text, |document| DeserializeSeed::deserialize(&mut root, document))
        .map_err(syntax)?;
    let Node::Map(children) = root else { return Err(YamlError::NotAMap) };
    let mut walk = Walk { path, entries: Vec::new(), seen: HashSet::new() };
    for (name, child) in children {
        let line = line_of(&child);
        walk.add(name, child.value, line, 1)?;
    }
    Ok(walk.entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<(String, String, Origin)>, String> {
        let entries = parse(text, Path::new("c.yaml")).map_err(|error| error.to_string())?;
        Ok(entries.into_iter().map(|e| (e.name, e.value, e.origin)).collect())
    }

    #[test]
    fn flat_and_nested_keys_are_the_same() {
        let text = "# comment\nnode.id: 3\nlog:\n  dirs: [/a, /b]\n  retention.ms: -1\nnum:\n  partitions: 4\n\
                    listeners: 'PLAINTEXT://:9092'\nauto.create.topics.enable: false\nbroker.rack: ~\n\
                    log.cleaner.min.cleanable.ratio: 0.25\n";
        let line = |n| Origin::File("c.yaml".into(), n);
        let expected = [
            ("node.id", "3", line(2)),
            ("log.dirs", "/a,/b", line(4)),
            ("log.retention.ms", "-1", line(5)),
            ("num.partitions", "4", line(7)),
            ("listeners", "PLAINTEXT://:9092", line(8)),
            ("auto.create.topics.enable", "false", line(9)),
            ("broker.rack", "", line(10)),
            ("log.cleaner.min.cleanable.ratio", "0.25", line(11)),
        ];
        let expected = expected.map(|(k, v, o)| (k.to_owned(), v.to_owned(), o)).to_vec();
        assert_eq!(read(text).unwrap(), expected);
    }

    #[test]
    fn a_password_of_many_digits_keeps_its_text() {
        for digits in ["1".repeat(30), format!("-{}", "1".repeat(30)), "1".repeat(50)] {
            assert_eq!(read(&format!("ssl.key.password: {digits}")).unwrap()[0].1, digits);
        }
    }

    #[test]
    fn invalid_documents_report_the_reason() {
        assert_eq!(read("\n# nothing\n"), Ok(vec![]));
        assert!(read("a: [").unwrap_err().starts_with("not valid YAML"));
        assert!(read("- a").unwrap_err().contains("map of keys"));
        assert!(read("log.dirs: a\nlog:\n  dirs: b\n").unwrap_err().contains("line 3: log.dirs is given twice"));
        assert!(read("log.dirs: a\nlog.dirs: b\n").unwrap_err().contains("duplicate"));
        assert!(read("log.dirs: [[a]]").unwrap_err().contains("plain value"));
        let deep = (0..20).map(|n| format!("{}k:\n", " ".repeat(n))).collect::<String>() + &" ".repeat(20) + "v";
        assert!(read(&deep).unwrap_err().contains("nested too deeply"));
    }
}
