//! Membership in a consumer group (KIP-848) or a share group (KIP-932).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::message::consumer_group_heartbeat::{HeldPartitions, MemberAssignment};
use goatq_protocol::message::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, OffsetCommitRequest, ShareGroupHeartbeatRequest,
};
use goatq_protocol::{ErrorCode, Uuid};
use tokio::time::{Instant, timeout};

use crate::client::PROBE_TIMEOUT;
use crate::error::{check_partition, on_topic};
use crate::groups::GroupType;
use crate::reset::{OffsetChange, commit_request};
use crate::{Admin, AdminError, ErrorKind, Result, check, single};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// How long the coordinator waits for this member to give up a partition.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
/// A member without partitions asks again after this long, and doubles the delay up to the coordinator's interval.
const FIRST_DELAY: Duration = Duration::from_millis(25);

/// Partitions by topic id.
pub type Assignment = BTreeMap<Uuid, BTreeSet<i32>>;

pub struct Membership {
    pub(crate) group: ByteString,
    pub(crate) member_id: ByteString,
    group_type: GroupType,
    epoch: i32,
    /// The subscription, which the next heartbeat sends.
    pub topics: BTreeSet<String>,
    pub assignment: Assignment,
    pub next_heartbeat: Instant,
    delay: Duration,
    /// Whether the member has lost its partitions since the caller last asked.
    was_fenced: bool,
}

struct Heartbeat {
    epoch: i32,
    interval_ms: i32,
    assignment: Option<MemberAssignment>,
}

fn is_fenced(error: &AdminError) -> bool {
    matches!(error.code, Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::StaleMemberEpoch))
}

impl Membership {
    /// `group_type` is `Consumer` or `Share`. The first heartbeat joins.
    pub fn new(group: &str, group_type: GroupType, topics: BTreeSet<String>) -> Result<Self> {
        let mut id = [0; 16];
        aws_lc_rs::rand::fill(&mut id).map_err(|_| AdminError::new(ErrorKind::Failed, "cannot get random bytes"))?;
        Ok(Self {
            group: group.into(),
            member_id: format!("{:032x}", u128::from_be_bytes(id)).into(),
            group_type,
            epoch: JOIN_EPOCH,
            topics,
            assignment: Assignment::new(),
            next_heartbeat: Instant::now(),
            delay: FIRST_DELAY,
            was_fenced: false,
        })
    }

    /// Sends a heartbeat, which confirms the current assignment, and takes the new one.
    pub async fn heartbeat(&mut self, admin: &Admin) -> Result<()> {
        let response = match admin.retrying(|| self.send(admin, self.epoch)).await {
            Err(error) if self.epoch != JOIN_EPOCH && (is_fenced(&error) || error.kind == ErrorKind::NotFound) => {
                (self.epoch, self.was_fenced) = (JOIN_EPOCH, true);
                self.assignment.clear();
                admin.retrying(|| self.send(admin, JOIN_EPOCH)).await
            }
            response => response,
        };
        let Heartbeat { epoch, interval_ms, assignment } =
            response.map_err(|error| error.about(format_args!("group {}", self.group)))?;
        self.epoch = epoch;
        let interval = Duration::from_millis(interval_ms.try_into().unwrap_or(0)).max(FIRST_DELAY);
        self.delay = if self.assignment.is_empty() { interval.min(self.delay * 2) } else { interval };
        if let Some(assigned) = assignment {
            let topics = assigned.topic_partitions.into_iter().filter(|topic| !topic.partitions.is_empty());
            let assignment = topics.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect();
            if std::mem::replace(&mut self.assignment, assignment) != self.assignment {
                // Other members wait for the confirmation.
                self.delay = FIRST_DELAY;
            }
        }
        self.next_heartbeat = Instant::now() + self.delay;
        Ok(())
    }

    /// Returns whether the member has lost its partitions since the last call of [`Self::take_fenced`].
    pub fn was_fenced(&self) -> bool {
        self.was_fenced
    }

