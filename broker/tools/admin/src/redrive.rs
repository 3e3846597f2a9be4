//! Sends a share group's dead letters back to the partitions that they came from (docs/use/queues.md).
//!
//! 1. A redrive never changes the dead-letter topic, and ends at the offsets that the topic had when it began.
//! 2. It saves its position in the [`History`] only after the records before it are acknowledged.
//! 3. A record's message id names its dead letter, so the broker drops what a redrive repeats after a crash.

mod history;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::ErrorCode;
use serde::Serialize;

pub(crate) use self::history::History;
pub use self::history::Selection;
use goatq_config::queue::DEAD_LETTER_TOPIC;
use goatq_config::queue::headers::{self, Header, QueueHeaders};
use goatq_config::sqs;

use super::configs::{Resource, value_of};
use super::consume::{ConsumedRecord, Cursor, FetchLimits, Uncommitted};
use super::offsets::Position;
use super::produce::{NewRecord, Producer};
use super::{Admin, AdminError, ErrorKind, Result};

/// Bounds one fetch, and the records of one step.
const LIMITS: FetchLimits = FetchLimits { max_records: 1000, max_bytes: 1 << 20, wait: Duration::from_secs(1) };
/// A record that is this much younger than its dead letter is another one, in a topic that was created again.
const MAX_CLOCK_ERROR_MS: i64 = 60_000;
const CONTEXT_PREFIX: &str = "__dlq.errors.";
/// Goes before the name of a header that a queue would refuse.
const INVALID_PREFIX: &str = "invalid-";
const MESSAGE_ID_PREFIX: &str = "redrive:";

#[derive(Debug, Clone, Default, Serialize)]
pub struct Totals {
    pub sent: u64,
    /// Dead letters without a copy of their record, which the source topic no longer has.
    pub unavailable: u64,
    /// Dead letters that their topic refused. `None` unless the redrive skips them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) invalid: Option<u64>,
}

pub struct Redrive<'a> {
    admin: &'a Admin,
    group: String,
    /// A user who can write dead letters must not be able to direct a redrive to other topics.
    allowed_topics: BTreeSet<String>,
    topic_id: String,
    dry_run: bool,
    history: History<'a>,
    cursor: Cursor,
    end: BTreeMap<i32, i64>,
    fetched: VecDeque<ConsumedRecord>,
    producers: BTreeMap<String, Producer<'a>>,
    pub totals: Totals,
    /// Names each invalid dead letter that the last step skipped, with the reason.
    pub skipped: Vec<String>,
    /// The redrive calls this with a warning before it sends a job from an aborted or open transaction.
    pub warn: Option<fn(&str)>,
}

/// The records of one step for one topic.
#[derive(Default)]
struct Outgoing {
    records: Vec<NewRecord>,
    /// The partition and the offset of each record's dead letter.
    letters: Vec<(i32, i64)>,
}

/// Where a dead letter's record was.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

impl Origin {
    /// Returns `None` unless the record is a dead letter of `group`.
    pub(crate) fn of(letter: &ConsumedRecord, group: &str) -> Option<Self> {
        letter.header::<String>(headers::DLQ_GROUP).filter(|named| named == group)?;
        Some(Self {
            topic: letter.header(headers::DLQ_TOPIC)?,
            partition: letter.header(headers::DLQ_PARTITION)?,
            offset: letter.header(headers::DLQ_OFFSET)?,
        })
    }
}

/// A record from before its topic became a queue can have such headers.
fn is_invalid(header: Header<'_>) -> bool {
    headers::misspelled(header.0).is_some() || QueueHeaders::parse([header].into_iter(), 0).malformed.is_some()
}

impl Admin {
    /// Prepares a redrive from the topic `from`, or else from the group's dead-letter topic.
    pub async fn redrive(
        &self,
        group: &str,
        from: Option<&str>,
        selection: &Selection,
        dry_run: bool,
    ) -> Result<Redrive<'_>> {
        let allowed_topics = match &selection.topic {
            Some(topic) => BTreeSet::from([topic.clone()]),
            None => self.share_group(group).await?.topics(),
        };
        let name = match from {
            Some(name) => Some(name.to_owned()),
            None => value_of(&self.configs(&Resource::Group(group.to_owned())).await?, DEAD_LETTER_TOPIC),
        };
        let Some(name) = name.filter(|name| !name.is_empty()) else {
            let message = format!("queue {group} has no dead-letter topic; name a former one with --from");
            return Err(AdminError::new(ErrorKind::Invalid, message));
        };
        if from.is_none() && self.is_sqs_queue(&name).await? {
            let message = format!(
                "{name} is an SQS queue, and a redrive would also send the messages that were deleted from it; use \
                 StartMessageMoveTask, or pass --from {name} to send all"
            );
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        let topic = self.topic(&name).await?;
        let history = History::open(self, &topic, group, selection, dry_run).await?;
        let mut cursor = self.seek(&name, &[], Position::Start, false).await?;
        for (partition, next) in &mut cursor.next {
            *next = history.resume_at(*partition).max(*next);
        }
        Ok(Redrive {
            admin: self,
            group: group.to_owned(),
            allowed_topics,
            topic_id: topic.id,
            dry_run,
            history,
            end: cursor.end.clone(),
            cursor,
            fetched: VecDeque::new(),
            producers: BTreeMap::new(),
            totals: Totals::default(),
            skipped: Vec::new(),
            warn: None,
        })
    }

