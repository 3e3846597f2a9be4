//! Records that were skipped because another registry gave their id to an earlier schema.
//!
//! Only the order of the records decides which schema has the id. If a change rewrites or deletes the earlier record,
//! compaction would make the skipped one the first. That change therefore deletes the skipped record too.

use std::collections::BTreeSet;

use goatq_schema::framing::SchemaId;

use crate::state::Include;
use crate::subject::Subject;
use crate::{Outcome, Record, Registry};

#[derive(Clone)]
pub(crate) struct Conflict {
    pub(crate) subject: Subject,
    pub(crate) version: i32,
    pub(crate) id: i32,
}

impl Registry {
    /// Returns the records that must precede those of `outcome`, and names them in its entry for the audit log.
    pub(crate) fn settle_conflicts(&self, outcome: &mut Outcome) -> Vec<Record> {
        let mut records = Vec::new();
        let Some(change) = &mut outcome.change else { return records };
        let written: BTreeSet<&[u8]> = outcome.records.iter().map(|record| &*record.key).collect();
        for (key, Conflict { subject, version, id }) in &self.conflicts {
            let mut holders = self.holders(subject.context(), SchemaId::Number(*id));
            if holders.any(|holder| written.contains(&*holder.key().encode())) {
                records.push(Record { key: key.clone(), value: None });
                // The tombstone also removes a valid version with that number.
                records.extend(self.version(subject, *version, Include::All).map(Record::schema));
                change.details += &format!("; removed a skipped record of {subject} with id {id}");
            }
        }
        records
    }
}
