//! Tests behavior of openraft that goatQ relies on, and that some of its versions lacked.

use std::time::Duration;

use goatq_controller::{
    Controller,
    raft::{
        Entry, LogId, Membership, StoredMembership, Vote, log_id,
        network::{QuorumRequest, QuorumResponse},
        snapshot::{self, SnapshotContent, SnapshotData},
    },
};
use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, VoteRequest},
};
use tokio::time::{sleep, timeout};

use crate::raft::{losses::others, quorum::Quorum};

const MOMENT: Duration = Duration::from_millis(500);
const ELECTIONS: Duration = Duration::from_secs(20);

fn term_of(node: &Controller) -> u64 {
    node.status().term.try_into().unwrap()
}

fn heartbeat(vote: Vote, leader_commit: Option<LogId>) -> QuorumRequest {
    QuorumRequest::Append(AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit })
}

/// Whether the node votes for the target of a leadership transfer, whose log is long enough.
async fn grants_transfer(node: &Controller, vote: Vote) -> bool {
    let last_log_id = Some(log_id(vote.leader_id.term, 0));
    let request = QuorumRequest::Vote { request: VoteRequest::new(vote, last_log_id), is_transfer: true };
    matches!(node.handle(request).await.unwrap(), QuorumResponse::Vote(response) if response.vote_granted)
}

/// An isolated follower, whose leader the test plays.
struct Follower {
    quorum: Quorum,
    id: u64,
    node: Controller,
    leader: u64,
    term: u64,
    /// The last index at the start. It is applied.
    last: u64,
}

impl Follower {
    async fn start() -> Self {
        let quorum = Quorum::start().await;
        quorum.set(1).await;
        sleep(ELECTIONS).await;
        let leader = quorum.leader().await;
        let id = others(leader)[0];
        quorum.network.isolated.lock().insert(id);
        let node = quorum.node(id);
        Self { term: term_of(&node), last: node.status().last_index.try_into().unwrap(), quorum, id, node, leader }
    }

    fn vote(&self) -> Vote {
        Vote::new_committed(self.term, self.leader)
    }

    /// The id of the `number`th new entry.
    fn entry(&self, number: u64) -> LogId {
        log_id(self.term, self.last + number)
    }

    /// How many new entries the node applies.
    async fn applied(&self) -> u64 {
        sleep(MOMENT).await;
        u64::try_from(self.node.image().applied_index).unwrap() - self.last
    }

    fn append(&self, count: u64, leader_commit: Option<LogId>) -> QuorumRequest {
        let blank = |number| Entry { log_id: self.entry(number), payload: EntryPayload::Blank };
        QuorumRequest::Append(AppendEntriesRequest {
            vote: self.vote(),
            prev_log_id: Some(self.entry(0)),
            entries: (1..=count).map(blank).collect(),
            leader_commit,
        })
    }

    async fn snapshot(&self, last: LogId) -> QuorumRequest {
        let voters = self.node.status().voters.into_iter().map(|(id, node)| (u64::try_from(id).unwrap(), node));
        let voters = Membership::from(voters.collect::<std::collections::BTreeMap<_, _>>());
        let mut image = (*self.node.image()).clone();
        image.applied_index = last.index.try_into().unwrap();
        let membership = StoredMembership::new(Some(log_id(0, 0)), voters);
        let content = SnapshotContent { last: Some(last), membership, image };
        let data = SnapshotData::Memory(snapshot::encode(&content).await.unwrap());
        QuorumRequest::Snapshot { vote: self.vote(), meta: content.meta(), data }
    }
}

/// The target campaigns in the next term, and a term has one leader.
#[tokio::test(start_paused = true)]
async fn a_delayed_transfer_does_not_depose_a_newer_leader() {
    let quorum = Quorum::start().await;
    let old = quorum.leader().await;
    let term = term_of(&quorum.node(old));
    quorum.node(old).resign(ELECTIONS).await;
    let new = quorum.leader().await;
    assert_eq!(term_of(&quorum.node(new)), term + 1);
    for target in others(new) {
        for voter in others(target) {
            assert!(!grants_transfer(&quorum.node(voter), Vote::new(term + 1, target)).await);
        }
    }
}

