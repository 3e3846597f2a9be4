//! `goatq topic consume --contains` and `--where`.

use std::collections::BTreeMap;

use clap::Args;
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::schemas::codec::Decoder;
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_filter::data_type::DataTypes;
use goatq_filter::{Filter, Verdict};

use crate::exit::usage;
use crate::table::{count, escape};

/// The command counts all unchecked records, and names this many.
const MAX_NAMED_UNCHECKED: usize = 10;
/// A slow filter must let the command send its heartbeats and see signals.
const RECORDS_PER_YIELD: usize = 100;

#[derive(Debug, Args)]
pub(super) struct FilterArgs {
    /// Print only records that have this text in their key, value or headers. Ignores case, spacing and escapes.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    contains: Option<String>,
    /// Print only records that satisfy this JSONPath filter, such as "@.value.total > 10 && @.headers.source == 'web'".
    #[arg(long = "where", value_name = "FILTER")]
    expression: Option<String>,
}

/// Applies the filter of one command, and reports the records for which it has no result.
pub(super) struct Matching<'a> {
    admin: &'a Admin,
    filter: Filter,
    /// By topic.
    decoders: BTreeMap<String, Option<Decoder<'a>>>,
    scanned: usize,
    unchecked: usize,
    was_denied: bool,
    has_reported_fields: bool,
}

impl<'a> Matching<'a> {
    pub(super) fn new(
        admin: &'a Admin,
        FilterArgs { contains, expression }: &FilterArgs,
        types: DataTypes,
    ) -> anyhow::Result<Self> {
        let filter = Filter::new(contains.as_deref().unwrap_or_default(), expression.as_deref().unwrap_or_default());
        let filter = filter.map_err(|error| usage(error.message))?.with_types(types);
        Ok(Self {
            admin,
            filter,
            decoders: BTreeMap::new(),
            scanned: 0,
            unchecked: 0,
            was_denied: false,
            has_reported_fields: false,
        })
    }

    pub(super) fn selects_all(&self) -> bool {
        self.filter.is_empty()
    }

    /// Call this between fetches, because a missing schema may have arrived since.
    pub(super) fn forget_failures(&mut self, topic: &str) {
        self.decoders.get_mut(topic).into_iter().flatten().for_each(Decoder::forget_failures);
    }

    /// Fails if the registry is unreachable, so that a group does not commit past the record.
    pub(super) async fn judge(&mut self, topic: &str, record: &ConsumedRecord) -> Result<Verdict, AdminError> {
        if self.selects_all() {
            return Ok(Verdict::Match);
        }
        self.scanned += 1;
        if self.scanned.is_multiple_of(RECORDS_PER_YIELD) {
            tokio::task::yield_now().await;
        }
        let decoder = self.decoders.entry(topic.to_owned()).or_insert_with(|| Some(Decoder::new(self.admin, topic)));
        match self.filter.judge(record, decoder).await {
            Verdict::Unchecked(error) if error.is_transient() => Err(error),
            verdict => Ok(verdict),
        }
    }

    pub(super) fn report(&mut self, topic: &str, record: &ConsumedRecord, error: &AdminError) {
        let ConsumedRecord { partition, offset, .. } = record;
        self.unchecked += 1;
        self.was_denied |= error.kind == ErrorKind::Denied;
        if self.unchecked <= MAX_NAMED_UNCHECKED {
            eprintln!("goatq: cannot check {topic}-{partition} at offset {offset}: {}", escape(&error.message));
        } else if 10_usize.pow(self.unchecked.ilog10()) == self.unchecked {
            eprintln!("goatq: {} records could not be checked so far", self.unchecked);
        }
    }

    /// Names the fields that no record had, once. Call this when there is nothing more to read for now.
    pub(super) fn report_missing_fields(&mut self) {
        if self.has_reported_fields {
            return;
        }
        let Some(fields) = self.filter.missing_fields() else { return };
        self.has_reported_fields = true;
        let checked = count(self.scanned - self.unchecked, "record");
        for field in fields {
            eprintln!("goatq: no record had the field {} ({checked} checked); check its spelling", escape(&field));
        }
    }

    /// Fails if any record is unchecked.
    pub(super) fn finish(&self) -> Result<(), AdminError> {
        if self.unchecked == 0 {
            return Ok(());
        }
        let kind = if self.was_denied { ErrorKind::Denied } else { ErrorKind::Failed };
        Err(AdminError::new(kind, format!("the filter could not check {}", count(self.unchecked, "record"))))
    }
}

/// The error of a group that has come to an unchecked record. After a commit, no later run would see that record.
pub(super) fn group_obstacle(group: &str, topic: &str, record: &ConsumedRecord, error: &AdminError) -> AdminError {
    let ConsumedRecord { partition, offset, .. } = record;
    let kind = if error.kind == ErrorKind::Denied { ErrorKind::Denied } else { ErrorKind::Failed };
    let message = format!(
        "cannot check {topic}-{partition} at offset {offset}: {}\nThe group stays before this record. Remove the cause, \
         or skip the record with `goatq group reset-offsets {group} --topic {topic}:{partition} --to {}`",
        error.message,
        offset + 1
    );
    AdminError::new(kind, message)
}
