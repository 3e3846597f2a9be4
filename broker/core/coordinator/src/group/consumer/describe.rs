//! ConsumerGroupDescribe.

use super::ConsumerGroup;
use crate::group::request::{DescribedConsumer, DescribedConsumers};
use crate::group::rules::ConsumerRules;

impl ConsumerGroup {
    pub(in crate::group) fn describe(&self, rules: &ConsumerRules) -> DescribedConsumers {
        let members = self.members.iter().map(|(id, subscriber)| DescribedConsumer {
            id: id.clone(),
            subscriber: subscriber.clone(),
            current: self.current_assignment(id),
            target: self.target(id),
        });
        DescribedConsumers {
            state: self.state(),
            epoch: self.epoch,
            // An empty group has nothing to assign (KAFKA-20442).
            assignment_epoch: if self.members.is_empty() { self.epoch } else { self.assignment_epoch },
            assignor: self.assignor(rules).name(),
            members: members.collect(),
        }
    }
}
