//! The kinds of state that a cluster has, and whether a backup, a mirror or an undelete carries each.
//!
//! Every match on [`StateKind`] is exhaustive, so a new kind needs an answer here and in `goatq cluster compare`. The
//! tests of each procedure then fail until it carries what it claims to.

use goatq_metadata::decide::guardrails::Bounds;
use goatq_metadata::image::{ConfigKind, ConfigResource};

/// A kind of cluster state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateKind {
    /// Names, partition counts and topic configs.
    Topics,
    Records,
    Schemas,
    Offsets,
    /// The settings of registered queues, with their SQS attributes, and the unfinished records of all share groups.
    Queues,
    Users,
    AccessKeys,
    Tokens,
    /// With the memberships of roles.
    Acls,
    Quotas,
    GroupConfigs,
    Guardrails,
    /// Dynamic cluster-wide configs and client metrics subscriptions.
    ClusterConfigs,
    BrokerConfigs,
    Owners,
    StoreClaim,
}

/// Whether a procedure carries a kind of state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Carried {
    Yes,
    /// Only if `--copy` names the kind.
    OnRequest,
    /// With the users, if both clusters have the key that encrypts it.
    Encrypted,
    /// With what the operator must know or do.
    No(&'static str),
}

impl StateKind {
    pub const ALL: [Self; 16] = [
        Self::Topics,
        Self::Records,
        Self::Schemas,
        Self::Offsets,
        Self::Queues,
        Self::Users,
        Self::AccessKeys,
        Self::Tokens,
        Self::Acls,
        Self::Quotas,
        Self::GroupConfigs,
        Self::Guardrails,
        Self::ClusterConfigs,
        Self::BrokerConfigs,
        Self::Owners,
        Self::StoreClaim,
    ];

    /// Returns the name in flags, output and a mirror's stored settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics",
            Self::Records => "records",
            Self::Schemas => "schemas",
            Self::Offsets => "offsets",
            Self::Queues => "queues",
            Self::Users => "users",
            Self::AccessKeys => "access-keys",
            Self::Tokens => "delegation-tokens",
            Self::Acls => "acls",
            Self::Quotas => "quotas",
            Self::GroupConfigs => "group-configs",
            Self::Guardrails => "guardrails",
            Self::ClusterConfigs => "cluster-configs",
            Self::BrokerConfigs => "broker-configs",
            Self::Owners => "owners",
            Self::StoreClaim => "store-claim",
        }
    }

    pub fn of(resource: &ConfigResource) -> Self {
        match resource.kind {
            ConfigKind::Broker if *resource != ConfigResource::all_brokers() => Self::BrokerConfigs,
            kind => kind.into(),
        }
    }

    pub fn in_backup(self) -> Carried {
        match self {
            Self::Topics
            | Self::Records
            | Self::Schemas
            | Self::Offsets
            | Self::Queues
            | Self::Users
            | Self::Acls
            | Self::Quotas
            | Self::GroupConfigs
            | Self::Guardrails
            | Self::ClusterConfigs => Carried::Yes,
            Self::AccessKeys => Carried::Encrypted,
            Self::Tokens => Carried::No("their owners must create new ones"),
            Self::BrokerConfigs => Carried::No("bring the config files, JAAS files and keystores"),
            Self::Owners => Carried::No("you become the owner of the queues' dead letters"),
            Self::StoreClaim => Carried::No("the cluster uploads its own tiered objects"),
        }
    }

    pub fn in_mirror(self) -> Carried {
        match self {
            Self::Topics | Self::Records | Self::Schemas | Self::Offsets | Self::Queues | Self::Acls => Carried::Yes,
            Self::Users | Self::Quotas | Self::GroupConfigs | Self::Guardrails => Carried::OnRequest,
            Self::ClusterConfigs => Carried::No("set them with `goatq cluster config set`"),
            Self::Owners => Carried::No("after the promotion, run `goatq queue alter NAME --dead-letter-topic TOPIC`"),
            Self::AccessKeys | Self::Tokens | Self::BrokerConfigs | Self::StoreClaim => self.in_backup(),
        }
    }

    /// An undelete brings back all that a deletion removed. Under a new name, it leaves what refers to the old one.
    pub fn in_rename(self) -> Carried {
        match self {
            Self::Topics | Self::Records | Self::Offsets | Self::Owners => Carried::Yes,
            Self::Schemas => Carried::No("their subjects keep the old name"),
            Self::Queues => Carried::No("their settings keep the old name"),
            Self::Acls => Carried::No("only DENY rules are copied, so grant access with `goatq acl create`"),
            // These name no topic.
            Self::Users
            | Self::AccessKeys
            | Self::Tokens
            | Self::Quotas
            | Self::GroupConfigs
            | Self::Guardrails
            | Self::ClusterConfigs
            | Self::BrokerConfigs
            | Self::StoreClaim => Carried::Yes,
        }
    }

    /// Returns a line for each kind that a procedure never carries.
    pub fn left_behind(procedure: impl Fn(Self) -> Carried) -> Vec<String> {
        let line = |kind: Self| match procedure(kind) {
            Carried::No(advice) => Some(format!("{}, if any; {advice}", kind.name())),
            Carried::Encrypted => Some(format!(
                "{}, unless secrets.encryption.keys encrypts them with a key that both clusters have",
                kind.name()
            )),
            Carried::Yes | Carried::OnRequest => None,
        };
        Self::ALL.into_iter().filter_map(line).collect()
    }
}

/// Names a guardrail in a list of changes or differences.
pub fn guardrail_name(prefix: &str) -> String {
    format!("guardrail {prefix}*")
}

/// Lists the bounds that are set.
pub fn guardrail_bounds(bounds: &Bounds) -> String {
    let all = serde_json::to_value(bounds).unwrap_or_default();
    let set = all.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null() && **value != false);
    set.map(|(key, value)| format!("{key}={}", value.to_string().trim_matches('"'))).collect::<Vec<_>>().join(" ")
}

impl From<ConfigKind> for StateKind {
    fn from(kind: ConfigKind) -> Self {
        match kind {
            ConfigKind::Topic => Self::Topics,
            ConfigKind::Broker | ConfigKind::ClientMetrics => Self::ClusterConfigs,
            ConfigKind::Group => Self::GroupConfigs,
            ConfigKind::ClientQuota => Self::Quotas,
            ConfigKind::ScramUser => Self::Users,
        }
    }
}
