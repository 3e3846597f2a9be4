//! The format level: which metadata records and files the nodes of a cluster may write.
//!
//! Level 1 has the formats of release 0.1. This build reads the data of every level, but serves only from
//! [`MIN_FORMAT_LEVEL`] on; a cluster below that raises itself.
//!
//! Each record type names its level in the table of [`crate::record`]. [`crate::replay::replay`] rejects a record above
//! the cluster's level, and the leader replays every record before it proposes it, so such a record never reaches the
//! log. Snapshots leave such records out.
//!
//! Level 1 is never written down.

/// The name of the format level in Kafka's feature APIs.
pub const FORMAT_FEATURE: &str = "goatq.format.version";
/// The level of a cluster that has never raised it, and the only level of a node that reports none.
pub const BASE_FORMAT_LEVEL: i16 = 1;
/// The lowest level at which this build serves: the newest one of the previous release.
pub const MIN_FORMAT_LEVEL: i16 = 5;
/// The newest level that this build supports.
pub const LATEST_FORMAT_LEVEL: i16 = 6;

macro_rules! gates {
    ($($(#[$doc:meta])* $name:ident = $level:literal,)*) => {
        /// Something that nodes may do only from a format level on.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Gate {
            $($(#[$doc])* $name,)*
        }

        impl Gate {
            /// Returns the lowest level that allows it.
            pub const fn level(self) -> i16 {
                match self {
                    $(Self::$name => $level,)*
                }
            }
        }
    };
}

// A node checks only the gates above `MIN_FORMAT_LEVEL`. The others serve the migration, and the commands and mirrors
// that talk to an older cluster.
gates! {
    /// Mirrors and restores.
    Mirrors = 2,
    /// Queue settings and their durable state.
    Queues = 2,
    /// Recoverable topics.
    Undelete = 2,
    /// Streams groups.
    StreamsGroups = 2,
    /// Every broker serves the private requests that report on queues, tiers and backups.
    PrivateRequests = 2,
    /// [Annotations](crate::image::AnnotationsImage) in the metadata, and all that is stored in them.
    Annotations = 3,
    /// A queue's locks are durable, and retention spares its backlog.
    KeptJobs = 3,
    /// A promotion records its origins, and a mirror can be reversed.
    MirrorReversal = 4,
    /// Encrypted secrets in the metadata.
    EncryptedSecrets = 4,
    /// The journal may be on another disk.
    ExternalJournal = 4,
    /// The settings on which leaders and the controller must agree are stored in the metadata.
    ClusterSettings = 5,
    /// `durability=fsync-majority`, and the marks on replicas that elections need for it.
    MajoritySyncs = 5,
    /// An unset minimum ISR and durability follow each partition's replicas, and all nodes share the retention.
    DerivedDefaults = 6,
    /// Rules for the topics that users create and change.
    Guardrails = 6,
    /// A dead-letter topic without a retention of its own keeps its records.
    KeptDeadLetters = 6,
    /// Roles have members, and ACLs match the groups of a bearer token.
    Roles = 6,
    /// A coordinator resets the offsets of a group that has members.
    GroupReset = 6,
    /// A queue can be paused.
    QueuePause = 6,
    /// A consumer that names its rack reads from a replica there, unless the broker says otherwise.
    RackReads = 6,
    /// The nodes store their audit events in an internal topic.
    AuditTrail = 6,
}

/// The cluster is at a format level that this build does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster is at format level {0}, but this goatQ release supports levels {BASE_FORMAT_LEVEL} to \
     {LATEST_FORMAT_LEVEL}. Start this node with a release that supports level {0}; the level cannot be lowered"
)]
pub struct UnsupportedFormat(i16);

/// Checks that this build reads the data of `level`.
///
/// # Errors
/// It does not.
pub fn check_supported(level: i16) -> Result<(), UnsupportedFormat> {
    if (BASE_FORMAT_LEVEL..=LATEST_FORMAT_LEVEL).contains(&level) { Ok(()) } else { Err(UnsupportedFormat(level)) }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use crate::image::{ConfigKind, MetadataImage, RemovalHistory, records};
    use crate::record::{
        ConfigRecord, FormatLevelRecord, MetadataRecord, RemovalRecord, RemoveTopicRecord, TopicRecord, annotation,
    };
    use crate::replay::{ReplayError, replay};

    const TOPIC_ID: Uuid = Uuid::from_u128(500);
    /// The last record type that release 0.1 decodes.
    const LAST_BASE_TYPE: u16 = 13;

    fn replayed(records: impl IntoIterator<Item = MetadataRecord>) -> Result<MetadataImage, ReplayError> {
        let mut image = MetadataImage::default();
        records.into_iter().try_for_each(|record| replay(&mut image, &record))?;
        Ok(image)
    }

    fn after_deletions() -> MetadataImage {
        let resource_type = ConfigKind::ScramUser.id();
        let credential = |value| ConfigRecord { resource_type, resource_name: "ada".into(), key: "k".into(), value };
        let log = [
            TopicRecord { name: "t".into(), topic_id: TOPIC_ID }.into(),
            RemoveTopicRecord { topic_id: TOPIC_ID }.into(),
            credential(Some("v".into())).into(),
            credential(None).into(),
        ];
        replayed(log).unwrap()
    }

    fn has_deletion(image: &MetadataImage) -> bool {
        image.topics.removals().removed_since(&RemovalHistory::default(), TOPIC_ID, 0, 1)
    }

    #[test]
    fn a_record_is_rejected_until_its_level_is_reached() {
        let removal = MetadataRecord::from(RemovalRecord { topic_id: TOPIC_ID, ..RemovalRecord::default() });
        let rejected = ReplayError::AboveFormatLevel { kind: removal.kind(), required: 2, current: 1 };
        assert_eq!(replayed([removal.clone()]), Err(rejected));
        assert!(has_deletion(&replayed([FormatLevelRecord { level: 2 }.into(), removal]).unwrap()));
    }

    #[test]
    fn a_level_1_snapshot_has_only_level_1_records_and_keeps_deleted_users() {
        let image = after_deletions();
        assert!(records(&image).all(|record| record.kind() <= LAST_BASE_TYPE));
        let loaded = replayed(records(&image)).unwrap();
        assert_eq!((has_deletion(&image), has_deletion(&loaded)), (true, false));
        assert!(loaded.configs.was_user_deleted("ada") && !loaded.configs.was_user_deleted("bob"));
        assert!(loaded.configs.is_empty());
    }

    #[test]
    fn a_snapshot_keeps_that_a_user_had_a_pair() {
        let user = crate::image::ConfigResource { kind: ConfigKind::ScramUser, name: "ada".to_owned() };
        let mut image = after_deletions();
        assert!(!replayed(records(&image)).unwrap().configs.had_pair(&user));
        image.configs.set(&user, "k", Some("salt=Z29hdFFwYWly"));
        image.configs.set(&user, "k", None);
        let loaded = replayed(records(&image)).unwrap();
        assert!(loaded.configs.had_pair(&user) && loaded.configs.is_empty());
    }

    #[test]
    fn a_level_2_snapshot_keeps_the_removal_history() {
        let mut image = after_deletions();
        replay(&mut image, &FormatLevelRecord { level: 2 }.into()).unwrap();
        let loaded = replayed(records(&image)).unwrap();
        assert!(has_deletion(&loaded) && loaded.same_content(&image));
    }

    #[test]
    fn annotations_need_level_3_and_survive_a_snapshot() {
        let at_level = |level| {
            let changes = [("a", Some("1")), ("b", Some("2")), ("a", None)];
            let changes = changes.map(|(key, value)| annotation("subject", key, value));
            replayed([FormatLevelRecord { level }.into()].into_iter().chain(changes))
        };
        assert!(matches!(at_level(2), Err(ReplayError::AboveFormatLevel { required: 3, .. })));
        let loaded = replayed(records(&at_level(3).unwrap())).unwrap();
        assert_eq!(loaded.annotations().iter().collect::<Vec<_>>(), [("subject", "b", "2")]);
        assert!(loaded.configs.is_empty());
    }

    #[test]
    fn a_newer_level_stops_the_replay_and_names_the_remedy() {
        let error = replayed([FormatLevelRecord { level: 99 }.into()]).unwrap_err().to_string();
        assert!(error.contains("a release that supports level 99"), "{error}");
    }
}
