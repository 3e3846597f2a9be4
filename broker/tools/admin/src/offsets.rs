//! Looks up log offsets and resolves positions, with one request per leader.

use std::collections::BTreeMap;

use goatq_protocol::message::ListOffsetsRequest;
use goatq_protocol::message::list_offsets::{
    EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsTopic,
};
use serde::Deserialize;

use super::error::{check_partition, no_leader, on_topic};
use super::topics::{Topic, by_leader};
use super::{Admin, AdminError, Result, known};

/// A place in a partition's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Position {
    Start,
    End,
    Offset(i64),
    /// The first record at or after this time in Unix milliseconds, or else the end.
    Timestamp(i64),
    /// Relative to the committed offset in a reset, and to the end otherwise.
    Shift(i64),
}

/// The offsets that leaders returned, and one of the errors for the rest.
#[derive(Debug, Default)]
pub struct Offsets {
    found: BTreeMap<String, BTreeMap<i32, i64>>,
    error: Option<AdminError>,
}

/// A position in one partition, within the bounds of its log.
#[derive(Debug)]
pub struct Located {
    pub topic: String,
    pub partition: i32,
    pub start: i64,
    pub end: i64,
    pub offset: i64,
}

impl Offsets {
    pub fn get(&self, topic: &str, partition: i32) -> Option<i64> {
        self.found.get(topic)?.get(&partition).copied()
    }

    pub(crate) fn require(&self, topic: &str, partition: i32) -> Result<i64> {
        self.get(topic, partition).ok_or_else(|| self.error.clone().unwrap_or_else(|| no_leader(topic, partition)))
    }
}

pub fn request(topics: BTreeMap<&str, Vec<i32>>, timestamp: i64, read_committed: bool) -> ListOffsetsRequest {
    let partition = |partition_index| ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let topics = topics.into_iter().map(|(name, indexes)| ListOffsetsTopic {
        name: name.into(),
        partitions: indexes.into_iter().map(partition).collect(),
    });
    let isolation_level = read_committed.into();
    ListOffsetsRequest { replica_id: -1, isolation_level, topics: topics.collect(), ..Default::default() }
}

impl Admin {
    pub(crate) async fn list_offsets(&self, topics: &[Topic], timestamp: i64, read_committed: bool) -> Offsets {
        let leaders = by_leader(topics).into_iter();
        let requests = leaders.map(|(leader, topics)| (leader, request(topics, timestamp, read_committed))).collect();
        let mut offsets = Offsets::default();
        for (_, response) in self.query_each(requests, 7).await {
            let Ok(response) = response.map_err(|error| offsets.error = Some(error)) else { continue };
            for topic in response.topics {
                let found = offsets.found.entry(topic.name.to_string()).or_default();
                for result in topic.partitions {
                    match check_partition(&topic.name, result.partition_index, result.error_code, None)
                        .map_err(on_topic("Describe"))
                    {
                        Ok(()) => _ = found.insert(result.partition_index, result.offset),
                        Err(error) => offsets.error = Some(error),
                    }
                }
            }
        }
        offsets
    }

    /// Returns the start and end offsets of the partitions whose leaders respond.
    pub async fn log_bounds(&self, topics: &[Topic], read_committed: bool) -> (Offsets, Offsets) {
        tokio::join!(
            self.list_offsets(topics, EARLIEST_TIMESTAMP, read_committed),
            self.list_offsets(topics, LATEST_TIMESTAMP, read_committed)
        )
    }

    /// Resolves a position in the given partitions of each topic. An empty list selects all of a topic's partitions.
    pub async fn locate(
        &self,
        selection: &BTreeMap<String, Vec<i32>>,
        position: Position,
        read_committed: bool,
    ) -> Result<Vec<Located>> {
        let names: Vec<_> = selection.keys().cloned().collect();
        self.retrying(|| async {
            let mut topics = self.topics(Some(&names)).await?;
            for topic in &mut topics {
                topic.select(selection.get(&topic.name).map_or(&[], Vec::as_slice))?;
            }
            let (starts, ends) = self.log_bounds(&topics, read_committed).await;
            let by_time = match position {
                // Negative timestamps have special meanings in ListOffsets.
                Position::Timestamp(time) => self.list_offsets(&topics, time.max(0), read_committed).await,
                _ => Offsets::default(),
            };
            let mut located = Vec::new();
            for topic in &topics {
                for partition in topic.indexes() {
                    let start = starts.require(&topic.name, partition)?;
                    let end = ends.require(&topic.name, partition)?.max(start);
                    let offset = match position {
                        Position::Start => start,
                        Position::End => end,
                        Position::Offset(offset) => offset,
                        Position::Timestamp(_) => known(by_time.require(&topic.name, partition)?).unwrap_or(end),
                        Position::Shift(by) => end.saturating_add(by),
                    };
                    let offset = offset.clamp(start, end);
                    located.push(Located { topic: topic.name.clone(), partition, start, end, offset });
                }
            }
            Ok(located)
        })
        .await
    }
}
