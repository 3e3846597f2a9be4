//! The `rebalance` command: members join a new group at once and follow the protocol, without fetching.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use anyhow::{Context, Result};
use bytestring::ByteString;
use futures_util::future::try_join_all;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::join_group::JoinGroupRequestProtocol;
use goatq_protocol::message::sync_group::SyncGroupRequestAssignment;
use goatq_protocol::message::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest,
};

use crate::args::RebalanceArgs;
use crate::clock::{Clock, wall_ms};
use crate::cluster;
use crate::group::{GROUP_TIMEOUT, coordinator, member_id};
use crate::process::raise_file_limit;
use crate::wire::{Connection, check};

/// The session and rebalance timeout. Classic members do not leave, so they expire after it.
const TIMEOUT_MS: i32 = 300_000;

/// A member's epoch or generation, and its partitions.
type Assignment = (i32, Vec<i32>);

struct Group<'a> {
    args: &'a RebalanceArgs,
    id: ByteString,
    partitions: i32,
    assignments: RefCell<Vec<Assignment>>,
    clock: Clock,
    stable_at: Cell<Option<Duration>>,
}

/// Runs the command.
pub(crate) async fn run(args: &RebalanceArgs) -> Result<()> {
    raise_file_limit();
    let partitions = cluster::partitions(&args.bootstrap, std::slice::from_ref(&args.topic)).await?.len().try_into()?;
    let id = format!("goatq-perf-{}", wall_ms()).into();
    let address = coordinator(&args.bootstrap, &id).await?;
    let mut connections = Vec::new();
    for _ in 0..args.members {
        connections.push(Connection::open(&address).await?);
    }
    let assignments = RefCell::new(vec![(0, Vec::new()); connections.len()]);
    let group = &Group { args, id, partitions, assignments, clock: Clock::start(), stable_at: Cell::new(None) };
    let members = connections.into_iter().enumerate().map(|(index, connection)| async move {
        if args.classic {
            group.run_classic_member(index, connection).await
        } else {
            group.run_consumer_member(index, connection).await
        }
    });
    tokio::time::timeout(GROUP_TIMEOUT, try_join_all(members)).await.context("waiting for a stable group")??;
    println!("{}", serde_json::json!({ "elapsed_s": group.stable_at.get().map(|time| time.as_secs_f64()) }));
    Ok(())
}

/// Returns whether all members have the same epoch and every partition has exactly one owner.
fn is_stable(assignments: &[Assignment], partitions: i32) -> bool {
    if assignments.iter().any(|(epoch, _)| *epoch == 0 || *epoch != assignments[0].0) {
        return false;
    }
    let mut owned: Vec<i32> = assignments.iter().flat_map(|(_, owned)| owned).copied().collect();
    owned.sort_unstable();
    owned.into_iter().eq(0..partitions)
}

/// Returns whether the members' partition counts differ by at most one. A coordinator that batches assignments can
/// give new members the current epoch before it has considered them.
fn is_balanced(assignments: &[Assignment], partitions: i32) -> bool {
    let partitions = partitions as usize;
    let members = assignments.len();
    assignments.iter().all(|(_, owned)| (partitions / members..=partitions.div_ceil(members)).contains(&owned.len()))
}

