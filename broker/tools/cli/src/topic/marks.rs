//! Marks the printed records that `read_committed` consumers do not get. What a program reads stays unmarked.

use std::io::{self, IsTerminal};

use goatq_admin::consume::ConsumedRecord;

use crate::connect::warn;

/// Standard error names this many records of each kind.
const MAX_NAMED: usize = 10;

pub(crate) struct Marks {
    is_inline: bool,
    /// The kind of each record that has had a warning.
    warned: Vec<&'static str>,
}

impl Marks {
    pub(crate) fn new(is_json: bool) -> Self {
        Self { is_inline: !is_json && io::stdout().is_terminal(), warned: Vec::new() }
    }

    /// Call this before appending the record to `out`.
    pub(crate) fn write(&mut self, topic: &str, record: &ConsumedRecord, out: &mut Vec<u8>) {
        let Some(transaction) = record.transaction else { return };
        let kind = transaction.name();
        if self.is_inline {
            out.extend(format!("[{kind}] ").bytes());
            return;
        }
        let earlier = self.warned.iter().filter(|warned| **warned == kind).count();
        if earlier < MAX_NAMED {
            warn(&format!("offset {} of {topic}-{} {}", record.offset, record.partition, transaction.predicate()));
        } else if earlier == MAX_NAMED {
            warn(&format!("further {kind} records follow without a warning"));
        } else {
            return;
        }
        self.warned.push(kind);
    }
}
