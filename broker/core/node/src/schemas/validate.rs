//! Checks that produced keys and values name a schema of their subject and, if the topic asks, decode under it.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_config::schemas::{LISTENER, Rule, SchemaValidation, SubjectStrategy, TOPIC};
use goatq_partition::Partition;
use goatq_partition::validate::memory::{codec_bytes, largest_record};
use goatq_partition::validate::{QuickCheck, Refusal, RefusalKind};
use goatq_protocol::record::{Batch, BatchError, Compression, Limits, RecordRef};
use goatq_registry::{Registry, StoredSchema};
use goatq_runtime::resources::Holder;
use goatq_schema::framing::{Framed, ID_PREFIX_LEN, KEY_HEADER, SchemaId, VALUE_HEADER, id_prefix};
use goatq_schema::{Schema, memory};

use super::replay::Snapshot;
use super::{Caller, Schemas, Unavailable};

/// A batch may decompress to this, or to `max.message.bytes`.
const MAX_DECODED_BYTES: usize = 64 << 20;
/// A compressed batch of up to this size, and this ratio, is read without first looking for its largest record.
const SMALL_BATCH_BYTES: usize = 1 << 20;
const SMALL_BATCH_RATIO: usize = 32;
/// How long the records of one batch may take to decode.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// The most invalid records that a refusal names.
const MAX_RECORD_ERRORS: usize = 1000;
const MAX_MESSAGE_CHARS: usize = 500;

/// Why a batch must not be appended.
#[derive(Debug, thiserror::Error)]
pub enum ValidationError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The producer can retry.
    #[error("the broker cannot check this batch against the schema registry: {0}")]
    Unavailable(#[from] Unavailable),
    #[error("goatQ's schema registry writes {TOPIC}. Use its API, or unset {LISTENER} to run another registry.")]
    Owned,
}

/// Checks the keys or the values of one batch.
struct PartCheck<'a> {
    is_key: bool,
    rule: Rule,
    topic: &'a str,
    topic_subject: String,
    schemas: &'a Schemas,
    registry: &'a Registry,
    /// The producer, if it will get the errors.
    caller: Option<&'a Caller>,
    /// The schema of the previous record. It is parsed only if the rule needs that.
    last: Option<(SchemaId, StoredSchema, Option<Arc<Schema>>)>,
    /// The id prefix of the last record that had one and passed the quick check.
    passed_prefix: Option<[u8; ID_PREFIX_LEN]>,
}

fn needs_parsing(rule: Rule) -> bool {
    rule.checks_payload || rule.strategy != SubjectStrategy::Topic
}

fn part_name(is_key: bool) -> &'static str {
    if is_key { "key" } else { "value" }
}

