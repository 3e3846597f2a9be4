//! A group with topics and a restricted user, and the requests that apply to every type of group.

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::message::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
    ShareGroupDescribeRequest,
};

use crate::{ADMIN, Client, Operation, Permission, Sequence, Topic};

pub(super) struct Fixture<'a> {
    pub(super) seq: &'a Sequence<'a>,
    pub(super) group: ByteString,
    /// The first has one partition, the second three.
    pub(super) topics: [Topic; 2],
    /// A topic that does not exist.
    pub(super) missing: Topic,
    /// Lacks one permission on the group or the topics.
    pub(super) user: Client,
}

/// How a request identifies its member.
#[derive(Clone)]
pub(super) struct Identity {
    pub(super) id: ByteString,
    pub(super) instance: Option<ByteString>,
    /// The generation or member epoch.
    pub(super) epoch: i32,
}

impl Identity {
    /// An admin client, or a consumer with a manual assignment.
    pub(super) fn outsider() -> Self {
        Self { id: ByteString::new(), instance: None, epoch: -1 }
    }

    /// Returns a copy in which each field may be wrong.
    pub(super) fn perturbed(&self, seq: &Sequence) -> Self {
        Self {
            id: seq.mostly(self.id.clone(), &["".into(), "stranger".into()]),
            instance: seq.mostly(self.instance.clone(), &[None, Some("unknown-instance".into())]),
            epoch: seq.mostly(self.epoch, &[-1, 0, self.epoch - 1, self.epoch + 1, i32::MAX]),
        }
    }
}

impl<'a> Fixture<'a> {
    pub(super) fn new(seq: &'a Sequence<'a>) -> Result<Self> {
        let group = seq.name("group");
        let topics = [seq.create_topic("one", 1, &[])?, seq.create_topic("three", 3, &[])?];
        let user = seq.user_missing_one(&[
            Permission::group(&group, Operation::Read),
            Permission::group(&group, Operation::Describe),
            Permission::group(&group, Operation::Delete),
            Permission::topic(&topics[0].name, Operation::Read),
            Permission::topic(&topics[1].name, Operation::Read),
        ])?;
        let missing = Topic { name: seq.name("missing"), id: seq.uuid(), partitions: 1 };
        Ok(Self { seq, group, topics, missing, user })
    }

    pub(super) fn client(&self) -> Client {
        if self.seq.chance(30) { self.user } else { ADMIN }
    }

    /// Mostly the group's id. Not for requests that would create the group they name.
    pub(super) fn group_id(&self) -> ByteString {
        self.seq.mostly(self.group.clone(), &["".into(), self.seq.name("absent")])
    }

    /// Draws distinct topics, possibly none, and sometimes one that does not exist.
    pub(super) fn some_topics(&self) -> Vec<&Topic> {
        let existing = self.topics.iter().filter(|_| self.seq.chance(70));
        existing.chain(self.seq.chance(15).then_some(&self.missing)).collect()
    }

    pub(super) fn some_topic_names(&self) -> Vec<ByteString> {
        self.some_topics().iter().map(|topic| topic.name.clone()).collect()
    }

    /// Draws distinct partitions, at least one, and sometimes one that does not exist.
    pub(super) fn some_partitions(&self, topic: &Topic) -> Vec<i32> {
        let unknown = self.seq.mostly(None, &[Some(topic.partitions), Some(-1), Some(i32::MAX)]);
        (self.seq.range(0..topic.partitions)..topic.partitions).chain(unknown).collect()
    }

    /// Sends an offset, describe or list request. None of them changes the membership.
    pub(super) fn probe(&self, member: &Identity) -> Result<()> {
        let (seq, client) = (self.seq, self.client());
        let group_ids: Vec<_> =
            [self.group_id()].into_iter().chain(seq.chance(20).then(|| seq.name("other"))).collect();
        let include_authorized_operations = seq.chance(50);
        match seq.range(0..10) {
            0..3 => self.commit_offsets(&member.perturbed(seq)),
            3..5 => self.fetch_offsets(&member.perturbed(seq)),
            5 => self.delete_offsets(),
            6 => seq.check(client, &DescribeGroupsRequest { groups: group_ids, include_authorized_operations }),
            7 => seq.check(client, &ConsumerGroupDescribeRequest { group_ids, include_authorized_operations }),
            8 => seq.check(client, &ShareGroupDescribeRequest { group_ids, include_authorized_operations }),
            _ => {
                let states = ["Stable", "empty", " Stable ", "PreparingRebalance", "Reconciling", "Assigning", "", "x"];
                let states_filter = seq.several(0..3, || seq.pick(&states).into());
                let types_filter = seq.several(0..3, || seq.pick(&["classic", "Consumer", "SHARE", "", "x"]).into());
                seq.check(client, &ListGroupsRequest { states_filter, types_filter })
            }
        }
    }

    pub(super) fn delete_groups(&self) -> Result<()> {
        self.seq.check(self.client(), &DeleteGroupsRequest { groups_names: self.seq.several(0..3, || self.group_id()) })
    }

    /// Deletes the group, so that listings stay short in long runs.
    pub(super) fn finish(&self) -> Result<()> {
        self.seq.check(ADMIN, &DeleteGroupsRequest { groups_names: vec![self.group.clone()] })?;
        self.fetch_offsets(&Identity::outsider())
    }
}
