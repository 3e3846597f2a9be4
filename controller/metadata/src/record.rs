//! Metadata records, the only way that metadata changes.
//!
//! Each record uses the Kafka protocol codec, so it can evolve through versions and tagged fields. In the log, a record
//! is framed by its type, version and length, and an entry carries a list of records. An unknown type or version is an
//! error, because metadata must never be skipped.

use crate::format::Gate;
use crate::image::ResourceType;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use goatq_protocol::wire::{DecodeError, EncodeError, Versioned};

pub mod acl;
pub mod broker;
pub mod cluster;
pub mod config;
mod deletion;
pub mod mirror;
pub mod remote;
pub mod token;
pub mod topic;

pub use acl::AclRecord;
pub use broker::{BrokerChangeRecord, EndpointPart, FeaturePart, RegisterBrokerRecord, UnregisterBrokerRecord};
pub use cluster::{BrokerEpochRecord, ClusterRecord, FeatureLevelRecord, FormatLevelRecord, ProducerIdsRecord};
pub use config::{ConfigRecord, annotation};
pub use deletion::{IncompletePartitionRecord, TopicDeletionRecord};
pub use mirror::{
    MirrorAclRecord, MirrorProducerIdsRecord, MirrorRecord, MirrorTopicRecord, SourceProperty, StoppedPartition,
};
pub use remote::{RemoteEntry, RemoteEpoch, RemoteLogRecord, RemoveRemoteLogsRecord};
pub use token::{DelegationTokenRecord, RemoveDelegationTokenRecord};
pub use topic::{
    NO_LEADER_CHANGE, PartitionChangeRecord, PartitionRecord, RemovalRecord, RemoveTopicRecord, TopicRecord,
};

/// Bytes before the body of a record: type (u16), version (i16), length of the body (u32), big-endian.
const FRAME_HEADER_BYTES: usize = 8;

/// Why metadata records could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The input ends inside a record.
    #[error("truncated metadata record")]
    Truncated,
    /// A type this build does not know.
    #[error(
        "metadata record type {0} is not known: start this node with a release that supports the cluster's format level"
    )]
    UnknownType(u16),
    /// The body is malformed for its type and version.
    #[error("metadata record of type {kind} version {version}: {source}")]
    Body {
        /// Its type.
        kind: u16,
        /// Its version.
        version: i16,
        /// The cause.
        source: DecodeError,
    },
}

