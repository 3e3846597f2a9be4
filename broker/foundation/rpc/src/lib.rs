//! goatQ's own requests, for operations that Kafka has no API for.
//!
//! Each one is a version of Envelope (key 58), from 10000 on. ApiVersions does not list them, and Kafka's brokers do not
//! serve them. Each has a module here, a handler in the API table and a row in `docs/reference/private-requests.md`.

pub mod access;
pub mod access_keys;
pub mod audit_events;
pub mod backup;
pub mod clients;
pub mod describe_activity;
pub mod describe_queues;
pub mod describe_tiering;
pub mod fetch_ahead;
pub mod forward;
pub mod guardrails;
pub mod inventory;
pub mod list_share_partitions;
pub mod mirror;
pub mod queue_backlog;
pub mod queue_messages;
pub mod queue_state;
pub mod read_replica;
pub mod reset_group;
pub mod restore;
pub mod schema_leader;
pub mod schema_registry;
pub mod scrub;
pub mod tiered_store;
pub mod undelete;
pub mod write_dead_letters;

macro_rules! private_apis {
    ($($name:ident => $module:ident;)*) => {
        /// A private request.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum PrivateApi {
            $($name,)*
        }

        impl PrivateApi {
            const ALL: &[(i16, Self)] = &[$(($module::VERSION, Self::$name),)*];
        }
    };
}

private_apis! {
    Mirror => mirror;
    Forward => forward;
    DescribeActivity => describe_activity;
    Undelete => undelete;
    DescribeQueues => describe_queues;
    QueueState => queue_state;
    WriteDeadLetters => write_dead_letters;
    DescribeTiering => describe_tiering;
    Backup => backup;
    FetchAhead => fetch_ahead;
    ListSharePartitions => list_share_partitions;
    TieredStore => tiered_store;
    QueueBacklog => queue_backlog;
    SchemaRegistry => schema_registry;
    SchemaLeader => schema_leader;
    AccessKeys => access_keys;
    QueueMessages => queue_messages;
    ReadReplica => read_replica;
    Scrub => scrub;
    Access => access;
    Guardrails => guardrails;
    Clients => clients;
    AuditEvents => audit_events;
    ResetGroup => reset_group;
}

impl PrivateApi {
    /// Returns the request that this version of Envelope carries.
    pub fn from_version(version: i16) -> Option<Self> {
        Self::ALL.iter().find(|(known, _)| *known == version).map(|(_, api)| *api)
    }

    /// Returns whether brokers send it to each other. Forward counts against the quotas of the user that it names.
    pub fn is_inter_broker(self) -> bool {
        use PrivateApi::{
            AuditEvents, FetchAhead, Forward, ListSharePartitions, Mirror, QueueState, ReadReplica, SchemaLeader,
            Scrub, WriteDeadLetters,
        };
        matches!(
            self,
            AuditEvents
                | FetchAhead
                | Forward
                | ListSharePartitions
                | Mirror
                | QueueState
                | ReadReplica
                | SchemaLeader
                | Scrub
                | WriteDeadLetters
        )
    }

    /// Returns whether it reads or writes the partitions that the broker believes it leads.
    pub fn acts_on_partitions(self) -> bool {
        matches!(
            self,
            Self::AuditEvents
                | Self::Backup
                | Self::FetchAhead
                | Self::QueueBacklog
                | Self::QueueMessages
                | Self::QueueState
                | Self::ResetGroup
                | Self::SchemaLeader
                | Self::WriteDeadLetters
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_unique_and_documented() {
        assert!(PrivateApi::ALL.is_sorted_by(|a, b| a.0 < b.0));
        let page = include_str!("../../../../docs/reference/private-requests.md");
        let rows = page.lines().filter(|line| line.starts_with("| 10"));
        let documented: Vec<_> = rows.map(|row| row.split('|').skip(1).take(2).collect::<String>()).collect();
        let defined: Vec<_> = PrivateApi::ALL.iter().map(|(version, api)| format!(" {version}  {api:?} ")).collect();
        assert_eq!(documented, defined);
    }
}
