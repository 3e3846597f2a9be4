//! Remembers which dead letters were sent, in the compacted topic `<dead-letter topic>.redrives`.
//!
//! The topic holds one position per selection: a dead letter was sent if it matches a selection and lies before that
//! selection's position. Group offsets cannot serve, because they expire while the dead letters may stay.

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_config::queue::filter::Filter;
use goatq_config::queue::headers::DLQ_TOPIC;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::LIMITS;
use crate::consume::ConsumedRecord;
use crate::offsets::Position;
use crate::produce::{NewRecord, Producer};
use crate::topics::{NewTopic, Topic};
use crate::{Admin, AdminError, ErrorKind, Result};

const MAX_SELECTIONS: usize = 100_000;
/// Small segments let compaction keep the topic short.
const CONFIGS: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("segment.bytes", "1048576")];

/// The conditions that a dead letter must meet.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// In the syntax of `queue.filter`, over the headers of the record and of the dead letter.
    pub filter: String,
    pub key: Option<String>,
    pub topic: Option<String>,
    pub since_ms: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct Key {
    /// Differs if the dead-letter topic was restored, mirrored or created again.
    topic_id: String,
    group: String,
    selection: Selection,
}

/// The next offset to examine, by partition of the dead-letter topic.
type Offsets = BTreeMap<i32, i64>;

struct Run {
    selection: Selection,
    filter: Filter,
    next: Offsets,
    /// For a position under another topic id, when it was saved. It covers a copy's dead letters, which are as old as
    /// the originals, and none of a new topic.
    foreign_ms: Option<i64>,
}

pub(crate) struct History<'a> {
    key: Key,
    current: Run,
    earlier: Vec<Run>,
    /// `None` in a dry run.
    producer: Option<Producer<'a>>,
}

impl Run {
    fn new(selection: Selection, next: Offsets, foreign_ms: Option<i64>) -> Result<Self> {
        let filter = selection.filter.parse::<Filter>().map_err(|error| AdminError::new(ErrorKind::Invalid, error))?;
        Ok(Self { selection, filter, next, foreign_ms })
    }

    fn next(&self, partition: i32) -> i64 {
        self.next.get(&partition).copied().unwrap_or(0)
    }

    fn matches(&self, letter: &ConsumedRecord) -> bool {
        let Selection { key, topic, since_ms, .. } = &self.selection;
        key.as_ref().is_none_or(|key| letter.key.as_deref() == Some(key.as_bytes()))
            && (topic.is_none() || *topic == letter.header(DLQ_TOPIC))
            && since_ms.is_none_or(|since_ms| letter.timestamp >= since_ms)
            && self.filter.matches(letter.raw_headers())
    }
}

impl<'a> History<'a> {
    pub(crate) async fn open(
        admin: &'a Admin,
        dead_letters: &Topic,
        group: &str,
        selection: &Selection,
        dry_run: bool,
    ) -> Result<Self> {
        let name = format!("{}.redrives", dead_letters.name);
        let key = Key { topic_id: dead_letters.id.clone(), group: group.to_owned(), selection: selection.clone() };
        let mut current = Run::new(selection.clone(), Offsets::new(), None)?;
        let positions = match read(admin, &name, &key).await {
            Err(error) if error.kind == ErrorKind::NotFound && dry_run => BTreeMap::new(),
            Err(error) if error.kind == ErrorKind::NotFound => {
                let replication_factor = dead_letters.replication_factor().try_into().ok();
                let configs = CONFIGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
                let topic = NewTopic { name: name.clone(), partitions: Some(1), replication_factor, configs };
                admin.create_topic(&topic).await.map_err(|error| error.about(format_args!("topic {name}")))?;
                admin.wait_for_topic(&name).await?;
                BTreeMap::new()
            }
            positions => positions?,
        };
        current.next =
            positions.get(&(key.topic_id.clone(), selection.clone())).map(|it| it.0.clone()).unwrap_or_default();
        let earlier = positions.into_iter().map(|((topic_id, selection), (next, saved_ms))| {
            Run::new(selection, next, (topic_id != key.topic_id).then_some(saved_ms))
        });
        let earlier = earlier.collect::<Result<_>>()?;
        let producer = if dry_run { None } else { Some(admin.producer(&name, false).await?) };
        Ok(Self { key, current, earlier, producer })
    }

    /// Returns the offset before which no dead letter is pending.
    pub(super) fn resume_at(&self, partition: i32) -> i64 {
        let unfiltered =
            self.earlier.iter().find(|run| run.selection == Selection::default() && run.foreign_ms.is_none());
        unfiltered.map_or(0, |run| run.next(partition)).max(self.current.next(partition))
    }

    /// Whether this redrive selects the dead letter and no earlier one sent it.
    pub(crate) fn is_pending(&self, letter: &ConsumedRecord) -> bool {
        let has_sent = |run: &Run| {
            letter.offset < run.next(letter.partition)
                && run.foreign_ms.is_none_or(|saved_ms| letter.timestamp <= saved_ms)
                && run.matches(letter)
        };
        self.current.matches(letter) && !self.earlier.iter().any(has_sent)
    }

    /// Moves the position that [`History::save`] writes past a dead letter.
    pub(super) fn pass(&mut self, letter: &ConsumedRecord) {
        self.current.next.insert(letter.partition, letter.offset.saturating_add(1));
    }

    pub(super) async fn save(&mut self, timestamp: i64) -> Result<()> {
        let Some(producer) = &mut self.producer else { return Ok(()) };
        let [key, value] = [json!(self.key), json!(self.current.next)].map(|json| Some(json.to_string().into()));
        producer.send(&[NewRecord { partition: Some(0), timestamp, key, value, headers: Vec::new() }]).await.map(drop)
    }
}

/// Returns the latest position of each dead-letter topic id and selection in the group of `own`, and its time.
async fn read(admin: &Admin, topic: &str, own: &Key) -> Result<BTreeMap<(String, Selection), (Offsets, i64)>> {
    fn decode<T: DeserializeOwned>(bytes: Option<Bytes>) -> Option<T> {
        serde_json::from_slice(&bytes?).ok()
    }
    let unusable = |problem: String| {
        let message = format!("topic {topic} {problem}; delete it to forget which dead letters were sent");
        AdminError::new(ErrorKind::Conflict, message)
    };
    let mut cursor = admin.seek(topic, &[0], Position::Start, false).await?;
    let mut positions = BTreeMap::new();
    while !cursor.at_end() {
        for record in admin.fetch(&mut cursor, LIMITS).await? {
            let Some((key, next)) = decode::<Key>(record.key).zip(decode(record.value)) else {
                return Err(unusable(format!("has no redrive position at offset {}", record.offset)));
            };
            if key.group == own.group {
                positions.insert((key.topic_id, key.selection), (next, record.timestamp));
            }
        }
        if positions.len() > MAX_SELECTIONS {
            return Err(unusable(format!("records more than {MAX_SELECTIONS} different redrives")));
        }
    }
    Ok(positions)
}
