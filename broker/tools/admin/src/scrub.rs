//! Requests to the brokers' scrubbers.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use goatq_protocol::message::DescribeClusterRequest;
use goatq_rpc::scrub::{ScrubRequest, ScrubStatus, VERSION};

use super::client::PROBE_TIMEOUT;
use super::error::on_topic;
use super::{Admin, AdminError, ErrorKind, Result, check};

/// By broker.
pub type Statuses = BTreeMap<i32, Result<ScrubStatus>>;

impl Admin {
    /// Sends a request, which is safe to repeat. Fails with [`ErrorKind::Conflict`] if the broker has no scrubber.
    pub async fn scrub(&self, broker: i32, request: &ScrubRequest) -> Result<ScrubStatus> {
        let response = match self.query(broker, request, VERSION, PROBE_TIMEOUT).await {
            // Kafka and older releases close the connection, but respond to other requests.
            Err(error) if error.kind == ErrorKind::Unreachable => {
                self.query(broker, &DescribeClusterRequest::default(), 0, PROBE_TIMEOUT).await?;
                let older = |_| AdminError::new(ErrorKind::Conflict, "its release has no scrubber");
                self.query(broker, request, VERSION, PROBE_TIMEOUT).await.map_err(older)?
            }
            response => response?,
        };
        check(response.error_code, response.error_message.as_deref()).map_err(on_topic("Delete"))?;
        serde_json::from_slice(&response.status).map_err(|error| AdminError::new(ErrorKind::Failed, error.to_string()))
    }

    pub async fn scrub_each(&self, brokers: &[i32], request: &ScrubRequest) -> Statuses {
        let requests: Vec<_> = brokers.iter().map(|id| self.scrub(*id, request)).collect();
        brokers.iter().copied().zip(join_all(requests).await).collect()
    }
}
