//! What the parts of one [stream](crate::fetch_stream) share.
//!
//! A *cursor* is the end of what the stream has sent of a partition. It only says where the next part reads. It enters
//! neither the fetch session nor the leader's state, so it can never count as an acknowledgement.

use std::collections::BTreeMap;

use goatq_net::ConnectionInfo;
use goatq_partition::fetch::session::{SessionPartition, TopicKey};
use goatq_protocol::PartitionId;
use goatq_rpc::fetch_stream::PartitionStart;
use goatq_rpc::stream_progress::StreamProgressRequest;
use goatq_storage::log::Batches;
use tokio::sync::watch;

use super::load::FetchedRecords;
use super::response::PartitionResult;

#[derive(Debug, Clone, Copy)]
struct Cursor {
    offset: i64,
    last_epoch: i32,
}

/// What the follower has last said about its connection's stream.
#[derive(Debug, Clone, Copy, Default)]
struct Feedback {
    finished_parts: i32,
    ends_stream: bool,
}

pub(crate) struct StreamState {
    cursors: BTreeMap<PartitionId, Cursor>,
    /// The cursors from which the last part was read.
    starts: Vec<PartitionStart>,
    /// Whether a part has been sent. The follower has not requested the later ones.
    has_begun: bool,
    has_consumers: bool,
    /// For a follower with consumers: the high watermarks that it knows, where they are below the records that it has.
    awaited: BTreeMap<PartitionId, i64>,
    has_sent_awaited: bool,
    feedback: watch::Receiver<Feedback>,
}

impl StreamState {
    pub(crate) fn open(connection: &ConnectionInfo, has_consumers: bool) -> Self {
        let extensions = connection.extensions();
        extensions.keep(watch::Sender::<Feedback>::default);
        let sender = extensions.get::<watch::Sender<Feedback>>().unwrap_or_default();
        sender.send_replace(Feedback::default());
        Self {
            cursors: BTreeMap::new(),
            starts: Vec::new(),
            has_begun: false,
            has_consumers,
            awaited: BTreeMap::new(),
            has_sent_awaited: false,
            feedback: sender.subscribe(),
        }
    }

    /// Passes a follower's report to the connection's stream.
    pub(crate) fn on_progress(connection: &ConnectionInfo, request: &StreamProgressRequest) {
        if let Some(sender) = connection.extensions().get::<watch::Sender<Feedback>>() {
            sender.send_replace(Feedback { finished_parts: request.finished_parts, ends_stream: request.ends_stream });
        }
    }

    /// Waits until the follower has finished this many parts, or asks for the end.
    pub(crate) async fn wait_for_report(&self, parts: i32) {
        // An error means that the connection is closing.
        let _ = self.feedback.clone().wait_for(|it| it.finished_parts >= parts || it.ends_stream).await;
    }

    pub(super) async fn wait_until_asked_to_end(&self) {
        self.wait_for_report(i32::MAX).await;
    }

    pub(crate) fn is_asked_to_end(&self) -> bool {
        self.feedback.borrow().ends_stream
    }

    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    pub(crate) fn has_sent_awaited_high_watermark(&self) -> bool {
        self.has_sent_awaited
    }

    pub(crate) fn take_starts(&mut self) -> Vec<PartitionStart> {
        std::mem::take(&mut self.starts)
    }

    pub(super) fn take_awaited_high_watermarks(&mut self) -> BTreeMap<PartitionId, i64> {
        std::mem::take(&mut self.awaited)
    }

    /// Moves a partition of the session to its cursor, for one read.
    pub(super) fn resume(&self, requested: &mut SessionPartition) {
        if let Some(cursor) = id_of(requested).and_then(|id| self.cursors.get(&id)) {
            requested.position.fetch_offset = cursor.offset;
            requested.position.last_fetched_epoch = cursor.last_epoch;
        }
    }

    /// Records a part. `include` says which of the results it carries.
    pub(super) fn on_part(&mut self, results: &[(SessionPartition, PartitionResult)], include: &[bool]) {
        self.has_begun = true;
        self.has_sent_awaited = results.iter().any(|(_, result)| result.awaited);
        for ((requested, result), is_included) in results.iter().zip(include) {
            let Some(id @ (topic_id, partition)) = id_of(requested) else { continue };
            if *is_included && let Some(&Cursor { offset, last_epoch }) = self.cursors.get(&id) {
                self.starts.push(PartitionStart { topic_id, partition, offset, last_epoch });
            }
            let mut sent_end = requested.position.fetch_offset;
            if let Some(cursor) = end_of(&result.records) {
                sent_end = cursor.offset;
                self.cursors.insert(id, cursor);
            }
            if self.has_consumers && result.high_watermark < sent_end {
                self.awaited.insert(id, result.high_watermark);
            }
        }
    }
}

fn id_of(requested: &SessionPartition) -> Option<PartitionId> {
    match requested.key.topic {
        TopicKey::Id(topic_id) => Some((topic_id, requested.key.partition)),
        TopicKey::Name(_) => None,
    }
}

/// Returns where a log ends that has appended these records.
fn end_of(records: &FetchedRecords) -> Option<Cursor> {
    let (FetchedRecords::Memory(chunks) | FetchedRecords::Disk(chunks)) = records else {
        debug_assert!(false, "a follower's records are verified in memory");
        return None;
    };
    let last = Batches::new(chunks.clone(), i64::MAX).spans().last()?;
    Some(Cursor { offset: last.last + 1, last_epoch: last.leader_epoch })
}
