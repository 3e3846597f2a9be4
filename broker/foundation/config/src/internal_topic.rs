//! The topics that store the broker's own state.

/// A topic that stores the broker's own state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalTopic {
    /// `__consumer_offsets`.
    ConsumerOffsets,
    /// `__transaction_state`.
    TransactionState,
    /// `__share_group_state`.
    ShareGroupState,
    /// `__goatq_audit`.
    Audit,
}

impl InternalTopic {
    /// Returns the topic name.
    pub fn name(self) -> &'static str {
        match self {
            Self::ConsumerOffsets => "__consumer_offsets",
            Self::TransactionState => "__transaction_state",
            Self::ShareGroupState => "__share_group_state",
            Self::Audit => goatq_metadata::topic_name::AUDIT_TOPIC,
        }
    }

    /// Looks up an internal topic by name.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::ConsumerOffsets, Self::TransactionState, Self::ShareGroupState, Self::Audit]
            .into_iter()
            .find(|topic| topic.name() == name)
    }
}

/// Returns whether the brokers of goatQ, Kafka or Amazon MSK write a topic for themselves. No mirror copies it.
pub fn is_brokers_own(name: &str) -> bool {
    InternalTopic::from_name(name).is_some()
        || ["__remote_log_metadata", "__amazon_msk_canary", "__amazon_msk_canary_state"].contains(&name)
}
