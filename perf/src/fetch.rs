//! Reading partitions over one connection.

use std::collections::HashMap;

use anyhow::{Context, Result};
use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::FetchRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchResponse, FetchTopic};
use goatq_protocol::message::list_offsets::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use goatq_protocol::record::{Batch, BatchError, split};
use goatq_protocol::wire::Request;
use goatq_protocol::{ErrorCode, Uuid};

use crate::args::FetchArgs;
use crate::cluster::{self, Partition};
use crate::run::Run;
use crate::wire::Connection;

/// The first Fetch version that identifies topics by id.
const TOPIC_IDS_FROM: i16 = 13;
/// The first Fetch version with fetch sessions.
const SESSIONS_FROM: i16 = 7;

/// The read position in one partition.
#[derive(Debug)]
pub(crate) struct Position {
    partition: Partition,
    pub(crate) first: i64,
    pub(crate) end: i64,
    pub(crate) next: i64,
    /// The fetch offset cached in the broker's fetch session.
    session_offset: Option<i64>,
}

/// Identifies a partition in a Fetch response.
type PartitionKey = (Uuid, ByteString, i32);

/// A consumer on one connection.
pub(crate) struct Reader {
    connection: Connection,
    version: i16,
    request: FetchRequest,
    partition_max_bytes: i32,
    sessions: bool,
    pub(crate) positions: Vec<Position>,
    index_by_key: HashMap<PartitionKey, usize>,
}

impl Reader {
    /// Connects to the leader of `partitions` and looks up their start and end offsets.
    pub(crate) async fn open(partitions: Vec<Partition>, args: &FetchArgs) -> Result<Self> {
        let leader = &partitions.first().context("no partitions to read")?.leader;
        let mut connection = Connection::open(leader).await?;
        let version = connection.versions.of::<FetchRequest>()?;
        let first = cluster::offsets(&mut connection, &partitions, EARLIEST_TIMESTAMP).await?;
        let end = cluster::offsets(&mut connection, &partitions, LATEST_TIMESTAMP).await?;
        let positions = partitions.into_iter().zip(first.into_iter().zip(end));
        let position =
            |(partition, (first, end))| Position { partition, first, end, next: first, session_offset: None };
        let bytes = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
        let sessions = args.sessions && version >= SESSIONS_FROM;
        let request = FetchRequest {
            max_wait_ms: args.fetch_max_wait_ms,
            min_bytes: bytes(args.fetch_min_bytes),
            max_bytes: bytes(args.fetch_max_bytes),
            session_epoch: if sessions { 0 } else { -1 },
            ..FetchRequest::default()
        };
        let partition_max_bytes = bytes(args.partition_max_bytes);
        let positions: Vec<Position> = positions.map(position).collect();
        let mut reader = Self {
            connection,
            version,
            request,
            partition_max_bytes,
            sessions,
            positions,
            index_by_key: HashMap::new(),
        };
        reader.index();
        Ok(reader)
    }

    /// Fetches from another replica (KIP-392). Call it before the first fetch.
    pub(crate) async fn switch_to(&mut self, address: &str) -> Result<()> {
        self.connection = Connection::open(address).await?;
        Ok(())
    }

    /// Removes the empty partitions.
    pub(crate) fn drop_empty(&mut self) {
        self.positions.retain(|position| position.first < position.end);
        self.index();
    }

    /// Skips the records that existed when the reader was opened.
    pub(crate) fn seek_to_end(&mut self) {
        for position in &mut self.positions {
            position.next = position.end;
        }
    }

    /// Returns whether the reader has consumed all records that existed when it was opened.
    pub(crate) fn caught_up(&self) -> bool {
        self.positions.iter().all(|position| position.next >= position.end)
    }

    fn index(&mut self) {
        let positions = self.positions.iter().enumerate();
        let entry = |(index, position): (usize, &Position)| {
            let Partition { topic_id, topic, index: number, .. } = &position.partition;
            (partition_key(self.version, *topic_id, topic, *number), index)
        };
        self.index_by_key = positions.map(entry).collect();
    }

    /// Lists the partitions to fetch: all of them, or in a session only those whose offset changed.
    fn topics(&mut self) -> Vec<FetchTopic> {
        let mut topics: Vec<FetchTopic> = Vec::new();
        for position in &mut self.positions {
            if self.sessions && position.session_offset == Some(position.next) {
                continue;
            }
            position.session_offset = Some(position.next);
            let Partition { topic, topic_id, index, .. } = &position.partition;
            let requested = FetchPartition {
                partition: *index,
                fetch_offset: position.next,
                partition_max_bytes: self.partition_max_bytes,
                ..FetchPartition::default()
            };
            match topics.last_mut() {
                Some(last) if last.topic == *topic => last.partitions.push(requested),
                _ => topics.push(FetchTopic { topic_id: *topic_id, topic: topic.clone(), partitions: vec![requested] }),
            }
        }
        topics
    }

    /// Sends one fetch and advances the positions. Calls `on_batch` with each complete batch and whether it existed
    /// when the reader was opened.
    ///
    /// # Errors
    /// Fails on a malformed batch, and on an error code unless `--keep-going` is set.
    pub(crate) async fn fetch(
        &mut self,
        run: &Run,
        mut on_batch: impl FnMut(&Batch, bool) -> Result<(), BatchError>,
    ) -> Result<()> {
        self.request.topics = self.topics();
        let response: FetchResponse = self.connection.call(&self.request).await.context(FetchRequest::KEY.name())?;
        if self.sessions && !self.update_session(&response) {
            return Ok(());
        }
        run.stats.borrow_mut().check(response.error_code)?;
        for topic in response.responses {
            for data in topic.partitions {
                if !run.stats.borrow_mut().check(data.error_code)? {
                    continue;
                }
                let key = partition_key(self.version, topic.topic_id, &topic.topic, data.partition_index);
                let position = self.index_by_key.get(&key).and_then(|index| self.positions.get_mut(*index));
                let position = position.context("the response contains a partition that was not requested")?;
                let records = data.records.unwrap_or_default().into_bytes();
                position.read(&records, &mut on_batch)?;
            }
        }
        Ok(())
    }

    /// Advances the session epoch. If the broker has dropped the session, resets it and returns false.
    fn update_session(&mut self, response: &FetchResponse) -> bool {
        let session_errors = [ErrorCode::FetchSessionIdNotFound.code(), ErrorCode::InvalidFetchSessionEpoch.code()];
        let lost = session_errors.contains(&response.error_code);
        if lost || response.session_id == 0 {
            (self.request.session_id, self.request.session_epoch) = (0, 0);
            self.positions.iter_mut().for_each(|position| position.session_offset = None);
        } else {
            self.request.session_id = response.session_id;
            self.request.session_epoch = self.request.session_epoch.checked_add(1).unwrap_or(1);
        }
        !lost
    }
}

fn partition_key(version: i16, topic_id: Uuid, topic: &ByteString, partition: i32) -> PartitionKey {
    if version >= TOPIC_IDS_FROM {
        (topic_id, ByteString::new(), partition)
    } else {
        (Uuid::ZERO, topic.clone(), partition)
    }
}

impl Position {
    fn read(
        &mut self,
        records: &Bytes,
        on_batch: &mut impl FnMut(&Batch, bool) -> Result<(), BatchError>,
    ) -> Result<()> {
        for batch in split(records) {
            let batch = match batch {
                // The broker may truncate the last batch at the size limit.
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            if batch.header().next_offset() <= self.next {
                continue;
            }
            self.next = batch.header().next_offset();
            on_batch(&batch, batch.header().base_offset < self.end)?;
        }
        Ok(())
    }
}
