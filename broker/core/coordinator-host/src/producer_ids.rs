//! Allocates producer ids from blocks reserved with the controller.
//!
//! One task fetches the blocks ahead, so that producers can start while there is no quorum.

mod blocks;

use std::sync::Arc;
use std::time::Duration;

use goatq_config::internal_topic::InternalTopic;
use goatq_config::schemas;
use goatq_controller::Controller;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::producer_ids::{AllocateProducerIds, PRODUCER_ID_BLOCK};
use goatq_metadata::image::{MetadataImage, ProducerIdRanges};
use goatq_runtime::backoff::ExponentialBackoff;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use blocks::Blocks;

/// How long a request waits for a block while the quorum works.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(5);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 1_000);

/// Allocates producer ids that are unique in the cluster.
pub struct ProducerIds {
    controller: Controller,
    node_id: i32,
    blocks: Mutex<Blocks>,
    /// Wakes the task after a request for an id.
    requested: Notify,
    /// Wakes the requests that wait for a block.
    fetched: Notify,
}

/// No producer id could be allocated.
#[derive(Debug, thiserror::Error)]
#[error("this broker has no producer ids left, and the active controller has not granted more yet")]
pub struct ProducerIdError;

/// Returns the lowest id that may be handed out. The source of a mirror uses low ids too.
fn lowest_id(image: &MetadataImage) -> i64 {
    if image.topics.mirrors().producer_ids().is_some() { ProducerIdRanges::FIRST_LOCAL } else { 0 }
}

/// Returns whether producers have anything to write to. Until then no block is reserved unasked, so that a mirror or a
/// restore into a new cluster keeps the source's producer ids.
fn has_user_topic(image: &MetadataImage) -> bool {
    image.topics.iter().any(|topic| InternalTopic::from_name(&topic.name).is_none() && &*topic.name != schemas::TOPIC)
}

impl ProducerIds {
    /// Creates the allocator for node `node_id`. It needs [`Self::prefetch`] to run.
    pub fn new(controller: Controller, node_id: i32) -> Self {
        Self { controller, node_id, blocks: Mutex::default(), requested: Notify::new(), fetched: Notify::new() }
    }

    /// Returns an unused producer id.
    ///
    /// # Errors
    /// No id is left, and no block arrives in time. Without a quorum, it fails at once. The caller may retry.
    pub async fn next(&self) -> Result<i64, ProducerIdError> {
        let deadline = Instant::now() + BLOCK_TIMEOUT;
        loop {
            let fetched = self.fetched.notified();
            let lowest = lowest_id(&self.controller.image());
            let id = self.blocks.lock().take(lowest);
            self.requested.notify_one();
            if let Some(id) = id {
                return Ok(id);
            }
            if self.controller.quorum_problem().is_some() || timeout_at(deadline, fetched).await.is_err() {
                return Err(ProducerIdError);
            }
        }
    }

    /// Keeps ids in reserve until the controller stops.
    pub async fn prefetch(self: Arc<Self>) {
        let mut images = self.controller.watch();
        let mut backoff = BACKOFF;
        let mut is_needed = false;
        loop {
            let image = images.borrow_and_update().clone();
            is_needed = is_needed || has_user_topic(&image);
            let is_due = is_needed && self.blocks.lock().is_low(lowest_id(&image));
            if is_due && let Some(broker) = image.brokers.get(self.node_id) {
                let command =
                    AllocateProducerIds { broker_id: broker.id, broker_epoch: broker.epoch, count: PRODUCER_ID_BLOCK };
                match self.controller.submit(command).await {
                    Ok(Ok(block)) => {
                        self.blocks.lock().add(block);
                        self.fetched.notify_waiters();
                        backoff.reset();
                    }
                    Err(SubmitError::Stopped) => return,
                    // A request that finds no id logs a warning.
                    result => {
                        tracing::debug!(?result, "failed to reserve a block of producer ids; retrying");
                        sleep(backoff.next_delay()).await;
                    }
                }
                continue;
            }
            tokio::select! {
                biased;
                () = self.requested.notified() => is_needed = true,
                changed = images.changed() => if changed.is_err() { return },
            }
        }
    }
}
