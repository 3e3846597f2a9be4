//! Failures of administrative operations, classified for exit codes and HTTP statuses.

use std::fmt::{self, Display};

use goatq_objects::ObjectError;
use goatq_protocol::{ApiKey, ErrorCode};
use serde::{Serialize, Serializer};

pub type Result<T, E = AdminError> = std::result::Result<T, E>;

const CLUSTER_DENIAL: &str = "permission denied; this user needs an ACL on the cluster";
const GROUP_DENIAL: &str = "permission denied; this user needs an ACL on the group";
const TOPIC_DENIAL: &str = "permission denied; this user needs an ACL on the topic";
const DOUBT: &str = "The change may have been made; check before you repeat it";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorKind {
    /// The broker sent no response.
    Unreachable,
    Unauthenticated,
    Denied,
    NotFound,
    AlreadyExists,
    Invalid,
    /// The resource's state forbids the operation, as with a group that has members.
    Conflict,
    Failed,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, thiserror::Error)]
pub struct AdminError {
    pub kind: ErrorKind,
    /// The error code, if a broker returned one.
    #[serde(serialize_with = "code_name")]
    pub code: Option<ErrorCode>,
    pub message: String,
    /// The broker closed the connection instead of responding.
    #[serde(skip)]
    pub is_connection_closed: bool,
}

fn code_name<S: Serializer>(code: &Option<ErrorCode>, serializer: S) -> Result<S::Ok, S::Error> {
    code.map(ErrorCode::name).serialize(serializer)
}

impl AdminError {
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, code: None, message: message.into(), is_connection_closed: false }
    }

    /// Prefixes the message with the resource that it concerns.
    pub fn about(self, resource: impl Display) -> Self {
        Self { message: format!("{resource}: {}", self.message), ..self }
    }

    /// Adds the operation to a denial on the cluster, unless the broker has named one.
    pub(crate) fn needing(self, operation: &str) -> Self {
        self.naming(CLUSTER_DENIAL, operation)
    }

    fn needing_on_topic(self, operation: &str) -> Self {
        self.naming(TOPIC_DENIAL, operation)
    }

    pub(crate) fn needing_on_group(self, operation: &str) -> Self {
        self.naming(GROUP_DENIAL, operation)
    }

    fn naming(mut self, denial: &str, operation: &str) -> Self {
        if self.message.ends_with(denial) {
            self.message = format!("{} that allows {operation}", self.message);
        }
        self
    }

    /// Adds the operation that follows a denied look at a topic, so that the user does not ask for Describe alone.
    pub fn also_needing(mut self, operation: &str) -> Self {
        if self.code == Some(ErrorCode::TopicAuthorizationFailed) && self.message.ends_with("that allows Describe") {
            self.message = format!("{} and {operation}", self.message);
        }
        self
    }

    /// Like [`Self::needing`], with the operation that Kafka requires for an API.
    pub(crate) fn in_api(self, api: ApiKey) -> Self {
        match api {
            ApiKey::DescribeAcls
            | ApiKey::DescribeLogDirs
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::ListPartitionReassignments => self.needing("Describe"),
            ApiKey::AddRaftVoter
            | ApiKey::AlterPartitionReassignments
            | ApiKey::AlterReplicaLogDirs
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::ElectLeaders
            | ApiKey::RemoveRaftVoter
            | ApiKey::UnregisterBroker
            | ApiKey::UpdateFeatures => self.needing("Alter"),
            ApiKey::DescribeClientQuotas | ApiKey::DescribeConfigs => {
                self.needing("DescribeConfigs").needing_on_group("DescribeConfigs")
            }
            ApiKey::AlterClientQuotas | ApiKey::IncrementalAlterConfigs => {
                self.needing("AlterConfigs").needing_on_topic("AlterConfigs").needing_on_group("AlterConfigs")
            }
            ApiKey::CreateTopics => self.needing_on_topic("Create"),
            ApiKey::CreatePartitions => self.needing_on_topic("Alter"),
            ApiKey::DeleteTopics => self.needing_on_topic("Delete"),
            _ => self,
        }
    }

    /// Whether a request that was sent may have had its effect, despite this error.
    pub(crate) fn leaves_doubt(&self) -> bool {
        matches!(self.kind, ErrorKind::Unreachable | ErrorKind::Failed)
            && self.code != Some(ErrorCode::LeaderNotAvailable)
    }

    /// Adds that the change may have been made.
    pub(crate) fn in_doubt(self) -> Self {
        Self { message: format!("{}. {DOUBT}", self.message), ..self }
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        match self.kind {
            ErrorKind::Unreachable => true,
            ErrorKind::Failed => self.code.is_some_and(ErrorCode::is_retriable),
            _ => false,
        }
    }
}

impl Display for AdminError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.code {
            Some(code) => write!(f, "{} ({code})", self.message),
            None => f.write_str(&self.message),
        }
    }
}

