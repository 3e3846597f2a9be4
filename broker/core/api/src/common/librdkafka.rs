//! Keeps librdkafka's `send_offsets_to_transaction` from blocking forever (librdkafka #5456 and #5511).
//!
//! After AddOffsetsToTxn, that call waits for the group coordinator without a timer. It continues only when one of the
//! client's connections opens, fails or closes. That may never happen in two cases:
//!
//! - The client has dropped the broker that it has cached as the coordinator. From 2.10 on it drops a broker that a
//!   Metadata response lacks.
//! - FindCoordinator has failed three times.
//!
//! The broker closes a connection to wake the client in the first case, and avoids the second. It must not list fenced
//! brokers instead: admin clients send requests to every listed broker. Other clients get Kafka's behavior.

use std::time::Duration;

use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::image::{BrokerImage, MetadataImage, PartitionImage};
use goatq_runtime::telemetry::clients::ClientSoftware;

use crate::RequestContext;

/// The first release that drops brokers.
const DROPS_BROKERS: (u32, u32) = (2, 10);
/// Longer than a failover, so that the woken client finds the new coordinator.
const WAKE_DELAY: Duration = Duration::from_secs(3);

/// Returns librdkafka's major and minor version. Bindings send their own name, and may put their own version first.
fn parse_release(software: &ClientSoftware) -> Option<(u32, u32)> {
    if !software.name.contains("rdkafka") && !software.name.starts_with("confluent-kafka") {
        return None;
    }
    let mut numbers = software.version.rsplit("rdkafka-").next()?.trim_start_matches('v').split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn release(cx: &RequestContext) -> Option<(u32, u32)> {
    parse_release(&cx.connection.extensions.get()?)
}

pub(crate) fn is_client(cx: &RequestContext) -> bool {
    release(cx).is_some()
}

fn drops_brokers(cx: &RequestContext) -> bool {
    release(cx).is_some_and(|release| release >= DROPS_BROKERS)
}

fn has_transactions(image: &MetadataImage) -> bool {
    image.topics.by_name(InternalTopic::TransactionState.name()).is_some()
}

/// Returns the fenced broker that a group's leaderless shard waits for, to name in place of an error. The client asks
/// again when its connection or request to that broker fails.
pub(crate) fn awaited_coordinator<'a>(
    cx: &RequestContext,
    image: &'a MetadataImage,
    shard: &PartitionImage,
) -> Option<&'a BrokerImage> {
    let mut candidates = shard.isr.iter().chain(&shard.replicas).filter_map(|id| image.brokers.get(*id));
    let broker: &BrokerImage = candidates.find(|broker| broker.fenced)?;
    (has_transactions(image) && is_client(cx)).then_some(broker)
}

/// Closes the connection to the transaction coordinator unless EndTxn follows soon. A client that is only slow
/// reconnects, and its transaction continues.
pub(crate) fn on_offsets_added(cx: &RequestContext) {
    if drops_brokers(cx) {
        cx.connection.departure.schedule_close(WAKE_DELAY);
    }
}

pub(crate) fn on_end_txn(cx: &RequestContext) {
    cx.connection.departure.cancel_close();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bindings_report_the_release_of_the_library() {
        for (name, version, expected) in [
            ("librdkafka", "2.8.0", Some((2, 8))),
            ("librdkafka", "v2.10.0-RC1", Some((2, 10))),
            ("confluent-kafka-python", "2.16.2-rdkafka-2.16.0", Some((2, 16))),
            ("confluent-kafka-javascript", "1.3.0-librdkafka-2.10.0", Some((2, 10))),
            ("librdkafka", "unknown", None),
            ("apache-kafka-java", "4.3.1", None),
        ] {
            assert_eq!(parse_release(&ClientSoftware { name: name.into(), version: version.into() }), expected);
        }
    }
}
