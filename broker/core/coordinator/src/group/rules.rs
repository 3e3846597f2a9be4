//! The limits and defaults of groups, from the broker configuration.

use std::time::Duration;

/// Group limits, from the broker configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupRules {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`.
    pub max_members: usize,
    /// How long a new member's first JoinGroup may wait, during which it cannot heartbeat. Five minutes in Kafka.
    pub new_member_timeout: Duration,
    /// `offset.metadata.max.bytes`.
    pub max_offset_metadata: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub expiry_interval: Duration,
    /// Consumer group limits.
    pub consumers: ConsumerRules,
    /// `group.share.max.size`.
    pub max_share_members: usize,
    /// `group.share.session.timeout.ms`: applies to a member until its first heartbeat after the group is loaded.
    pub share_session_timeout: Duration,
    /// `group.streams.session.timeout.ms`, which applies likewise.
    pub streams_session_timeout: Duration,
}

/// Consumer group limits, from the broker configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerRules {
    /// `group.consumer.session.timeout.ms`: applies to a member until its first heartbeat after the group is loaded.
    pub session_timeout: Duration,
    /// `group.consumer.max.size`.
    pub max_members: usize,
    /// `group.consumer.assignors`, never empty. The first is the default.
    pub assignors: Vec<Assignor>,
    /// Whether `group.consumer.migration.policy` allows upgrading non-empty classic groups.
    pub upgrades: bool,
    /// Whether the policy allows downgrading to a classic group.
    pub downgrades: bool,
}

/// A server-side assignor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    /// Balances partition counts across members, keeping existing assignments where possible.
    Uniform,
    /// Gives each member a contiguous range of every topic, so equal partition numbers are co-located.
    Range,
}

impl Assignor {
    /// Looks up an assignor by the name used in `group.consumer.assignors` and in requests.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "uniform" => Some(Self::Uniform),
            "range" => Some(Self::Range),
            _ => None,
        }
    }

    /// Returns the assignor's name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }
}
