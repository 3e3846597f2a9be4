//! The metadata image: the cluster state at one index of the metadata log.
//!
//! A published image is immutable. Clones are cheap because all large parts are shared, so the state machine updates
//! its own copy with [`crate::replay::replay`] and publishes it whole. [`MetadataDelta::between`] compares any two
//! images, consecutive or not.

use std::{collections::BTreeMap, fmt, sync::Arc};

use bytestring::ByteString;

use crate::record::DelegationTokenRecord;

mod acls;
mod annotations;
mod brokers;
mod configs;
mod deletions;
mod delta;
mod features;
mod mirrors;
pub mod ordered;
mod records;
mod remote;
mod removals;
mod topics;

pub use acls::{Acl, AclOperation, AclsImage, GROUP_PREFIX, PatternType, ROLE_PREFIX, ResourceType};
pub use annotations::AnnotationsImage;
pub use brokers::{BrokerImage, BrokersImage, Endpoint, SecurityProtocol};
pub use configs::is_paired_credential;
pub use configs::{ConfigKind, ConfigResource, ConfigsImage};
pub use deletions::DeletionsImage;
pub use delta::{MetadataDelta, TopicChange};
pub use features::FeaturesImage;
pub use mirrors::{MirrorsImage, ProducerIdRanges};
pub use records::records;
pub use remote::RemoteLogsImage;
pub(crate) use removals::Removal;
pub use removals::RemovalHistory;
pub use topics::{LOST_DIRECTORY, NO_LEADER, PartitionImage, TopicImage, TopicsImage};

/// The metadata of a cluster at one index of its log. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataImage {
    /// The cluster id in Kafka's 22-character format; empty before bootstrap.
    pub cluster_id: ByteString,
    /// Index of the last applied log entry of any kind; -1 before the first.
    pub applied_index: i64,
    /// Index of the last entry that carried records; -1 before the first. A decision is applied only if this has not
    /// changed since the decision was made.
    pub changed_index: i64,
    /// Topics and partitions.
    pub topics: TopicsImage,
    /// Registered brokers.
    pub brokers: BrokersImage,
    /// Dynamic configs.
    pub configs: ConfigsImage,
    /// Finalized feature levels.
    pub features: FeaturesImage,
    /// ACLs.
    pub acls: AclsImage,
    /// The first unallocated producer id.
    pub next_producer_id: i64,
    /// The epoch for the next broker registration.
    pub next_broker_epoch: i64,
}

impl Default for MetadataImage {
    fn default() -> Self {
        MetadataImage {
            cluster_id: ByteString::default(),
            applied_index: -1,
            changed_index: -1,
            topics: TopicsImage::default(),
            brokers: BrokersImage::default(),
            configs: ConfigsImage::default(),
            features: FeaturesImage::default(),
            acls: AclsImage::default(),
            next_producer_id: 0,
            next_broker_epoch: 0,
        }
    }
}

impl MetadataImage {
    /// Returns whether the cluster has formed below the lowest format level that this build serves.
    pub fn needs_migration(&self) -> bool {
        !self.cluster_id.is_empty() && self.features.format_level() < crate::format::MIN_FORMAT_LEVEL
    }

    /// Returns a resource's dynamic config, or `None` if it has none.
    pub fn config(&self, resource: &ConfigResource) -> Option<&BTreeMap<String, String>> {
        self.configs.get(resource)
    }

    /// Returns the delegation tokens by id, including expired ones that have not been deleted yet.
    pub fn delegation_tokens(&self) -> &ordered::OrderedMap<String, Arc<DelegationTokenRecord>> {
        &self.configs.tokens
    }

    /// Returns the annotations.
    pub fn annotations(&self) -> &AnnotationsImage {
        &self.configs.annotations
    }

    /// Whether both images have the same content, ignoring their indexes.
    pub fn same_content(&self, other: &MetadataImage) -> bool {
        let mut left = self.clone();
        left.applied_index = other.applied_index;
        left.changed_index = other.changed_index;
        left == *other
    }
}

/// A one-line summary for logs. Shows counts, never content.
impl fmt::Display for MetadataImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "metadata at {}: {} topics, {} brokers, {} configured resources",
            self.applied_index,
            self.topics.len(),
            self.brokers.len(),
            self.configs.len()
        )
    }
}

/// A shared image, as it is published.
pub type SharedImage = Arc<MetadataImage>;
