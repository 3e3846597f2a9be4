//! Producer ids and transactions.

use super::{ALWAYS_VERIFIED, NO_2PC, OWN_TIMEOUTS};
use crate::key::Valid::{Any, AtLeast};
use crate::key::keys;

keys! { pub(super) KEYS:
    "add.partitions.to.txn.retry.backoff.max.ms" Int Some("100"), High ReadOnly AtLeast(0), Honoured
        "Maximum time a transactional request waits for the previous transaction to complete.";
    "add.partitions.to.txn.retry.backoff.ms" Int Some("20"), High ReadOnly AtLeast(1), Honoured
        "How often a waiting request rechecks the previous transaction if it is not notified of completion.";
    "producer.id.expiration.check.interval.ms" Int Some("600000"), Low ReadOnly AtLeast(1), Honoured
        "How often the broker checks for expired producer ids.";
    "producer.id.expiration.ms" Int Some("86400000"), Low Cluster AtLeast(1), Honoured
        "How long a partition retains a producer's state after its last write.";
    "transaction.abort.timed.out.transaction.cleanup.interval.ms" Int Some("10000"), Low ReadOnly AtLeast(1),
        Inert OWN_TIMEOUTS;
    "transaction.max.timeout.ms" Int Some("900000"), High ReadOnly AtLeast(1), Honoured
        "Longest transaction timeout that InitProducerId accepts.";
    "transaction.partition.verification.enable" Boolean Some("true"), Low Cluster Any, Inert ALWAYS_VERIFIED;
    "transaction.remove.expired.transaction.cleanup.interval.ms" Int Some("3600000"), Low ReadOnly AtLeast(1), Honoured
        "How often the coordinator removes transactional ids that have exceeded transactional.id.expiration.ms.";
    "transaction.state.log.load.buffer.size" Int Some("5242880"), High ReadOnly AtLeast(1), Honoured
        "Read size in bytes when the transaction coordinator loads its state.";
    "transaction.state.log.min.isr" Int Some("2"), High ReadOnly AtLeast(1), Honoured
        "min.insync.replicas for __transaction_state, capped at its replication factor.";
    "transaction.state.log.num.partitions" Int Some("50"), High ReadOnly AtLeast(1), Honoured
        "Number of partitions in __transaction_state. Do not change it after the topic is created.";
    "transaction.state.log.replication.factor" Short Some("3"), High ReadOnly AtLeast(1), Honoured
        "Replication factor of __transaction_state. The topic is not created until this many brokers are \
         available. If unset, the number of brokers is used, up to three.";
    "transaction.state.log.segment.bytes" Int Some("104857600"), High ReadOnly AtLeast(1), Honoured
        "Segment size of __transaction_state, in bytes.";
    "transaction.two.phase.commit.enable" Boolean Some("false"), Low ReadOnly Any, Inert NO_2PC;
    "transactional.id.expiration.ms" Int Some("604800000"), High ReadOnly AtLeast(1), Honoured
        "How long a transactional id can be unused before it expires.";
}