impl Group<'_> {
    fn is_rebalancing(&self) -> bool {
        self.stable_at.get().is_none()
    }

    fn record(&self, index: usize, assignment: Assignment) {
        let mut all = self.assignments.borrow_mut();
        all[index] = assignment;
        if self.is_rebalancing() && is_balanced(&all, self.partitions) && is_stable(&all, self.partitions) {
            self.stable_at.set(Some(self.clock.now()));
        }
    }

    async fn run_consumer_member(&self, index: usize, mut connection: Connection) -> Result<()> {
        let unchanged = ConsumerGroupHeartbeatRequest {
            group_id: self.id.clone(),
            member_id: member_id(index),
            ..Default::default()
        };
        let mut request = ConsumerGroupHeartbeatRequest {
            rebalance_timeout_ms: TIMEOUT_MS,
            subscribed_topic_names: Some(vec![self.args.topic.as_str().into()]),
            topic_partitions: Some(Vec::new()),
            ..unchanged.clone()
        };
        let mut owned = Vec::new();
        while self.is_rebalancing() {
            let response = connection.call(&request).await?;
            check(response.error_code).context("ConsumerGroupHeartbeat")?;
            request = ConsumerGroupHeartbeatRequest { member_epoch: response.member_epoch, ..unchanged.clone() };
            if let Some(assignment) = response.assignment.filter(|new| new.topic_partitions != owned) {
                owned = assignment.topic_partitions;
                request.topic_partitions = Some(owned.clone());
            }
            let partitions = owned.iter().flat_map(|topic| &topic.partitions).copied().collect();
            self.record(index, (response.member_epoch, partitions));
            // A member acknowledges a new assignment at once.
            if request.topic_partitions.is_none() {
                tokio::time::sleep(self.args.heartbeat).await;
            }
        }
        let leave = ConsumerGroupHeartbeatRequest { member_epoch: -1, ..unchanged };
        check(connection.call(&leave).await?.error_code).context("leaving the group")
    }

    async fn run_classic_member(&self, index: usize, mut connection: Connection) -> Result<()> {
        let mut join = JoinGroupRequest {
            group_id: self.id.clone(),
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocol_type: "goatq-perf".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "roundrobin".into(),
                metadata: self.args.topic.clone().into(),
            }],
            ..Default::default()
        };
        while self.is_rebalancing() {
            let joined = connection.call(&join).await?;
            join.member_id = joined.member_id.clone();
            if joined.error_code == ErrorCode::MemberIdRequired.code() {
                continue;
            }
            check(joined.error_code).context("JoinGroup")?;
            let synced = connection.call(&self.sync_request(&joined)).await?;
            let mut code = synced.error_code;
            if code == 0 {
                let partitions = synced.assignment.as_chunks().0.iter().copied().map(i32::from_be_bytes);
                self.record(index, (joined.generation_id, partitions.collect()));
            }
            let heartbeat = HeartbeatRequest {
                group_id: self.id.clone(),
                generation_id: joined.generation_id,
                member_id: joined.member_id,
                group_instance_id: None,
            };
            while code == 0 && self.is_rebalancing() {
                tokio::time::sleep(self.args.heartbeat).await;
                code = connection.call(&heartbeat).await?.error_code;
            }
            if code != ErrorCode::RebalanceInProgress.code() {
                check(code).context("SyncGroup or Heartbeat")?;
            }
        }
        Ok(())
    }

    /// Assigns the partitions round-robin. Only the group leader's JoinGroup response lists members.
    fn sync_request(&self, joined: &JoinGroupResponse) -> SyncGroupRequest {
        let assignments = joined.members.iter().zip(0..).map(|(member, first)| SyncGroupRequestAssignment {
            member_id: member.member_id.clone(),
            assignment: (first..self.partitions).step_by(joined.members.len()).flat_map(i32::to_be_bytes).collect(),
        });
        SyncGroupRequest {
            group_id: self.id.clone(),
            generation_id: joined.generation_id,
            member_id: joined.member_id.clone(),
            group_instance_id: None,
            protocol_type: joined.protocol_type.clone(),
            protocol_name: joined.protocol_name.clone(),
            assignments: assignments.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebalance_ends_with_one_epoch_and_one_owner_per_partition() {
        let done = [(2, vec![2, 0]), (2, vec![1])];
        assert!(is_stable(&done, 3) && is_balanced(&done, 3));
        assert!(!is_stable(&done, 4));
        assert!(!is_stable(&[(1, vec![0]), (2, vec![1])], 2));
        assert!(!is_stable(&[(2, vec![0]), (2, vec![0])], 2));
        assert!(!is_balanced(&[(2, vec![0, 1]), (2, vec![])], 2));
    }
}
