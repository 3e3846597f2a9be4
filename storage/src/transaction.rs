//! The terms of transactions that partitions and coordinators share.

/// A producer id and epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerEpoch {
    /// The producer id.
    pub id: i64,
    /// The producer epoch.
    pub epoch: i16,
}

/// The outcome of a transaction, as decided by its coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnEnd {
    /// The transaction's producer.
    pub producer: ProducerEpoch,
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// Leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// Whether the marker's epoch was bumped past that of the transaction's records (KIP-890). If so, a marker with the
    /// same epoch as the open transaction is a late one from the previous transaction (KIP-1228).
    pub has_later_epoch: bool,
}

impl TxnEnd {
    /// Whether records with the marker's own epoch belong to the next transaction. The highest epoch cannot be bumped,
    /// so a marker with it always ends what is open.
    pub fn has_bumped_epoch(&self) -> bool {
        self.has_later_epoch && self.producer.epoch < i16::MAX
    }
}

/// Lets a producer open its transaction in a partition once its coordinator has agreed (Kafka's verification guard).
/// A marker that may have ended that transaction revokes it, and so does a new leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationGuard(u64);

impl VerificationGuard {
    /// Creates the guard that a partition issues as its `number`th. Earlier guards sort first.
    pub fn new(number: u64) -> Self {
        Self(number)
    }
}

/// A producer writing within a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnWriter {
    /// The producer id and epoch.
    pub producer: ProducerEpoch,
    /// The guard that allows the transaction to begin on this partition.
    pub admission: Option<VerificationGuard>,
}
