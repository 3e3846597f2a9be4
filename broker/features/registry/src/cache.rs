//! Parsed schemas and the results of comparing them. Keys hold whole contents, so an entry is right in every state.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::mem;
use std::sync::{Arc, OnceLock};

use goatq_schema::{Dependency, InvalidSchema, Schema, SchemaType, memory};
use parking_lot::Mutex;

use crate::content::Content;

const DEFAULT_LIMIT: usize = 128 << 20;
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
        let dependencies = self.dependencies.iter().map(|(name, content)| name.len() + content.memory);
        self.content.memory + dependencies.sum::<usize>()
    }
}

pub(crate) struct Parsed {
    source: Arc<Source>,
    pub(crate) schema: Arc<Schema>,
    /// Its size until it is compiled.
    bytes: usize,
    printed: OnceLock<String>,
    normalized: OnceLock<Result<String, InvalidSchema>>,
    shape: OnceLock<String>,
    checked: OnceLock<Result<(), InvalidSchema>>,
}

impl Parsed {
    pub(crate) fn check_new(&self) -> Result<(), InvalidSchema> {
        if let Some(known) = self.checked.get() {
            return known.clone();
        }
        let checked = self.schema.check_new();
        memory::check()?;
        self.checked.get_or_init(|| checked).clone()
    }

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

#[derive(Clone, PartialEq, Eq, Hash)]
enum Key {
    Schema(Arc<Source>),
    Problems([Arc<Source>; 2]),
}

#[derive(Clone)]
enum Value {
    Schema(ParseResult),
    Problems(Problems),
}

/// Bounded in bytes. It holds no lock while it parses or compares.
#[derive(Default)]
pub struct Cache(Mutex<Table<Key, Value>>);

impl Cache {
    pub fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    pub fn set_limit(&self, limit: usize) {
        let _evicted = self.0.lock().set_limit(limit);
    }

    /// Returns how many entries were evicted since the last call.
    pub fn take_evictions(&self) -> u64 {
        mem::take(&mut self.0.lock().evictions)
    }

    pub(crate) fn parse(&self, source: Source) -> Result<Arc<Parsed>, InvalidSchema> {
        let source = Arc::new(source);
        let key = Key::Schema(source.clone());
        if let Some(Value::Schema(known)) = self.0.lock().get(&key) {
            return known;
        }
        let dependencies: Vec<_> =
            source.dependencies.iter().map(|(name, content)| Dependency { name, text: &content.schema }).collect();
        let (schema, reserved) =
            memory::scoped(|| Schema::parse(source.content.schema_type, &source.content.schema, &dependencies));
        let bytes = source.bytes() + schema.as_ref().map_or_else(|error| error.0.len(), |_| reserved);
        let parsed = schema.map(|schema| {
            let (printed, normalized, shape, checked) = Default::default();
            Arc::new(Parsed {
                source: source.clone(),
                schema: Arc::new(schema),
                bytes,
                printed,
                normalized,
                shape,
                checked,
            })
        });
        self.insert(key, Value::Schema(parsed.clone()), bytes);
        parsed
    }

    /// Prepares a schema for validating values, and counts what that adds.
    pub(crate) fn compile(&self, parsed: &Arc<Parsed>) {
        let ((), added) = memory::scoped(|| parsed.schema.compile());
        if added > 0 {
            self.insert(Key::Schema(parsed.source.clone()), Value::Schema(Ok(parsed.clone())), parsed.bytes + added);
        }
    }

    /// Returns the reasons why `reader` cannot read what `writer` wrote.
    pub(crate) fn problems(&self, reader: &Parsed, writer: &Parsed) -> Arc<[String]> {
        let key = Key::Problems([reader.source.clone(), writer.source.clone()]);
        if let Some(Value::Problems(known)) = self.0.lock().get(&key) {
            return known;
        }
        let problems: Arc<[String]> = memory::scoped(|| reader.schema.problems_reading(&writer.schema)).0.into();
        let bytes = reader.source.bytes() + writer.source.bytes() + problems.iter().map(String::len).sum::<usize>();
        self.insert(key, Value::Problems(problems.clone()), bytes);
        problems
    }

    fn insert(&self, key: Key, value: Value, bytes: usize) {
        if memory::check().is_ok() {
            // The guard is a temporary, so the evicted entries are freed after the lock is released.
            let _evicted = self.0.lock().insert(key, value, bytes);
        }
    }
}

/// Evicts the entries that were used longest ago. The latest one stays even if it exceeds the limit.
struct Table<K, V> {
    last_uses: HashMap<K, u64>,
    by_use: BTreeMap<u64, Entry<K, V>>,
    uses: u64,
    bytes: usize,
    limit: usize,
    evictions: u64,
}

struct Entry<K, V> {
    key: K,
    value: V,
    bytes: usize,
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            last_uses: HashMap::new(),
            by_use: BTreeMap::new(),
            uses: 0,
            bytes: 0,
            limit: DEFAULT_LIMIT,
            evictions: 0,
        }
    }
}

impl<K: Hash + Eq + Clone, V: Clone> Table<K, V> {
    fn get(&mut self, key: &K) -> Option<V> {
        self.uses += 1;
        let entry = self.by_use.remove(&mem::replace(self.last_uses.get_mut(key)?, self.uses))?;
        Some(self.by_use.entry(self.uses).or_insert(entry).value.clone())
    }

    /// Returns the values that made room.
    fn insert(&mut self, key: K, value: V, bytes: usize) -> Vec<V> {
        let bytes = bytes + ENTRY_BYTES;
        self.uses += 1;
        let replaced = self.last_uses.insert(key.clone(), self.uses).and_then(|used| self.by_use.remove(&used));
        self.bytes = self.bytes + bytes - replaced.map_or(0, |entry| entry.bytes);
        self.by_use.insert(self.uses, Entry { key, value, bytes });
        self.set_limit(self.limit)
    }

    fn set_limit(&mut self, limit: usize) -> Vec<V> {
        self.limit = limit;
        let mut evicted = Vec::new();
        while self.bytes > limit
            && self.by_use.len() > 1
            && let Some((_, entry)) = self.by_use.pop_first()
        {
            self.last_uses.remove(&entry.key);
            self.bytes -= entry.bytes;
            self.evictions += 1;
            evicted.push(entry.value);
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::Definition;

    #[test]
    fn a_table_stays_bounded_and_keeps_what_is_used() {
        let mut table = Table::default();
        for key in 0..100 {
            table.insert(key, (), DEFAULT_LIMIT / 8 - ENTRY_BYTES);
            assert_eq!(table.get(&0), Some(()));
            assert!(table.last_uses.len() <= 8);
        }
        assert_eq!((table.get(&1), table.evictions), (None, 92));
    }

    #[test]
    fn compiled_patterns_count_and_a_shortfall_is_not_cached() {
        let schema = r#"{"pattern": "^(a{100}b){100}$"}"#.to_owned();
        let content = Content::new(Definition { schema_type: SchemaType::Json, schema, ..Definition::default() });
        let (cache, source) = (Cache::default(), Source { content, dependencies: Vec::new() });
        assert!(memory::metered(1, || cache.parse(source.clone())).is_err());
        let parsed = cache.parse(source).unwrap();
        assert!(cache.bytes() < 10_000);
        cache.compile(&parsed);
        assert!(cache.bytes() > 200_000);
    }
}
