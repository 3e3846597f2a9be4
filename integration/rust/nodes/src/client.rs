//! librdkafka helpers for tests, with generous timeouts.

use std::time::{Duration, Instant};

use anyhow::bail;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::BorrowedMessage;

use crate::node::Node;

/// Longer than any response should take, but short enough to fail a hung test promptly.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a client config for `node` that reconnects quickly after a restart.
pub fn config(node: &Node) -> ClientConfig {
    config_of(std::slice::from_ref(node))
}

/// Returns a client config for several nodes of one cluster.
pub fn config_of(nodes: &[Node]) -> ClientConfig {
    let addresses: Vec<_> = nodes.iter().map(Node::bootstrap).collect();
    config_at(&addresses.join(","))
}

/// Returns a client config for these bootstrap addresses.
pub fn config_at(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("reconnect.backoff.ms", "10")
        .set("reconnect.backoff.max.ms", "50")
        .set("log_level", "2");
    config
}

/// Polls the next record, ignoring rebalances and disconnects.
///
/// # Errors
/// Fails if no record arrives within [`CLIENT_TIMEOUT`] or the broker returns an error.
pub fn next(consumer: &BaseConsumer) -> anyhow::Result<BorrowedMessage<'_>> {
    let deadline = Instant::now() + CLIENT_TIMEOUT;
    while Instant::now() < deadline {
        match consumer.poll(deadline.saturating_duration_since(Instant::now())) {
            Some(Ok(message)) => return Ok(message),
            Some(Err(error)) if !is_connection_error(&error) => return Err(error.into()),
            Some(Err(_)) | None => {}
        }
    }
    bail!("no record within {CLIENT_TIMEOUT:?}; assigned: {:?}", consumer.assignment())
}

fn is_connection_error(error: &KafkaError) -> bool {
    let code = error.rdkafka_error_code();
    matches!(code, Some(RDKafkaErrorCode::BrokerTransportFailure | RDKafkaErrorCode::AllBrokersDown))
}
