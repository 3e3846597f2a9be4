//! Producer id block allocation.

use serde::{Deserialize, Serialize};

use super::{Command, Context, Decision, brokers::UnknownBroker};
use crate::record::ProducerIdsRecord;

/// Ids in a block, as in Kafka.
pub const PRODUCER_ID_BLOCK: u32 = 1_000;

/// Allocates an exclusive block of producer ids. Ids still unused when the broker stops are never reused.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct AllocateProducerIds {
    /// The requesting broker.
    pub broker_id: i32,
    /// The broker epoch.
    pub broker_epoch: i64,
    /// The block size, normally [`PRODUCER_ID_BLOCK`].
    pub count: u32,
}

/// A block of producer ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerIdBlock {
    /// The first id.
    pub first: i64,
    /// The number of consecutive ids.
    pub count: u32,
}

/// Why the allocation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum AllocateProducerIdsError {
    /// The broker is not registered with that epoch.
    #[error(transparent)]
    Broker(#[from] UnknownBroker),
    /// The id space is exhausted.
    #[error("Producer ids are exhausted: only {0} are left.")]
    Exhausted(i64),
}

impl Command for AllocateProducerIds {
    type Response = Result<ProducerIdBlock, AllocateProducerIdsError>;
    const IS_URGENT: bool = true;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        if let Err(unknown) = super::brokers::registered(cx.image, self.broker_id, self.broker_epoch) {
            return Decision::unchanged(Err(unknown.into()));
        }
        let first = cx.image.next_producer_id;
        let Some(next_producer_id) = first.checked_add(i64::from(self.count)) else {
            return Decision::unchanged(Err(AllocateProducerIdsError::Exhausted(i64::MAX - first)));
        };
        let record = ProducerIdsRecord { broker_id: self.broker_id, broker_epoch: self.broker_epoch, next_producer_id };
        Decision { records: vec![record.into()], response: Ok(ProducerIdBlock { first, count: self.count }) }
    }
}
