//! The ids that two registries have given to different schemas. A record that is copied from one cluster to the other
//! keeps its id, and would decode with the wrong schema.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::record::{Batch, BatchError, Limits, RecordView};
use goatq_schema::framing::{Framed, SchemaId, VALUE_HEADER};
use serde_json::Value;

use crate::content::Reference;
use crate::state::Include;
use crate::subject::DEFAULT_CONTEXT;
use crate::{Registry, StoredSchema};

/// The most that one batch may decompress to.
const MAX_BATCH_BYTES: usize = 256 << 20;

fn records(batch: &Batch) -> impl Iterator<Item = Result<RecordView, BatchError>> {
    let limits = Limits { max_decompressed_bytes: MAX_BATCH_BYTES as u64 };
    (!batch.header().is_control()).then(|| batch.views(limits, MAX_BATCH_BYTES)).into_iter().flatten()
}

/// The source's ids that mean another schema here.
#[derive(Debug, Default)]
pub struct IdConflicts {
    /// Those of the default context.
    ids: BTreeSet<i32>,
    /// One for each subject of the source that has any, by its name without the context.
    by_subject: BTreeMap<String, i32>,
}

impl IdConflicts {
    pub fn between(source: &Registry, here: &Registry) -> Self {
        let mut conflicts = Self::default();
        for theirs in source.subjects.values().flat_map(|versions| versions.all.values()) {
            let context = theirs.subject.context();
            let ours = here.holders(context, SchemaId::Number(theirs.id)).next();
            if ours.is_some_and(|ours| !is_same((source, theirs), (here, ours))) {
                conflicts.by_subject.insert(theirs.subject.name().to_owned(), theirs.id);
                conflicts.ids.extend((context == DEFAULT_CONTEXT).then_some(theirs.id));
            }
        }
        conflicts
    }

    pub fn is_empty(&self) -> bool {
        self.by_subject.is_empty()
    }

    /// Returns one in the subjects that serializers use for a topic by default.
    pub fn of_topic(&self, topic: &str) -> Option<i32> {
        ["value", "key"].into_iter().find_map(|part| self.by_subject.get(&format!("{topic}-{part}")).copied())
    }

    /// Returns one that a value in the batch names. Keys do not count, because a binary number looks like an id.
    pub fn in_batch(&self, batch: &Batch) -> Option<i32> {
        records(batch).map_while(Result::ok).find_map(|record| {
            let header = record.headers().filter(|(name, _)| *name == VALUE_HEADER.as_bytes()).last();
            match Framed::read(record.value.as_deref()?, header.and_then(|(_, value)| value))?.id {
                SchemaId::Number(id) => self.ids.get(&id).copied(),
                SchemaId::Guid(_) => None,
            }
        })
    }
}

/// Compares two schemas and all that they refer to. Metadata and rules do not change how a record is read.
fn is_same((source, theirs): (&Registry, &StoredSchema), (here, ours): (&Registry, &StoredSchema)) -> bool {
    let mut seen = BTreeSet::new();
    let mut pairs = vec![(theirs, ours)];
    while let Some((theirs, ours)) = pairs.pop() {
        if theirs.kind() != ours.kind() || !is_same_text(&theirs.content.schema, &ours.content.schema) {
            return false;
        }
        for reference in &theirs.content.references {
            let own = ours.content.references.iter().find(|own| own.name == reference.name);
            let targets = source.referred(theirs, reference).zip(own.and_then(|own| here.referred(ours, own)));
            if let Some((theirs, ours)) = targets
                && seen.insert((theirs.place(), ours.place()))
            {
                pairs.push((theirs, ours));
            }
        }
    }
    true
}

/// Registries store the same JSON with different spacing.
fn is_same_text(first: &str, second: &str) -> bool {
    let parse = |text| serde_json::from_str::<Value>(text).ok();
    first == second || parse(first).is_some_and(|first| Some(first) == parse(second))
}

impl Registry {
    /// Replays a batch of `_schemas`, and skips its bad records as a broker does.
    pub fn apply_batch(&mut self, batch: &Batch) -> Result<(), BatchError> {
        for record in records(batch) {
            let record = record?;
            let key = record.key.as_deref().unwrap_or_default();
            let _ = self.apply(key, record.value.as_deref(), record.offset, record.timestamp);
        }
        Ok(())
    }

    fn referred(&self, parent: &StoredSchema, reference: &Reference) -> Option<&StoredSchema> {
        self.version(&parent.subject.resolve(&reference.subject), reference.version, Include::All)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Gives each subject's schema the next id. Subject `t-value` refers to subject `part`.
    fn registry(schemas: &[(&str, &str)]) -> Registry {
        let mut registry = Registry::default();
        for (id, (subject, schema)) in (1..).zip(schemas) {
            let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": 1 }).to_string();
            let part = json!({ "name": "Part", "subject": "part", "version": 1 });
            let references = Vec::from_iter((*subject == "t-value").then_some(part));
            let value = json!({ "id": id, "schema": schema, "references": references }).to_string();
            registry.apply(key.as_bytes(), Some(value.as_bytes()), 0, 0).unwrap();
        }
        registry
    }

    #[test]
    fn an_id_conflicts_if_its_schema_or_a_reference_differs() {
        let source = registry(&[("part", "[1, 2]"), ("t-value", "[3]")]);
        let cases: [(&[(&str, &str)], _); 6] = [
            (&[], None),
            (&[("part", "[9]")], None),
            (&[("part", "[1,2]"), ("t-value", "[ 3 ]")], None),
            (&[("part", "[1, 2]"), ("other", "[9]")], Some(2)),
            (&[("part", "[9]"), ("t-value", "[3]")], Some(2)),
            (&[("part", "[1, 2]"), (":.context:other", "[9]")], None),
        ];
        for (here, expected) in cases {
            let conflicts = IdConflicts::between(&source, &registry(here));
            assert_eq!((conflicts.of_topic("t"), conflicts.of_topic("u")), (expected, None), "{here:?}");
        }
    }
}
