//! Traffic on the quorum connections that this node opens.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use super::topics::Count;

/// Counts requests to other nodes, and their responses.
#[derive(Debug, Default)]
pub struct QuorumTraffic {
    requests: Count,
    responses: Count,
    outgoing_bytes: Count,
    incoming_bytes: Count,
}

impl QuorumTraffic {
    pub fn on_request(&self, body: &[u8]) {
        self.requests.add(1);
        self.outgoing_bytes.add(body.len() as u64);
    }

    pub fn on_response(&self, body: &[u8]) {
        self.responses.add(1);
        self.incoming_bytes.add(body.len() as u64);
    }
}

impl Collector for QuorumTraffic {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for (suffix, help, total) in [
            ("request", "Quorum requests to other nodes.", &self.requests),
            ("response", "Quorum responses from other nodes.", &self.responses),
            ("outgoing_byte", "Bytes in the bodies of quorum requests to other nodes.", &self.outgoing_bytes),
            ("incoming_byte", "Bytes in the bodies of quorum responses from other nodes.", &self.incoming_bytes),
        ] {
            let name = format!("kafka_server_raftchannelmetrics_{suffix}");
            Metric::counter(&mut encoder, &name, help)?.count(&[], total.get())?;
        }
        Ok(())
    }
}
