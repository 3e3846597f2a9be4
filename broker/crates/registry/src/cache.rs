//! Parsed schemas and the results of comparing them. Keys hold whole contents, so an entry is right in every state.

use std::collections::HashMap;
use std::hash::Hash;
use std::mem;
use std::sync::{Arc, OnceLock};

use goatq_schema::{Dependency, InvalidSchema, Schema, SchemaType};
use parking_lot::Mutex;

use crate::content::Content;

/// The estimated size of one generation. Each of the two tables has two generations.
const GENERATION_BYTES: usize = 32 << 20;
/// An estimate of a parsed schema's size for each byte of its text.
const PARSED_BYTES_PER_BYTE: usize = 16;
const ENTRY_BYTES: usize = 1024;

/// All that parsing a schema depends on.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Source {
    pub(crate) content: Content,
    /// Each has its reference's name, and comes after those that it refers to.
    pub(crate) dependencies: Vec<(String, Content)>,
}

impl Source {
    fn bytes(&self) -> usize {
        let dependencies = self.dependencies.iter().map(|(name, content)| name.len() + content.bytes);
        self.content.bytes + dependencies.sum::<usize>()
    }
}

pub(crate) struct Parsed {
    source: Arc<Source>,
    pub(crate) schema: Arc<Schema>,
    printed: OnceLock<String>,
    normalized: OnceLock<Result<String, InvalidSchema>>,
    shape: OnceLock<String>,
}

impl Parsed {
    pub(crate) fn printed(&self) -> &str {
        self.printed.get_or_init(|| self.schema.print())
    }

    pub(crate) fn normalized(&self) -> Result<&str, InvalidSchema> {
        self.normalized.get_or_init(|| self.schema.normalize()).as_deref().map_err(InvalidSchema::clone)
    }

    /// Returns a text that equivalent schemas share. Avro ignores the order of properties and where a type is defined.
    pub(crate) fn shape(&self) -> &str {
        if self.schema.kind() != SchemaType::Avro {
            return self.printed();
        }
        self.shape.get_or_init(|| {
            let resolved = self.schema.format("resolved").unwrap_or_else(|| self.schema.print());
            let Ok(mut value) = serde_json::from_str::<serde_json::Value>(&resolved) else { return resolved };
            value.sort_all_objects();
            value.to_string()
        })
    }
}

type ParseResult = Result<Arc<Parsed>, InvalidSchema>;
/// The reasons why two schemas are incompatible.
type Problems = Arc<[String]>;

/// Bounded in bytes. It holds no lock while it parses or compares.
#[derive(Default)]
pub struct Cache {
    schemas: Mutex<Table<Arc<Source>, ParseResult>>,
    problems: Mutex<Table<[Arc<Source>; 2], Problems>>,
}

impl Cache {
    pub(crate) fn parse(&self, source: Source) -> Result<Arc<Parsed>, InvalidSchema> {
        let source = Arc::new(source);
        if let Some(known) = self.schemas.lock().get(&source) {
            return known;
        }
        let dependencies: Vec<_> =
            source.dependencies.iter().map(|(name, content)| Dependency { name, text: &content.schema }).collect();
        let parsed = Schema::parse(source.content.schema_type, &source.content.schema, &dependencies).map(|schema| {
            let (printed, normalized, shape) = Default::default();
            Arc::new(Parsed { source: source.clone(), schema: Arc::new(schema), printed, normalized, shape })
        });
        let bytes = source.bytes() * PARSED_BYTES_PER_BYTE;
        // The guard is a temporary, so the evicted entries are freed after the lock is released.
        let _evicted = self.schemas.lock().insert(source, parsed.clone(), bytes);
        parsed
    }

    /// Returns the reasons why `reader` cannot read what `writer` wrote.
    pub(crate) fn problems(&self, reader: &Parsed, writer: &Parsed) -> Arc<[String]> {
        let key = [reader.source.clone(), writer.source.clone()];
        if let Some(known) = self.problems.lock().get(&key) {
            return known;
        }
        let problems: Arc<[String]> = reader.schema.problems_reading(&writer.schema).into();
        let bytes = reader.source.bytes() + writer.source.bytes() + problems.iter().map(String::len).sum::<usize>();
        let _evicted = self.problems.lock().insert(key, problems.clone(), bytes);
        problems
    }
}

/// Entries with their sizes.
type Generation<K, V> = HashMap<K, (V, usize)>;

/// When the young generation is full it replaces the old one. A hit in the old one moves the entry back, if it fits.
struct Table<K, V> {
    young: Generation<K, V>,
    old: Generation<K, V>,
    young_bytes: usize,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { young: HashMap::new(), old: HashMap::new(), young_bytes: 0 }
    }
}

impl<K: Hash + Eq, V: Clone> Table<K, V> {
    fn get(&mut self, key: &K) -> Option<V> {
        if let Some((value, _)) = self.young.get(key) {
            return Some(value.clone());
        }
        let (value, bytes) = self.old.get(key)?.clone();
        if self.young_bytes + bytes <= GENERATION_BYTES {
            self.young_bytes += bytes;
            self.young.extend(self.old.remove_entry(key));
        }
        Some(value)
    }

    /// Returns the entries that made room. An entry that is larger than a generation fills one alone.
    fn insert(&mut self, key: K, value: V, bytes: usize) -> Generation<K, V> {
        let bytes = bytes + ENTRY_BYTES;
        let mut evicted = HashMap::new();
        if self.young_bytes + bytes > GENERATION_BYTES {
            evicted = mem::replace(&mut self.old, mem::take(&mut self.young));
            self.young_bytes = 0;
        }
        self.young_bytes += bytes;
        self.young.insert(key, (value, bytes));
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_stays_bounded_and_keeps_what_is_used() {
        let mut table = Table::default();
        for key in 0..100 {
            table.insert(key, (), GENERATION_BYTES / 8 - ENTRY_BYTES);
            assert_eq!(table.get(&0), Some(()));
            assert!(table.young.len() + table.old.len() <= 16);
        }
        assert_eq!(table.get(&1), None);
    }
}
