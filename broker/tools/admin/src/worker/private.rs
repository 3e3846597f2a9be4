//! What a worker tells a leader with QueueMessages, because ShareAcknowledge has no field for it.
//!
//! The worker does without it if the request fails. Kafka and older releases do not serve it, and it needs a queue
//! with `queue.topics`.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Buf;
use goatq_rpc::queue_messages::{
    CHANGE, JobExit, LockAction, LockChange, MAX_RECORDS, NOTE_EXIT, QueueMessagesRequest, VERSION,
};

use super::{Job, Worker};
use crate::client::PROBE_TIMEOUT;
use crate::{Result, check};

impl Worker<'_> {
    /// Frees jobs that have had no fair attempt, and counts no delivery. After a failure, the end of the session frees
    /// them, which counts from the second time on.
    pub async fn give_back(&self, jobs: &[Job]) {
        let partitions = jobs.chunk_by(|a, b| (a.topic_id, a.record.partition) == (b.topic_id, b.record.partition));
        for jobs in partitions.flat_map(|jobs| jobs.chunks(MAX_RECORDS)) {
            let request = QueueMessagesRequest { operation: CHANGE, ..Default::default() };
            if self.send_private(jobs, request, LockAction::Revoke.lock_ms()).await.is_err() {
                return;
            }
        }
    }

    /// Tells how a job's command has ended, for its dead letter. Call it before the acknowledgement.
    pub async fn note_exit(&self, job: &Job, exit: JobExit) {
        let request = QueueMessagesRequest { operation: NOTE_EXIT, exit: exit.code(), ..Default::default() };
        let _ = self.send_private(std::slice::from_ref(job), request, 0).await;
    }

    /// Sends a request about jobs of one partition.
    async fn send_private(&self, jobs: &[Job], request: QueueMessagesRequest, lock_ms: i64) -> Result<()> {
        let Some(Job { topic_id, record, .. }) = jobs.first() else { return Ok(()) };
        // The leader derives a member's locks from its id in the same way.
        let holder = digest(&SHA256, self.shared.member_id.as_bytes()).as_ref().get_i64();
        let request = QueueMessagesRequest {
            group: self.shared.group.clone(),
            topic_id: *topic_id,
            partitions: vec![record.partition],
            changes: jobs.iter().map(|job| LockChange { offset: job.record.offset, holder, lock_ms }).collect(),
            ..request
        };
        let leader = self.topic(*topic_id)?.leader(record.partition)?;
        // A frozen leader must leave time to acknowledge on its successor.
        let limit = PROBE_TIMEOUT.min(self.lock_duration() / 3);
        let response = self.shared.private_client.query(leader, &request, VERSION, limit).await?;
        check(response.error_code, response.error_message.as_deref())
    }
}
