//! The kind of broker, which determines the topic config that sets durability.

use anyhow::Result;
use goatq_protocol::message::ApiVersionsRequest;

use crate::wire::{Connection, check};
use crate::workload::Durability;

/// A feature that only goatQ lists in ApiVersions.
const GOATQ_FEATURE: &str = "goatq.format.version";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BrokerKind {
    Goatq,
    Kafka,
}

impl BrokerKind {
    pub(super) async fn ask(connection: &mut Connection) -> Result<Self> {
        let request = ApiVersionsRequest {
            client_software_name: "goatq-perf".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..ApiVersionsRequest::default()
        };
        let response = connection.call(&request).await?;
        check(response.error_code)?;
        let is_goatq = response.supported_features.iter().any(|feature| feature.name == GOATQ_FEATURE);
        Ok(if is_goatq { Self::Goatq } else { Self::Kafka })
    }

    pub(super) fn configs(self, durability: Durability) -> Vec<(String, String)> {
        let (name, value) = match (self, durability) {
            (_, Durability::Default) => return Vec::new(),
            (Self::Goatq, Durability::PageCache) => ("durability", "page-cache"),
            (Self::Goatq, Durability::Synced) => ("durability", "fsync"),
            (Self::Goatq, Durability::FsyncMajority) => ("durability", "fsync-majority"),
            (Self::Kafka, Durability::PageCache) => ("flush.messages", "9223372036854775807"),
            (Self::Kafka, Durability::Synced | Durability::FsyncMajority) => ("flush.messages", "1"),
        };
        vec![(name.to_owned(), value.to_owned())]
    }
}
