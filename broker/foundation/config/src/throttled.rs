//! The replicas of a topic that are subject to replication throttling (KIP-73).

use std::collections::BTreeSet;

use super::check::list_items;

/// The value of `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum ThrottledReplicas {
    /// No replicas.
    #[default]
    None,
    /// All replicas (`*`).
    All,
    /// The listed (partition, broker) pairs.
    These(BTreeSet<(i32, i32)>),
}

impl ThrottledReplicas {
    /// Parses an already validated value, skipping entries that are not number pairs.
    pub(crate) fn parse(text: &str) -> Self {
        if text.trim() == "*" {
            return Self::All;
        }
        let pair = |item: &str| {
            let (partition, broker) = item.split_once(':')?;
            Some((partition.trim().parse().ok()?, broker.trim().parse().ok()?))
        };
        let replicas: BTreeSet<(i32, i32)> = list_items(text).filter_map(pair).collect();
        if replicas.is_empty() { Self::None } else { Self::These(replicas) }
    }

    /// Returns whether the partition's replica on `broker` is throttled.
    pub fn has(&self, partition: i32, broker: i32) -> bool {
        match self {
            Self::None => false,
            Self::All => true,
            Self::These(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_partition_broker_pairs() {
        let some = ThrottledReplicas::parse("0:101, 1:102");
        assert!(some.has(0, 101) && some.has(1, 102) && !some.has(0, 102));
        assert!(ThrottledReplicas::parse("*").has(7, 7));
        assert_eq!(ThrottledReplicas::parse(""), ThrottledReplicas::None);
    }
}
