//! Lists a queue's dead letters with their causes, and redrives chosen ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_config::queue::DEAD_LETTER_TOPIC;
use goatq_config::queue::headers::{DLQ_DELIVERY_COUNT, DLQ_MESSAGE, DLQ_OFFSET, DLQ_PARTITION};
use goatq_rpc::queue_messages::EXIT_HEADER;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::client::PROBE_TIMEOUT;
use crate::configs::{Resource, value_of};
use crate::consume::{ConsumedRecord, Cursor, FetchLimits, Outcomes, Uncommitted};
use crate::offsets::Position;
use crate::redrive::{History, Origin, Selection, Totals};
use crate::{Admin, AdminError, ErrorKind, Result, count};

/// The offsets that a page covers, over all partitions of the dead-letter topic.
const PAGE_OFFSETS: i64 = 200;
/// The same for a search, whose pages have few matches.
const SEARCH_OFFSETS: i64 = 2_000;
/// Keys and values in a page are truncated to this length.
const PREVIEW_BYTES: usize = 300;
/// The most dead letters that one call redrives.
const MAX_CHOSEN: usize = 50;
const LIMITS: FetchLimits =
    FetchLimits { max_records: PAGE_OFFSETS as usize, max_bytes: 1 << 20, wait: Duration::from_secs(1) };

#[derive(Debug, Serialize)]
pub struct DeadLetterPage {
    /// Newest first.
    pub letters: Vec<DeadLetter>,
    /// The value of `before` for the next page, if there is one.
    pub older: Option<i64>,
}

#[derive(Debug, Serialize)]
pub struct DeadLetter {
    /// Without headers, and with the start of its key and value.
    #[serde(flatten)]
    pub record: ConsumedRecord,
    pub reason: Option<String>,
    pub deliveries: Option<i64>,
    /// Unknown to a user who may not read the progress topic.
    pub redriven: Option<bool>,
    /// That of the dead letter, or else of its job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction: Option<Uncommitted>,
}

/// A place in the dead-letter topic.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LetterId {
    partition: i32,
    offset: i64,
}

/// Shortens a key or value without splitting a character.
fn preview(bytes: &[u8]) -> bytes::Bytes {
    let length =
        str::from_utf8(bytes).map_or(PREVIEW_BYTES.min(bytes.len()), |text| text.floor_char_boundary(PREVIEW_BYTES));
    bytes[..length].to_vec().into()
}

/// Returns the broker's message, and how the command of `goatq queue work` has ended.
fn reason(letter: &ConsumedRecord) -> Option<String> {
    let message: String = letter.header(DLQ_MESSAGE)?;
    Some(match letter.header::<String>(EXIT_HEADER) {
        Some(exit) => format!("{} ({exit}).", message.trim_end_matches('.')),
        None => message,
    })
}

/// Returns a letter with only its reason as a header. The other headers would match text that a page does not show.
fn searchable(letter: &ConsumedRecord) -> ConsumedRecord {
    ConsumedRecord { headers: vec![(String::new(), reason(letter).map(Into::into))], ..letter.clone() }
}

impl Admin {
    async fn dead_letter_topic(&self, queue: &str) -> Result<String> {
        let name: Option<String> =
            value_of(&self.configs(&Resource::Group(queue.to_owned())).await?, DEAD_LETTER_TOPIC);
        let missing = || AdminError::new(ErrorKind::Invalid, format!("queue {queue} has no dead-letter topic"));
        name.filter(|name| !name.is_empty()).ok_or_else(missing)
    }

    /// Returns the queue's latest dead letters below the offset `before`, or below the end.
    pub async fn dead_letters(&self, queue: &str, before: Option<i64>) -> Result<DeadLetterPage> {
        self.read_letters(queue, before, PAGE_OFFSETS, async |_| true).await
    }

    /// Like [`Self::dead_letters`], for those that match with their whole key, value and reason. A page may be empty
    /// although older letters match.
    pub async fn search_dead_letters(
        &self,
        queue: &str,
        before: Option<i64>,
        matches: impl AsyncFn(&ConsumedRecord) -> bool,
    ) -> Result<DeadLetterPage> {
        self.read_letters(queue, before, SEARCH_OFFSETS, matches).await
    }

    async fn read_letters(
        &self,
        queue: &str,
        before: Option<i64>,
        offsets: i64,
        matches: impl AsyncFn(&ConsumedRecord) -> bool,
    ) -> Result<DeadLetterPage> {
        let topic = self.topic(&self.dead_letter_topic(queue).await?).await?;
        let history = match History::open(self, &topic, queue, &Selection::default(), true).await {
            Err(error) if error.kind == ErrorKind::Denied => None,
            history => Some(history?),
        };
        let mut cursor = self.seek(&topic.name, &[], Position::Start, false).await?;
        let top = before.or(cursor.end.values().copied().max()).unwrap_or(0);
        let bottom = top.saturating_sub((offsets / cursor.next.len().max(1) as i64).max(1));
        let older = cursor.next.values().any(|start| *start < bottom).then_some(bottom);
        cursor.next.values_mut().for_each(|next| *next = bottom.max(*next));
        let ends = cursor.end.clone();
        let mut letters = Vec::new();
        let mut origins = Vec::new();
        loop {
            cursor.next.retain(|partition, next| *next < top && ends.get(partition).is_some_and(|end| *next < *end));
            if cursor.next.is_empty() {
                break;
            }
            cursor.end.clear();
            for record in self.fetch(&mut cursor, LIMITS).await? {
                if record.offset < top
                    && let Some(origin) = Origin::of(&record, queue)
                    && matches(&searchable(&record)).await
                {
                    origins.push(origin);
                    letters.push(DeadLetter {
                        transaction: record.transaction,
                        reason: reason(&record),
                        deliveries: record.header(DLQ_DELIVERY_COUNT),
                        redriven: history.as_ref().map(|history| !history.is_pending(&record)),
                        record: ConsumedRecord {
                            key: record.key.as_deref().map(preview),
                            value: record.value.as_deref().map(preview),
                            headers: Vec::new(),
                            ..record
                        },
                    });
                }
            }
        }
        let aborted = self.aborted_jobs(queue, &origins).await;
        for (letter, origin) in letters.iter_mut().zip(&origins) {
            if aborted.contains(origin) {
                letter.transaction = Some(Uncommitted::Aborted);
            }
        }
        letters.sort_by_key(|letter| std::cmp::Reverse((letter.record.timestamp, letter.record.offset)));
        Ok(DeadLetterPage { letters, older })
    }

