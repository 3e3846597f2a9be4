//! Allocates producer ids from blocks reserved with the controller.

use goatq_controller::Controller;
use goatq_controller::decide::producer_ids::{AllocateProducerIds, AllocateProducerIdsError, PRODUCER_ID_BLOCK};
use goatq_controller::image::ProducerIdRanges;
use goatq_controller::service::SubmitError;
use tokio::sync::Mutex;

/// Allocates producer ids that are unique in the cluster.
pub struct ProducerIds {
    controller: Controller,
    node_id: i32,
    /// The next id and the end of the current block. The lock is held while requesting a new block, so that only one is
    /// requested.
    block: Mutex<(i64, i64)>,
}

/// Why no producer id could be allocated.
#[derive(Debug, thiserror::Error)]
pub enum ProducerIdError {
    /// The controller is unavailable.
    #[error(transparent)]
    Submit(#[from] SubmitError),
    /// The controller rejected the request.
    #[error(transparent)]
    Refused(#[from] AllocateProducerIdsError),
    /// This node is not registered (yet).
    #[error("this node is not registered with the controller")]
    NotRegistered,
}

impl ProducerIds {
    /// Creates the allocator for node `node_id`.
    pub fn new(controller: Controller, node_id: i32) -> Self {
        Self { controller, node_id, block: Mutex::new((0, 0)) }
    }

    /// Returns an unused producer id.
    ///
    /// # Errors
    /// See [`ProducerIdError`]. The caller may retry.
    pub async fn next(&self) -> Result<i64, ProducerIdError> {
        let mut block = self.block.lock().await;
        let image = self.controller.image();
        // The source of a mirror uses low ids too.
        let is_outdated = image.topics.mirrors().producer_ids().is_some() && block.0 < ProducerIdRanges::FIRST_LOCAL;
        if block.0 >= block.1 || is_outdated {
            let broker_epoch = image.brokers.get(self.node_id).ok_or(ProducerIdError::NotRegistered)?.epoch;
            let count = PRODUCER_ID_BLOCK;
            let command = AllocateProducerIds { broker_id: self.node_id, broker_epoch, count };
            let fresh = self.controller.submit(command).await??;
            *block = (fresh.first, fresh.first.saturating_add(i64::from(fresh.count)));
        }
        let id = block.0;
        block.0 += 1;
        Ok(id)
    }
}