impl From<ErrorCode> for AdminError {
    fn from(code: ErrorCode) -> Self {
        use ErrorCode as Code;
        use ErrorKind::{AlreadyExists, Conflict, Denied, Failed, Invalid, NotFound};
        let (kind, message) = match code {
            Code::TopicAuthorizationFailed => (Denied, TOPIC_DENIAL),
            Code::GroupAuthorizationFailed => (Denied, GROUP_DENIAL),
            Code::ClusterAuthorizationFailed => (Denied, CLUSTER_DENIAL),
            Code::TransactionalIdAuthorizationFailed => (Denied, "permission denied on the transactional id"),
            Code::UnknownTopicOrPartition
            | Code::GroupIdNotFound
            | Code::ResourceNotFound
            | Code::VoterNotFound
            | Code::BrokerIdNotRegistered => (NotFound, "not found"),
            Code::LogDirNotFound => (NotFound, "the directory is not in the broker's log.dirs"),
            Code::TopicAlreadyExists | Code::DuplicateVoter => (AlreadyExists, "already exists"),
            Code::NonEmptyGroup | Code::UnknownMemberId | Code::GroupSubscribedToTopic => {
                (Conflict, "the group has active members; stop them first")
            }
            Code::SecurityDisabled => (Conflict, "the cluster has no authorizer; set authorizer.class.name"),
            Code::InvalidTopicException => (Invalid, "the name is invalid or belongs to an internal topic"),
            Code::MessageTooLarge | Code::RecordListTooLarge => {
                (Invalid, "a record exceeds the topic's max.message.bytes or segment.bytes")
            }
            Code::InvalidConfig
            | Code::InvalidRequest
            | Code::InvalidRecord
            | Code::InvalidGroupId
            | Code::InvalidPartitions
            | Code::InvalidReplicationFactor
            | Code::InvalidReplicaAssignment
            | Code::UnacceptableCredential => (Invalid, "the request is invalid"),
            Code::PolicyViolation => (Invalid, "a policy, such as the topic's cleanup.policy, forbids this"),
            Code::LeaderNotAvailable | Code::NotLeaderOrFollower => (Failed, "no leader is available"),
            Code::NotController => (Failed, "no active controller responds; most of the quorum may be down"),
            Code::NotEnoughReplicas => (Failed, "fewer replicas are in sync than min.insync.replicas"),
            Code::KafkaStorageError => {
                (Failed, "the broker's disk is full or has failed, or its object store is unavailable")
            }
            _ => (Failed, "the request failed"),
        };
        Self { code: Some(code), ..Self::new(kind, message) }
    }
}

impl From<ObjectError> for AdminError {
    fn from(error: ObjectError) -> Self {
        Self::new(ErrorKind::Failed, error.to_string())
    }
}

/// Converts a response's error code into an error, with the broker's message if that adds to the code.
pub fn check(code: i16, message: Option<&str>) -> Result<()> {
    let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
    if code.is_none() {
        return Ok(());
    }
    let mut error = AdminError::from(code);
    let lacks_memory = message.is_some_and(|message| message.contains("memory.limits"));
    let has_remedy = matches!(error.kind, ErrorKind::Denied | ErrorKind::Conflict)
        || code == ErrorCode::NotController
        || (code == ErrorCode::MessageTooLarge && !lacks_memory);
    if let Some(message) = message.filter(|message| !has_remedy && !message.is_empty() && *message != code.name()) {
        message.trim_end_matches('.').clone_into(&mut error.message);
    }
    // Kafka's denials name no right. goatQ's do where the request alone does not show it.
    if let Some(message) = message.filter(|message| error.kind == ErrorKind::Denied && message.contains(" needs ")) {
        error.message = format!("permission denied. {}", message.trim_end_matches('.'));
    }
    Err(error)
}

/// Returns the first error of a change of several items, with the number of those that it has changed.
pub(crate) fn check_all(results: impl IntoIterator<Item = Result<()>>, verb: &str, noun: &str) -> Result<()> {
    let results = Vec::from_iter(results);
    let done = results.iter().flatten().count();
    let all = crate::count(results.len(), noun);
    let first: Result<()> = results.into_iter().collect();
    first.map_err(
        |error| if done == 0 { error } else { error.about(format_args!("{verb} {done} of {all}, but not all")) },
    )
}

/// Returns a function that names the operation in a denial on a topic. Kafka's responses have only the error code.
pub(crate) fn on_topic(operation: &'static str) -> impl Fn(AdminError) -> AdminError {
    move |error| error.needing_on_topic(operation)
}

/// Checks a result for a partition that is in the metadata. A broker that does not know the partition is only behind.
pub fn check_partition(topic: &str, partition: i32, code: i16, message: Option<&str>) -> Result<()> {
    check(code, message).map_err(|mut error| {
        if error.code == Some(ErrorCode::UnknownTopicOrPartition) {
            error.kind = ErrorKind::Failed;
        }
        error.about(format_args!("partition {topic}-{partition}"))
    })
}

/// Like [`check_partition`], for a fetch at `offset`.
pub fn check_fetched(topic: &str, partition: i32, offset: i64, code: i16) -> Result<()> {
    check_partition(topic, partition, code, None).map_err(|mut error| {
        if matches!(error.code, Some(ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage)) {
            error.message = format!(
                "partition {topic}-{partition}: its leader cannot read offset {offset}; `goatq cluster doctor` shows the \
                 cause and the remedy"
            );
        }
        error.needing_on_topic("Read")
    })
}

pub(crate) fn no_leader(topic: &str, partition: i32) -> AdminError {
    AdminError::from(ErrorCode::LeaderNotAvailable).about(format_args!("partition {topic}-{partition}"))
}