    /// Returns the jobs that a `read_uncommitted` queue took from aborted transactions. A dead letter does not tell, so
    /// this misses the jobs that their topic no longer has, or that the user cannot read within a few seconds.
    pub(crate) async fn aborted_jobs(&self, queue: &str, jobs: &[Origin]) -> BTreeSet<Origin> {
        let mut aborted = BTreeSet::new();
        if jobs.is_empty() {
            return aborted;
        }
        let mut outcomes: BTreeMap<&str, Outcomes> = BTreeMap::new();
        outcomes.extend(jobs.iter().map(|job| (job.topic.as_str(), Outcomes::new())));
        let look_up = async {
            let configs = self.configs(&Resource::Group(queue.to_owned())).await.unwrap_or_default();
            if value_of::<String>(&configs, "share.isolation.level").is_some_and(|it| it == "read_committed") {
                return;
            }
            for (topic, outcomes) in &mut outcomes {
                let Ok(log) = self.seek(topic, &[], Position::Start, true).await else { continue };
                let mut wanted: BTreeMap<i32, BTreeSet<i64>> = BTreeMap::new();
                for job in jobs.iter().filter(|job| job.topic == *topic) {
                    if log.next.get(&job.partition).is_some_and(|start| *start <= job.offset) {
                        wanted.entry(job.partition).or_default().insert(job.offset);
                    }
                }
                self.look_up_outcomes(topic, wanted, outcomes).await;
            }
        };
        let _ = timeout(PROBE_TIMEOUT, Box::pin(look_up)).await;
        for (topic, outcomes) in outcomes {
            for ((partition, offset), outcome) in outcomes {
                if outcome == Some(Uncommitted::Aborted) {
                    aborted.insert(Origin { topic: topic.to_owned(), partition, offset });
                }
            }
        }
        aborted
    }

    /// Redrives the chosen dead letters, except those that an earlier redrive sent.
    pub async fn redrive_chosen(&self, queue: &str, chosen: &[LetterId], now_ms: i64) -> Result<Totals> {
        if chosen.len() > MAX_CHOSEN {
            let message = format!("choose at most {MAX_CHOSEN} dead letters, or run `goatq queue redrive`");
            return Err(AdminError::new(ErrorKind::Invalid, message));
        }
        let topic = self.dead_letter_topic(queue).await?;
        let mut totals = Totals::default();
        let read = self.share_group(queue).await?.topics();
        let mut selections = Vec::new();
        for &id in chosen {
            let (origin, timestamp) = self.dead_letter(&topic, queue, id).await?;
            if !read.contains(&origin.topic) {
                let message =
                    format!("the dead letter at offset {} is from a topic that the queue does not read", id.offset);
                return Err(AdminError::new(ErrorKind::Conflict, message));
            }
            // Older releases read the progress topic too, so the choice is written as a filter.
            let filter = format!("{DLQ_PARTITION}={},{DLQ_OFFSET}={}", origin.partition, origin.offset);
            selections.push(Selection { filter, key: None, topic: Some(origin.topic), since_ms: Some(timestamp) });
        }
        for (id, selection) in chosen.iter().zip(selections) {
            let partly = |error: AdminError| match totals.sent {
                0 => error,
                sent => error.about(format_args!("sent {}, but not all", count(sent, "job"))),
            };
            let mut redrive = self.redrive(queue, None, &selection, false).await.map_err(partly)?;
            redrive.restrict_to(id.partition, id.offset);
            while redrive.step(1, now_ms).await.map_err(partly)? {}
            totals.sent += redrive.totals.sent;
            totals.unavailable += redrive.totals.unavailable;
        }
        Ok(totals)
    }

    /// Returns the origin and the timestamp of a dead letter.
    async fn dead_letter(
        &self,
        topic: &str,
        queue: &str,
        LetterId { partition, offset }: LetterId,
    ) -> Result<(Origin, i64)> {
        let next = BTreeMap::from([(partition, offset)]);
        let mut cursor = Cursor { topic: topic.to_owned(), next, ..Cursor::default() };
        let record = self.fetch(&mut cursor, FetchLimits { max_records: 1, max_bytes: 1, ..LIMITS }).await?.pop();
        let record = record.filter(|record| record.offset == offset);
        record.and_then(|record| Some((Origin::of(&record, queue)?, record.timestamp))).ok_or_else(|| {
            let message = format!("queue {queue} has no dead letter at offset {offset} of {topic}-{partition}");
            AdminError::new(ErrorKind::NotFound, message)
        })
    }
}
