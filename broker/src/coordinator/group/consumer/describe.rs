//! ConsumerGroupDescribe.

use super::{ConsumerGroup, ConsumerRules};
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::request::{DescribedConsumer, DescribedConsumers};
use crate::coordinator::group::shard::GroupShard;

impl GroupShard {
    pub(in crate::coordinator::group) fn describe_consumers(&self, id: &str) -> Result<DescribedConsumers, GroupError> {
        self.consumers.get(id).map(|group| group.describe(&self.rules.consumers)).ok_or(GroupError::GroupNotFound)
    }
}

impl ConsumerGroup {
    fn describe(&self, rules: &ConsumerRules) -> DescribedConsumers {
        let members = self.members.iter().map(|(id, subscriber)| DescribedConsumer {
            id: id.clone(),
            subscriber: subscriber.clone(),
            current: self.current_assignment(id),
            target: self.target(id),
        });
        DescribedConsumers {
            state: self.state(),
            epoch: self.epoch,
            assignment_epoch: self.assignment_epoch,
            assignor: self.assignor(rules).name(),
            members: members.collect(),
        }
    }
}
