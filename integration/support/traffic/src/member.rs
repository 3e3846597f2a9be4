//! A group member that joins, heartbeats, commits consecutive offsets, leaves or vanishes, and rejoins. Each new
//! incarnation picks the classic or KIP-848 protocol at random, so the group migrates too. The members of a second
//! group use the streams protocol.
//!
//! Each commit is one higher than the previous committed offset. An acknowledged commit must therefore exceed every
//! commit acknowledged before it was sent: if two members hold the same partition, the one from the older generation
//! must be fenced.

mod classic;
mod consumer;
mod streams;

use std::collections::BTreeMap;
use std::rc::Rc;

use bytestring::ByteString;
use goatq_protocol::{ErrorCode, Uuid};
use rand::RngExt;

use super::client::Client;
use super::group::{Committer, commit, committed, coordinator};
use super::{LOAD, PARTITIONS, Shared, Task, random_sleep};
pub use classic::join_request;

/// The group of the classic and the KIP-848 members.
pub const GROUP: &str = "members";
/// Retries for the final offsets to become visible.
const FINAL_RETRIES: u32 = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Classic,
    Consumer,
    Streams,
}

/// Runs a member of [`GROUP`].
pub async fn run(shared: Rc<Shared>, task: Task) {
    run_member(shared, task, GROUP).await;
}

pub(super) async fn run_streams(shared: Rc<Shared>, task: Task) {
    run_member(shared, task, streams::GROUP).await;
}

async fn run_member(shared: Rc<Shared>, task: Task, group: &'static str) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    let mut member = Member::new(task.number, group);
    loop {
        let last = shared.draining();
        if member.enter(&shared, &mut client).await {
            let still_member = member.work(&shared, &mut client, last).await;
            if still_member && last {
                break;
            }
        }
        random_sleep(&mut client.rng, 100).await;
    }
    member.leave(&mut client).await;
    for partition in 0..PARTITIONS {
        check(&shared, &mut client, group, partition).await;
    }
}

struct Member {
    number: u32,
    /// How often it has joined as a new member.
    incarnations: u32,
    group: &'static str,
    protocol: Protocol,
    /// The partitions of its standby tasks.
    standbys: Vec<i32>,
    /// Empty before it joins.
    id: ByteString,
    /// The coordinator.
    node: i32,
    /// The generation or member epoch.
    generation: i32,
    /// The committed offsets of its assigned partitions.
    positions: BTreeMap<i32, i64>,
    /// The topic id, once the coordinator has sent an assignment.
    topic: Uuid,
}

impl Member {
    fn new(number: u32, group: &'static str) -> Self {
        let (id, positions) = (ByteString::new(), BTreeMap::new());
        Self {
            number,
            incarnations: 0,
            group,
            protocol: Protocol::Classic,
            standbys: Vec::new(),
            id,
            node: 0,
            generation: -1,
            positions,
            topic: Uuid::ZERO,
        }
    }

    /// Joins the group and fetches the committed offsets of its assignment. Returns whether that succeeded.
    async fn enter(&mut self, shared: &Shared, client: &mut Client) -> bool {
        self.positions.clear();
        self.node = coordinator(client, self.group).await;
        if self.id.is_empty() {
            self.incarnations += 1;
            self.protocol = match self.group {
                streams::GROUP => Protocol::Streams,
                _ if client.rng.random_bool(0.5) => Protocol::Consumer,
                _ => Protocol::Classic,
            };
        }
        let assigned = match self.protocol {
            Protocol::Classic => self.join_and_sync(shared, client).await,
            Protocol::Consumer => self.first_heartbeat(client).await,
            Protocol::Streams => self.join_streams(shared, client).await,
        };
        let Some(assigned) = assigned else { return false };
        if !self.fetch_positions(client, assigned).await {
            return false;
        }
        let message = format_args!(
            "{} owns {:?} in generation {} at node {}",
            self.id, self.positions, self.generation, self.node
        );
        shared.history.borrow_mut().trace.note(shared.now(), message);
        true
    }

    /// Revokes the partitions that are no longer assigned and takes the new ones. Returns whether that succeeded.
    async fn adopt(&mut self, client: &mut Client, assigned: Vec<i32>) -> bool {
        self.positions.retain(|partition, _| assigned.contains(partition));
        let new = assigned.into_iter().filter(|partition| !self.positions.contains_key(partition)).collect();
        self.fetch_positions(client, new).await
    }