    /// Returns whether this member of a consumer group has its whole share. Heartbeats do not tell that it still waits
    /// for partitions of other members.
    pub async fn is_settled(&self, admin: &Admin) -> Result<bool> {
        let request = ConsumerGroupDescribeRequest { group_ids: vec![self.group.clone()], ..Default::default() };
        let describe = || async {
            let group = single(admin.send(admin.coordinator(&self.group).await?, &request, 0).await?.groups)?;
            check(group.error_code, group.error_message.as_deref()).map_err(on_topic("Describe")).map(|()| group)
        };
        let group =
            admin.retrying(describe).await.map_err(|error| error.about(format_args!("group {}", self.group)))?;
        let Some(own) = group.members.into_iter().find(|member| member.member_id == self.member_id) else {
            return Ok(false);
        };
        let topics = own.target_assignment.topic_partitions.into_iter().filter(|topic| !topic.partitions.is_empty());
        let target: Assignment = topics.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect();
        Ok(group.assignment_epoch == group.group_epoch && target == self.assignment)
    }

    /// Returns, once, that other members may have read the partitions since the last commit.
    pub fn take_fenced(&mut self) -> bool {
        std::mem::take(&mut self.was_fenced)
    }

    /// Leaves the group. After a failure, the coordinator removes the member when its session ends.
    pub async fn leave(&self, admin: &Admin) {
        if self.epoch != JOIN_EPOCH {
            let _ = timeout(PROBE_TIMEOUT, self.send(admin, LEAVE_EPOCH)).await;
        }
    }

    async fn send(&self, admin: &Admin, member_epoch: i32) -> Result<Heartbeat> {
        let coordinator = admin.coordinator(&self.group).await?;
        let group_id = self.group.clone();
        let member_id = self.member_id.clone();
        let subscribed_topic_names = Some(self.topics.iter().map(|topic| topic.as_str().into()).collect());
        if self.group_type == GroupType::Share {
            let request =
                ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, rack_id: None, subscribed_topic_names };
            let response = admin.send(coordinator, &request, 1).await?;
            check(response.error_code, response.error_message.as_deref()).map_err(on_topic("Describe"))?;
            let epoch = response.member_epoch;
            let interval_ms = response.heartbeat_interval_ms;
            return Ok(Heartbeat { epoch, interval_ms, assignment: response.assignment });
        }
        let held = self.assignment.iter().map(|(topic_id, partitions)| HeldPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id,
            member_id,
            member_epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names,
            topic_partitions: Some(held.collect()),
            ..Default::default()
        };
        let response = admin.send(coordinator, &request, 1).await?;
        check(response.error_code, response.error_message.as_deref()).map_err(on_topic("Describe"))?;
        let epoch = response.member_epoch;
        let interval_ms = response.heartbeat_interval_ms;
        Ok(Heartbeat { epoch, interval_ms, assignment: response.assignment })
    }

    /// Returns the group's committed offsets, by topic and partition.
    pub async fn committed(&self, admin: &Admin) -> Result<BTreeMap<(String, i32), i64>> {
        let fetch = || async {
            let coordinator = admin.coordinator(&self.group).await?;
            let mut groups = admin.committed(coordinator, self.group_type, vec![self.group.clone()]).await?;
            groups.remove(&*self.group).unwrap_or(Ok(Vec::new()))
        };
        let offsets = admin.retrying(fetch).await?.into_iter();
        Ok(offsets.filter_map(|offset| Some(((offset.topic, offset.partition), offset.committed?))).collect())
    }

    /// Commits offsets of one topic. Returns false if the member no longer has the partitions, and must rejoin.
    pub async fn commit(&mut self, admin: &Admin, topic: &str, offsets: &BTreeMap<i32, i64>) -> Result<bool> {
        let change =
            |(&partition, &to)| OffsetChange { topic: topic.to_owned(), partition, from: None, to, metadata: None };
        let request = OffsetCommitRequest {
            member_id: self.member_id.clone(),
            generation_id_or_member_epoch: self.epoch,
            ..commit_request(&self.group, &Vec::from_iter(offsets.iter().map(change)))
        };
        let commit = || async {
            let response = admin.send(admin.coordinator(&self.group).await?, &request, 9).await?;
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            results
                .try_for_each(|result| check_partition(topic, result.partition_index, result.error_code, None))
                .map_err(on_topic("Read"))
        };
        match admin.retrying(commit).await {
            Err(error) if is_fenced(&error) => {
                (self.was_fenced, self.next_heartbeat) = (true, Instant::now());
                Ok(false)
            }
            result => result.map(|()| true),
        }
    }
}