    /// Returns false if the user may not know.
    async fn is_sqs_queue(&self, name: &str) -> Result<bool> {
        match self.configs(&Resource::Group(name.to_owned())).await {
            Err(error) if error.kind == ErrorKind::Denied => Ok(false),
            entries => Ok(value_of::<i64>(&entries?, sqs::CREATED).is_some_and(|created_ms| created_ms >= 0)),
        }
    }

    /// Returns `None` if the log no longer has the record.
    pub(crate) async fn record_at(&self, topic: &str, partition: i32, offset: i64) -> Result<Option<ConsumedRecord>> {
        self.retrying(|| async {
            let next = BTreeMap::from([(partition, offset)]);
            let mut cursor = Cursor { topic: topic.to_owned(), next, ..Cursor::default() };
            let mut records = self.fetch(&mut cursor, FetchLimits { max_records: 1, max_bytes: 1, ..LIMITS }).await?;
            if cursor.next.get(&partition) == Some(&offset) {
                let about = format!("offset {offset} of partition {topic}-{partition}");
                return Err(AdminError::from(ErrorCode::RequestTimedOut).about(about));
            }
            Ok(records.pop().filter(|record| record.offset == offset))
        })
        .await
    }
}

impl Redrive<'_> {
    /// Makes the redrive pass over the records that their topic refuses. No later redrive sends them.
    pub fn skip_invalid(&mut self) {
        self.totals.invalid = Some(0);
    }

    /// Makes the redrive look at one dead letter only. Its selection must match no other.
    pub(crate) fn restrict_to(&mut self, partition: i32, offset: i64) {
        self.cursor.next = BTreeMap::from([(partition, offset)]);
        self.end = BTreeMap::from([(partition, offset.saturating_add(1))]);
    }

    /// Sends up to `max_records` records with the timestamp `now_ms`. Returns false when no dead letters are left.
    pub async fn step(&mut self, max_records: u64, now_ms: i64) -> Result<bool> {
        self.skipped.clear();
        if self.fetched.is_empty() {
            let is_before_end = |partition: i32, offset: i64| self.end.get(&partition).is_some_and(|end| offset < *end);
            self.cursor.next.retain(|partition, next| is_before_end(*partition, *next));
            if self.cursor.next.is_empty() {
                return Ok(false);
            }
            // Without known ends the broker waits for records that it must load from remote storage.
            self.cursor.end.clear();
            self.fetched = self.admin.fetch(&mut self.cursor, LIMITS).await?.into();
            self.fetched.retain(|letter| is_before_end(letter.partition, letter.offset));
            if self.warn.is_some() {
                self.mark_aborted_jobs().await;
            }
        }
        let mut by_topic: BTreeMap<String, Outgoing> = BTreeMap::new();
        let mut count = 0;
        let mut bytes = 0;
        let unavailable = self.totals.unavailable;
        while count < max_records
            && bytes < LIMITS.max_bytes
            && let Some(mut letter) = self.fetched.pop_front()
        {
            self.history.pass(&letter);
            if let Some(origin) = self.select(&mut letter).await? {
                if let Some((warn, transaction)) = self.warn.zip(letter.transaction) {
                    let ConsumedRecord { partition, offset, .. } = letter;
                    let job =
                        format!("the job in the dead letter at offset {offset} of {}-{partition}", self.cursor.topic);
                    warn(&transaction.caution(&job));
                }
                count += 1;
                bytes += letter.size();
                let outgoing = by_topic.entry(origin.topic).or_default();
                outgoing.letters.push((letter.partition, letter.offset));
                outgoing.records.push(self.record(letter, origin.partition, now_ms));
            }
        }
        if !self.dry_run {
            for (topic, outgoing) in by_topic {
                self.send(&topic, &outgoing).await?;
            }
        }
        let skipped = self.skipped.len() as u64;
        self.totals.sent += count - skipped;
        self.totals.invalid = self.totals.invalid.map(|invalid| invalid + skipped);
        if count > 0 || self.totals.unavailable > unavailable {
            let sent = if self.dry_run { 0 } else { count - skipped };
            self.history.save(now_ms).await.map_err(|error| match sent {
                0 => error,
                _ => error.about(format_args!("sent {}, which another redrive may repeat", crate::count(sent, "job"))),
            })?;
        }
        Ok(true)
    }

    async fn mark_aborted_jobs(&mut self) {
        let jobs = Vec::from_iter(self.fetched.iter().filter_map(|letter| Origin::of(letter, &self.group)));
        let aborted = self.admin.aborted_jobs(&self.group, &jobs).await;
        for letter in &mut self.fetched {
            if Origin::of(letter, &self.group).is_some_and(|job| aborted.contains(&job)) {
                letter.transaction = Some(Uncommitted::Aborted);
            }
        }
    }

    async fn send(&mut self, topic: &str, outgoing: &Outgoing) -> Result<()> {
        let producer = match self.producers.entry(topic.to_owned()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(self.admin.producer(topic, false).await?),
        };
        // The record's own producer may have compressed it to fit.
        producer.compresses = true;
        producer.skips_invalid = self.totals.invalid.is_some();
        let sent = producer.send(&outgoing.records).await;
        let letter = |index: usize| {
            let (partition, offset) = outgoing.letters[index];
            format!("the dead letter at offset {offset} of {}-{partition}", self.cursor.topic)
        };
        self.skipped.extend(producer.skipped.iter().map(|(index, reason)| format!("{}: {reason}", letter(*index))));
        sent.map(drop).map_err(|error| match producer.refused_record(&error) {
            Some(index) => error.about(format_args!("{} is invalid (--skip-invalid sends the others)", letter(index))),
            None if error.leaves_doubt() => error.in_doubt(),
            None => error,
        })
    }

    /// Returns the origin of a dead letter that must be sent, after adding its record if the broker copied none.
    async fn select(&mut self, letter: &mut ConsumedRecord) -> Result<Option<Origin>> {
        let Some(origin) = Origin::of(letter, &self.group) else { return Ok(None) };
        let is_allowed = self.allowed_topics.contains(&origin.topic);
        let only_context = letter.headers.iter().all(|(name, _)| name.starts_with(CONTEXT_PREFIX));
        let mut has_record = letter.key.is_some() || letter.value.is_some() || !only_context;
        if !has_record
            && is_allowed
            && let Some(record) = self.admin.record_at(&origin.topic, origin.partition, origin.offset).await?
            && record.timestamp <= letter.timestamp.saturating_add(MAX_CLOCK_ERROR_MS)
        {
            (letter.key, letter.value, has_record) = (record.key, record.value, true);
            letter.headers.splice(..0, record.headers);
        }
        if !self.history.is_pending(letter) {
            return Ok(None);
        }
        if !is_allowed {
            let message = format!(
                "the dead letter at offset {} of {}-{} is from topic {:?}, which the queue does not read; select one \
                 topic with --topic",
                letter.offset, self.cursor.topic, letter.partition, origin.topic
            );
            return Err(AdminError::new(ErrorKind::Conflict, message));
        }
        self.totals.unavailable += u64::from(!has_record);
        Ok(has_record.then_some(origin))
    }

    /// Builds a record for this group alone, without the old record's delay, expiry and message id.
    fn record(&self, letter: ConsumedRecord, partition: i32, timestamp: i64) -> NewRecord {
        use headers::{DELAY, DELIVER_AT, EXPIRES_AT, GROUP, MESSAGE_ID, ORIGINAL_MESSAGE_ID, TTL};
        let id = format!("{MESSAGE_ID_PREFIX}{}:{}:{}", self.topic_id, letter.partition, letter.offset);
        let is_original = |id: &Bytes| !id.starts_with(MESSAGE_ID_PREFIX.as_bytes());
        let kept = letter.headers.into_iter().filter_map(|(name, value)| match name.as_str() {
            MESSAGE_ID if value.as_ref().is_some_and(is_original) => Some((ORIGINAL_MESSAGE_ID.to_owned(), value)),
            MESSAGE_ID | GROUP | DELAY | DELIVER_AT | TTL | EXPIRES_AT => None,
            _ if is_invalid((name.as_bytes(), value.as_deref())) => Some((format!("{INVALID_PREFIX}{name}"), value)),
            _ => (!name.starts_with(CONTEXT_PREFIX)).then_some((name, value)),
        });
        let added = [(MESSAGE_ID, id), (GROUP, self.group.clone())];
        let headers = kept.chain(added.map(|(name, value)| (name.to_owned(), Some(value.into())))).collect();
        NewRecord { partition: Some(partition), timestamp, key: letter.key, value: letter.value, headers }
    }
}