    /// Fetches the committed offsets of newly assigned partitions. Returns whether that succeeded.
    async fn fetch_positions(&mut self, client: &mut Client, partitions: Vec<i32>) -> bool {
        for partition in partitions {
            let Some(offset) = committed(client, self.node, self.group, (LOAD, partition)).await else { return false };
            self.positions.insert(partition, offset.max(0));
        }
        true
    }

    /// Commits and heartbeats until it must rejoin, or commits just once if `last` is set. Returns whether it is still
    /// a member.
    async fn work(&mut self, shared: &Shared, client: &mut Client, last: bool) -> bool {
        loop {
            random_sleep(&mut client.rng, 250).await;
            let partitions: Vec<_> = self.positions.keys().copied().collect();
            if !partitions.is_empty() {
                let partition = partitions[client.rng.random_range(0..partitions.len())];
                if !self.commit_next(shared, client, partition).await {
                    return false;
                }
            }
            if last {
                return true;
            }
            if shared.draining() || !self.heartbeat(shared, client).await {
                return false;
            }
            match client.rng.random_range(0..40) {
                0 => {
                    self.leave(client).await;
                    return false;
                }
                1 => {
                    self.id = ByteString::new();
                    return false;
                }
                _ => {}
            }
        }
    }

    async fn commit_next(&mut self, shared: &Shared, client: &mut Client, partition: i32) -> bool {
        let committer = Committer { group: self.group, member: self.id.clone(), generation: self.generation };
        let offset = self.positions.get(&partition).map_or(0, |position| position + 1);
        let acked = |shared: &Shared| {
            shared.history.borrow().member_commits.get(&(self.group, partition)).copied().unwrap_or(-1)
        };
        let before = acked(shared);
        let code = commit(client, self.node, &committer, (LOAD, partition, offset)).await;
        let mut history = shared.history.borrow_mut();
        let message = format_args!("{} commits {partition}:{offset} in {}: {code:?}", self.id, self.generation);
        history.trace.note(shared.now(), message);
        match code {
            Some(ErrorCode::None) => {
                if offset <= before {
                    let message =
                        format!("stale member was not fenced: commit {partition}:{offset} was accepted after {before}");
                    history.violation(shared.now(), message);
                }
                let highest = history.member_commits.entry((self.group, partition)).or_insert(-1);
                *highest = (*highest).max(offset);
                self.positions.insert(partition, offset);
                true
            }
            Some(ErrorCode::RebalanceInProgress | ErrorCode::StaleMemberEpoch) => false,
            // The commit may still arrive later, so this member id must not be used again.
            None | Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::RequestTimedOut) => {
                self.id = ByteString::new();
                false
            }
            Some(_) => false,
        }
    }

    async fn heartbeat(&mut self, shared: &Shared, client: &mut Client) -> bool {
        match self.protocol {
            Protocol::Classic => self.classic_heartbeat(client).await,
            Protocol::Consumer => self.next_heartbeat(client).await,
            Protocol::Streams => self.streams_heartbeat(shared, client).await,
        }
    }

    /// Leaves the group. If the request is lost, the session soon expires.
    async fn leave(&mut self, client: &mut Client) {
        match self.protocol {
            Protocol::Classic => self.leave_group(client).await,
            Protocol::Consumer => self.last_heartbeat(client).await,
            Protocol::Streams => self.leave_streams(client).await,
        }
        self.id = ByteString::new();
    }
}

/// Checks that the final committed offset is at least the last acknowledged one.
async fn check(shared: &Shared, client: &mut Client, group: &'static str, partition: i32) {
    let mut retries = FINAL_RETRIES;
    let acked = shared.history.borrow().member_commits.get(&(group, partition)).copied().unwrap_or(-1);
    loop {
        let node = coordinator(client, group).await;
        match committed(client, node, group, (LOAD, partition)).await {
            Some(found) if found >= acked => return,
            Some(found) if retries == 0 => {
                let message = format!(
                    "committed offset lost: {partition}:{acked} was acknowledged, but node {node} returned {found}"
                );
                return shared.history.borrow_mut().violation(shared.now(), message);
            }
            Some(_) => retries -= 1,
            None => {}
        }
        random_sleep(&mut client.rng, 200).await;
    }
}