impl PartCheck<'_> {
    fn name(&self) -> &'static str {
        part_name(self.is_key)
    }

    /// Returns the key or value, and the header that names its schema.
    #[inline]
    fn read<'r>(&self, record: &RecordRef<'r>) -> (Option<&'r [u8]>, Option<&'r [u8]>) {
        let (data, header) = if self.is_key { (record.key, KEY_HEADER) } else { (record.value, VALUE_HEADER) };
        (data, record.last_header(header))
    }

    /// For rules that need no parsing, under which records with the same id prefix have the same result.
    #[inline]
    fn passes_quickly(&mut self, record: &RecordRef<'_>) -> bool {
        let (Some(data), None) = self.read(record) else { return self.check(record).is_ok() };
        if self.passed_prefix.is_some_and(|prefix| data.starts_with(&prefix)) {
            return true;
        }
        let passes = self.check(record).is_ok();
        self.passed_prefix = id_prefix(data).filter(|_| passes);
        passes
    }

    #[inline(never)]
    fn check(&mut self, record: &RecordRef<'_>) -> Result<(), String> {
        let (Some(data), header) = self.read(record) else { return Ok(()) };
        // Another registry may write the topic, so the setting alone is no fault.
        if !self.schemas.is_enabled() && self.registry.is_empty() {
            return Err(format!(
                "needs a schema, but the schema registry is off; set {LISTENER} on every broker, or set the topic's \
                 {}.schema.validation=none",
                self.name()
            ));
        }
        let framed = Framed::read(data, header);
        let framed = framed.ok_or("names no schema; write it with a schema registry serializer")?;
        let id = framed.id;
        if self.last.as_ref().is_none_or(|(last, ..)| *last != id) {
            self.last = Some(self.look_up(id)?);
        }
        match &self.last {
            Some((_, stored, Some(schema))) => self.check_payload(framed, stored, schema),
            _ => Ok(()),
        }
    }

    fn check_payload(&self, framed: Framed<'_>, stored: &StoredSchema, schema: &Schema) -> Result<(), String> {
        let id = framed.id;
        let payload = framed.payload();
        let subject = match self.rule.strategy {
            SubjectStrategy::Topic => None,
            SubjectStrategy::Record => schema.record_name(&payload),
            SubjectStrategy::TopicRecord => schema.record_name(&payload).map(|name| format!("{}-{name}", self.topic)),
        };
        // The producer can name any id, and must not learn that schema's record name.
        if self.rule.strategy != SubjectStrategy::Topic
            && !subject.as_ref().is_some_and(|subject| self.registry.has_version(subject, stored))
        {
            return Err(format!("names schema {id}, which is no version of the subject that its record name selects"));
        }
        if self.rule.checks_payload
            && let Err(error) = schema.validate(&payload)
        {
            let subject = subject.as_ref().unwrap_or(&self.topic_subject);
            return Err(match self.caller.is_some_and(|caller| self.schemas.may_use(caller, subject)) {
                true => format!("does not match schema {id}: {error}"),
                false => format!("does not match schema {id}; the details need Read or Write on its subject"),
            });
        }
        Ok(())
    }

    fn look_up(&self, id: SchemaId) -> Result<(SchemaId, StoredSchema, Option<Arc<Schema>>), String> {
        let stored = self.registry.find(id, &self.topic_subject);
        let stored = stored.ok_or_else(|| format!("names schema {id}, which the registry does not have"))?;
        if self.rule.strategy == SubjectStrategy::Topic && !self.registry.has_version(&self.topic_subject, &stored) {
            return Err(format!("names schema {id}, which is no version of subject {}", self.topic_subject));
        }
        let parse = if self.rule.checks_payload { Registry::compile } else { Registry::parse };
        let parsed = needs_parsing(self.rule).then(|| parse(self.registry, &stored, &self.schemas.cache)).transpose();
        let unreadable = |_| format!("names schema {id}, which the broker cannot parse; `goatq schema check` says why");
        Ok((id, stored, parsed.map_err(unreadable)?))
    }
}

impl Schemas {
    /// Calls `append` with a check that a network thread can afford. Returns `None` if the topic's rules have no such
    /// check. [`Self::validate`] decides then, and also about a batch that fails the check.
    pub fn with_quick_check<T>(
        &self,
        topic: &str,
        validation: SchemaValidation,
        append: impl FnOnce(QuickCheck<'_>) -> T,
    ) -> Option<T> {
        let is_quick = ![validation.key, validation.value].into_iter().flatten().any(needs_parsing);
        let snapshot = self.snapshot().filter(|_| is_quick)?;
        let mut parts = self.part_checks((&snapshot.registry, None), topic, validation);
        Some(append(&mut |record| parts.iter_mut().flatten().all(|part| part.passes_quickly(record))))
    }

    fn part_checks<'a>(
        &'a self,
        (registry, caller): (&'a Registry, Option<&'a Caller>),
        topic: &'a str,
        validation: SchemaValidation,
    ) -> [Option<PartCheck<'a>>; 2] {
        [(true, validation.key), (false, validation.value)].map(|(is_key, rule)| {
            let rule = rule?;
            let topic_subject = [topic, part_name(is_key)].join("-");
            let last = None;
            let passed_prefix = None;
            Some(PartCheck { is_key, rule, topic, topic_subject, schemas: self, registry, caller, last, passed_prefix })
        })
    }