/// The successor's request can arrive before the leader's notice, and a failed leader sends none.
#[tokio::test(start_paused = true)]
async fn only_a_transfer_ends_the_lease_early() {
    let follower = Follower::start().await;
    let vote = Vote::new(follower.term + 1, others(follower.leader)[1]);
    let request = VoteRequest::new(vote, Some(follower.entry(0)));
    let response = follower.node.handle(QuorumRequest::Vote { request, is_transfer: false }).await.unwrap();
    assert!(matches!(response, QuorumResponse::Vote(response) if !response.vote_granted));
    assert!(grants_transfer(&follower.node, vote).await);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_transfer_fails_campaigns_again() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    let leader = quorum.leader().await;
    for node in others(leader) {
        quorum.network.blocked.lock().extend(others(node).map(|target| (node, target)));
    }
    sleep(MOMENT).await;
    quorum.node(leader).resign(MOMENT).await;
    timeout(ELECTIONS, quorum.set(2)).await.expect("the quorum has no active controller");
}

#[tokio::test(start_paused = true)]
async fn a_commit_from_a_later_term_than_its_sender_applies_nothing() {
    let follower = Follower::start().await;
    follower.node.handle(follower.append(1, None)).await.unwrap();
    let replacement = log_id(follower.term + 1, follower.last + 1);
    follower.node.handle(heartbeat(follower.vote(), Some(replacement))).await.ok();
    assert_eq!(follower.applied().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_from_a_later_term_than_its_sender_does_not_stop_raft() {
    let follower = Follower::start().await;
    let snapshot = follower.snapshot(log_id(follower.term + 1, follower.last + 1)).await;
    follower.node.handle(snapshot).await.unwrap_err();
    follower.node.handle(heartbeat(follower.vote(), None)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn entries_after_a_delayed_snapshot_are_applied() {
    let follower = Follower::start().await;
    follower.node.handle(follower.append(3, None)).await.unwrap();
    follower.node.handle(follower.snapshot(follower.entry(1)).await).await.unwrap();
    follower.node.handle(heartbeat(follower.vote(), Some(follower.entry(3)))).await.unwrap();
    assert_eq!(follower.applied().await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_confirmed_only_when_its_entries_are_durable() {
    let follower = Follower::start().await;
    let disk = &follower.quorum.disks[&follower.id];
    let last = follower.entry(1);
    disk.stall("");
    timeout(MOMENT, follower.node.handle(follower.append(1, Some(last)))).await.unwrap_err();
    timeout(MOMENT, follower.node.handle(follower.snapshot(last).await)).await.unwrap_err();
    disk.resume();
    follower.node.handle(follower.snapshot(last).await).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn raft_continues_after_saving_a_vote_took_hours() {
    let mut follower = Follower::start().await;
    for node in others(follower.id) {
        follower.quorum.stop(node).await;
    }
    let disk = follower.quorum.disks[&follower.id].clone();
    let vote = Vote::new_committed(follower.term + 1, follower.leader);
    disk.stall("");
    timeout(Duration::from_secs(4 * 3_600), follower.node.handle(heartbeat(vote, None))).await.unwrap_err();
    disk.resume();
    timeout(MOMENT, follower.node.handle(heartbeat(vote, None))).await.expect("Raft is deadlocked").unwrap();

    // Only this node can campaign, for which it needs its timer.
    let other = others(follower.leader)[1];
    follower.quorum.network.blocked.lock().insert((other, follower.id));
    follower.quorum.network.isolated.lock().clear();
    follower.quorum.start_node(other).await;
    follower.quorum.node(other).handle(heartbeat(vote, None)).await.unwrap();
    assert_eq!(timeout(ELECTIONS, follower.quorum.leader()).await, Ok(follower.id));
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_alone_hears_the_leader_cancels_no_pre_vote() {
    // Each voter takes that part once, because the rejection must arrive before the last grant.
    for position in 0..4 {
        let mut quorum = Quorum::of(5).await;
        sleep(ELECTIONS).await;
        let leader = quorum.leader().await;
        let term = term_of(&quorum.node(leader)) + 1;
        quorum.crash(leader).await;
        let mut voters: Vec<_> = (1..=5).filter(|id| *id != leader).map(|id| quorum.node(id)).collect();
        for voter in &voters {
            assert!(grants_transfer(voter, Vote::new(term, leader)).await);
        }
        let follower = voters.remove(position);
        let elected = async {
            while voters.iter().all(|voter| voter.status().leader.is_none()) {
                follower.handle(heartbeat(Vote::new_committed(term, leader), None)).await.unwrap();
                sleep(MOMENT).await;
            }
        };
        timeout(ELECTIONS, elected).await.expect("the other voters elect no leader");
    }
}
