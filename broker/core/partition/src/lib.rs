//! Local partitions, the replication rules and reads.
//!
//! [`Partition`] builds on [`replication`] (the pure leader and follower rules), [`fetch`] (sessions and read
//! planning) and [`remote`] (the part of a partition that is in the object store). The other modules
//! each add one job to it, such as `append` and `read`.

mod append;
pub mod directories;
mod disk;
mod error;
pub mod fetch;
mod follower_reads;
mod holds;
mod inherited_batches;
mod leading;
mod listener;
mod mirrored;
mod partition;
mod permit;
mod producer_memory;
pub mod queue;
mod read;
pub mod registry;
pub mod remote;
mod repair;
mod replica;
pub mod replication;
mod retries;
mod sequence_gaps;
pub mod switch;
mod tiered;
mod transactions;
pub mod validate;

pub use append::{Appended, ClientAppend};
pub use disk::{can_store, is_internal};
pub use error::{AppendError, CommitError, InternalAppendError, LeaderError, PartitionReadError, ReplicaAppendError};
pub(crate) use leading::handover::LastAppend;
pub use leading::handover::{PlannedHandover, begin_handover, begin_handover_to};
pub use leading::{CommitRule, FetchOrigin, PartitionProposal};
pub use partition::{Assignment, Corruption, Partition, PartitionContext, PartitionName};
pub use permit::{AppendPermit, StagingTurn, Writer};
pub use producer_memory::ProducerMemory;
pub use read::PartitionRead;
pub use registry::{PartitionRegistry, TopicPartitions};
pub use repair::{LogEnd, RepairOrders, RepairStatus};
pub use replica::{LeaderRecords, Replica, verified_batches};
pub use retries::ReusedSequence;