macro_rules! metadata_records {
    ($($(#[$doc:meta])* $id:literal v $version:literal level $level:literal => $variant:ident($body:ty)),+ $(,)?) => {
        /// One change of metadata.
        #[derive(Debug, Clone, PartialEq)]
        pub enum MetadataRecord {
            $($(#[$doc])* $variant($body)),+
        }

        impl MetadataRecord {
            /// Returns the record's type id.
            pub fn kind(&self) -> u16 {
                match self { $(MetadataRecord::$variant(_) => $id),+ }
            }

            /// The format level that a cluster must have reached before this record is written.
            pub fn format_level(&self) -> i16 {
                match self {
                    MetadataRecord::Config(record) if record.is_annotation() => Gate::Annotations.level(),
                    MetadataRecord::Acl(acl) | MetadataRecord::MirrorAcl(MirrorAclRecord { acl, .. })
                        if acl.resource_type == ResourceType::Role.id() => Gate::Roles.level(),
                    $(MetadataRecord::$variant(_) => $level),+
                }
            }

            /// Appends the framed record to `out`.
            ///
            /// # Errors
            /// Fails if a value exceeds a codec limit, such as a string over 32 KiB.
            pub fn encode(&self, out: &mut BytesMut) -> Result<(), EncodeError> {
                match self { $(MetadataRecord::$variant(body) => put(out, $id, $version, body)),+ }
            }

            fn decode_body(kind: u16, version: i16, body: Bytes) -> Result<MetadataRecord, RecordError> {
                match kind {
                    $($id => <$body>::from_bytes(body, version)
                        .map(MetadataRecord::$variant)
                        .map_err(|source| RecordError::Body { kind, version, source }),)+
                    _ => Err(RecordError::UnknownType(kind)),
                }
            }
        }

        $(impl From<$body> for MetadataRecord {
            fn from(body: $body) -> Self {
                MetadataRecord::$variant(body)
            }
        })+
    };
}

// Type, version, format level. A new type takes a level that no published release supports yet.
metadata_records! {
    /// Sets the cluster id.
    1 v 0 level 1 => Cluster(ClusterRecord),
    /// Finalizes a feature level.
    2 v 0 level 1 => FeatureLevel(FeatureLevelRecord),
    /// Registers or re-registers a broker.
    3 v 0 level 1 => RegisterBroker(RegisterBrokerRecord),
    /// Fences or unfences a broker, or updates its registration.
    4 v 0 level 1 => BrokerChange(BrokerChangeRecord),
    /// Unregisters a broker.
    5 v 0 level 1 => UnregisterBroker(UnregisterBrokerRecord),
    /// Creates a topic, without partitions.
    6 v 0 level 1 => Topic(TopicRecord),
    /// Adds a partition to a topic.
    7 v 0 level 1 => Partition(PartitionRecord),
    /// Changes a partition.
    8 v 0 level 1 => PartitionChange(PartitionChangeRecord),
    /// Deletes a topic with its partitions and its configuration.
    9 v 0 level 1 => RemoveTopic(RemoveTopicRecord),
    /// Sets or removes one configuration value.
    10 v 0 level 1 => Config(ConfigRecord),
    /// Allocates producer ids.
    11 v 0 level 1 => ProducerIds(ProducerIdsRecord),
    /// Sets the next broker epoch. Used only in snapshots.
    12 v 0 level 1 => BrokerEpoch(BrokerEpochRecord),
    /// Creates or deletes an ACL.
    13 v 0 level 1 => Acl(AclRecord),
    /// Raises the format level. It is the step that leaves level 1, and stops any node that supports only that.
    14 v 0 level 1 => FormatLevel(FormatLevelRecord),
    /// One entry of the removal history; in snapshots only.
    15 v 0 level 2 => Removal(RemovalRecord),
    /// Creates a delegation token or changes its expiry time.
    16 v 0 level 2 => DelegationToken(DelegationTokenRecord),
    /// Deletes a delegation token.
    17 v 0 level 2 => RemoveDelegationToken(RemoveDelegationTokenRecord),
    /// Creates, replaces or deletes a mirror.
    18 v 0 level 2 => Mirror(MirrorRecord),
    /// Sets the state of a mirrored topic.
    19 v 0 level 2 => MirrorTopic(MirrorTopicRecord),
    /// Creates or deletes a mirrored ACL.
    20 v 0 level 2 => MirrorAcl(MirrorAclRecord),
    /// Divides producer ids between this cluster and the sources of its mirrors.
    21 v 0 level 2 => MirrorProducerIds(MirrorProducerIdsRecord),
    /// Hides a deleted topic, or undeletes it.
    22 v 0 level 2 => TopicDeletion(TopicDeletionRecord),
    /// Notes a possible loss in a recoverable topic.
    23 v 0 level 2 => IncompletePartition(IncompletePartitionRecord),
    /// Sets the manifest of a tiered partition.
    26 v 0 level 2 => RemoteLog(RemoteLogRecord),
    /// Drops the manifests of a removed topic.
    27 v 0 level 2 => RemoveRemoteLogs(RemoveRemoteLogsRecord),
}

impl MetadataRecord {
    /// Decodes one framed record from the front of `bytes`.
    ///
    /// # Errors
    /// Fails if the record is malformed or unknown to this build.
    pub fn decode(bytes: &mut Bytes) -> Result<MetadataRecord, RecordError> {
        if bytes.len() < FRAME_HEADER_BYTES {
            return Err(RecordError::Truncated);
        }
        let kind = bytes.get_u16();
        let version = bytes.get_i16();
        let length = bytes.get_u32();
        let length = usize::try_from(length).map_err(|_| RecordError::Truncated)?;
        if length > bytes.len() {
            return Err(RecordError::Truncated);
        }
        MetadataRecord::decode_body(kind, version, bytes.split_to(length))
    }

    /// Decodes all records. Memory use is proportional to the input, since each record has at least a frame header.
    ///
    /// # Errors
    /// Fails if any record is malformed or unknown to this build.
    pub fn decode_all(mut bytes: Bytes) -> Result<Vec<MetadataRecord>, RecordError> {
        let mut records = Vec::new();
        while !bytes.is_empty() {
            records.push(MetadataRecord::decode(&mut bytes)?);
        }
        Ok(records)
    }
}

fn put<M: Versioned>(out: &mut BytesMut, kind: u16, version: i16, body: &M) -> Result<(), EncodeError> {
    let body = body.to_bytes(version)?;
    let length = u32::try_from(body.len()).map_err(|_| EncodeError::TooLong(body.len()))?;
    out.reserve(FRAME_HEADER_BYTES + body.len());
    out.put_u16(kind);
    out.put_i16(version);
    out.put_u32(length);
    out.put_slice(&body);
    Ok(())
}

#[cfg(test)]
mod tests;