    /// Checks a batch on a thread. It is refused only by a copy that is current, because its schema may be new.
    pub async fn validate(
        self: &Arc<Self>,
        caller: Caller,
        holder: Holder,
        partition: &Partition,
        validation: SchemaValidation,
        batch: Batch,
    ) -> Result<(), ValidationError> {
        batch.verify_crc().map_err(Refusal::from)?;
        let limit = partition.config().max_message_bytes.max(MAX_DECODED_BYTES);
        let estimate = codec_bytes(&batch) + 2 * small_size(&batch);
        let check = async |snapshot: Arc<Snapshot>| {
            let topic = partition.topic().to_owned();
            let batch = batch.clone();
            let caller = caller.clone();
            let limits = Limits { max_decompressed_bytes: limit as u64 };
            let work = move |schemas: &Self| {
                schemas.check(
                    schemas.part_checks((&snapshot.registry, Some(&caller)), &topic, validation),
                    &batch,
                    limits,
                )
            };
            let failed = || Err(invalid("The broker failed to check this batch. Its log has the details.", Vec::new()));
            self.on_thread(&self.validating, holder.clone(), estimate, work).await.map(|it| it.unwrap_or_else(failed))
        };
        let first = match self.snapshot() {
            Some(snapshot) => Some(check(snapshot).await),
            None => None,
        };
        let checked = match first {
            Some(decided @ (Ok(Ok(())) | Err(_))) => decided,
            _ => check(self.current().await?).await,
        };
        let checked = checked.unwrap_or_else(|too_large| Err(too_large.into()));
        self.counters.refused_batches.fetch_add(u64::from(checked.is_err()), Ordering::Relaxed);
        Ok(checked?)
    }

    fn check(&self, mut parts: [Option<PartCheck<'_>>; 2], batch: &Batch, limits: Limits) -> Result<(), Refusal> {
        let is_timed = parts.iter().flatten().any(|part| needs_parsing(part.rule));
        let deadline = is_timed.then(|| self.parts.clock.monotonic() + TIME_LIMIT);
        let mut errors = Vec::new();
        visit_metered(batch, limits, |record| {
            let index = record.index;
            if deadline.is_some_and(|deadline| self.parts.clock.monotonic() > deadline) {
                errors.push((
                    index,
                    format!("Record {index} was not checked within {TIME_LIMIT:?}; send smaller batches."),
                ));
                return ControlFlow::Break(());
            }
            if let Some((part, reason)) =
                parts.iter_mut().flatten().find_map(|it| Some((it.name(), it.check(&record).err()?)))
            {
                errors.push((index, format!("The {part} of record {index} {reason:.MAX_MESSAGE_CHARS$}.")));
            }
            if errors.len() < MAX_RECORD_ERRORS && memory::check().is_ok() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        match errors.first().cloned() {
            Some((_, message)) => Err(invalid(message, errors)),
            None => Ok(()),
        }
    }
}

/// Returns how much of a batch is decompressed before its largest record must be known.
fn small_size(batch: &Batch) -> usize {
    match batch.header().compression() {
        Ok(Compression::None) => 0,
        _ => SMALL_BATCH_BYTES.min(batch.size() * SMALL_BATCH_RATIO),
    }
}

/// Visits each record once. First reserves memory for the codec, and for one record in a buffer that doubles.
fn visit_metered(
    batch: &Batch,
    limits: Limits,
    mut visit: impl FnMut(RecordRef<'_>) -> ControlFlow<()>,
) -> Result<(), Refusal> {
    let reserve = |bytes| memory::reserve(bytes).map_err(|error| invalid(error.to_string(), Vec::new()));
    let small = small_size(batch);
    reserve(codec_bytes(batch) + 2 * small)?;
    let mut next = 0;
    let mut visit_new = |record: RecordRef<'_>| {
        if record.index < next {
            return ControlFlow::Continue(());
        }
        next += 1;
        visit(record)
    };
    match batch.visit_records(Limits { max_decompressed_bytes: small as u64 }, &mut visit_new) {
        Err(BatchError::TooLarge { .. }) => {
            reserve(2 * largest_record(batch, limits).saturating_sub(small))?;
            Ok(batch.visit_records(limits, visit_new)?)
        }
        visited => Ok(visited?),
    }
}

fn invalid(message: impl Into<String>, records: Vec<(i32, String)>) -> Refusal {
    Refusal { kind: RefusalKind::Invalid, message: message.into(), records }
}
