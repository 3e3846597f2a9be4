//! Commits increasing offsets for a group without members, and fetches them back.
//!
//! A partitioned coordinator does not know that it was replaced and serves stale offsets from memory, as in Kafka.
//! During faults, a node therefore only has to return at least what it acknowledged itself. At the end, the latest
//! offset must be returned.

use std::rc::Rc;

use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use rand::RngExt;

use super::client::Client;
use super::group::{self, Committer, committed, coordinator};
use super::{LOAD, Shared, Task, random_sleep};

/// The group that it commits for.
pub const GROUP: &str = "group";
/// Retries for the final offset to become visible.
const FINAL_RETRIES: u32 = 50;

/// What a committer commits. A run has at most one committer.
#[derive(Debug, Clone, Copy)]
pub struct Commits {
    /// The group id.
    pub group: &'static str,
    /// The topic whose first partition gets the offsets.
    pub topic: &'static str,
    /// The size of the metadata in every second commit.
    pub metadata_bytes: usize,
}

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    commit_until_drained(&shared, &mut client, Commits { group: GROUP, topic: LOAD, metadata_bytes: 0 }).await;
}

/// Commits and checks offsets, the last one after the faults.
pub async fn commit_until_drained(shared: &Shared, client: &mut Client, commits: Commits) {
    let mut offset = 0;
    loop {
        let last = shared.draining();
        offset += 1;
        commit(shared, client, commits, offset).await;
        if last {
            check(shared, client, commits, FINAL_RETRIES).await;
        } else if client.rng.random_bool(0.25) {
            check(shared, client, commits, 0).await;
        }
        if last {
            return;
        }
        random_sleep(&mut client.rng, 500).await;
    }
}

/// Retries a commit until it is acknowledged.
async fn commit(shared: &Shared, client: &mut Client, commits: Commits, offset: i64) {
    let committer = Committer { group: commits.group, member: ByteString::new(), generation: -1 };
    let mut request = group::commit_request(&committer, (commits.topic, 0, offset));
    if offset % 2 == 1 {
        request.topics[0].partitions[0].committed_metadata = Some("m".repeat(commits.metadata_bytes).into());
    }
    loop {
        let node = coordinator(client, commits.group).await;
        let code = group::send_commit(client, node, &request).await;
        {
            let mut history = shared.history.borrow_mut();
            history.trace.note(shared.now(), format_args!("commit {offset} at {node}: {code:?}"));
            match code {
                Some(ErrorCode::None) => {
                    history.committed = offset;
                    history.committed_by.insert(node, offset);
                    return;
                }
                Some(_) => {}
                None => {
                    history.in_doubt_commits.insert(offset);
                }
            }
        }
        random_sleep(&mut client.rng, 200).await;
    }
}

/// Checks that the group has the last acknowledged offset. A stale one is retried up to `retries` times. If `retries`
/// is 0, it is accepted from a node that acknowledged no later commit.
async fn check(shared: &Shared, client: &mut Client, commits: Commits, mut retries: u32) {
    let during_faults = retries == 0;
    loop {
        let node = coordinator(client, commits.group).await;
        if let Some(found) = committed(client, node, commits.group, (commits.topic, 0)).await {
            let mut history = shared.history.borrow_mut();
            let acked = history.committed;
            history.trace.note(shared.now(), format_args!("committed {found}"));
            let acked_by_node = history.committed_by.get(&node).copied().unwrap_or(-1);
            let older = (acked_by_node..acked).contains(&found);
            if found == acked || history.in_doubt_commits.contains(&found) || (older && during_faults) {
                return;
            }
            if !older || retries == 0 {
                let message =
                    format!("wrong committed offset: {acked} was acknowledged, but node {node} returned {found}");
                history.violation(shared.now(), message);
                return;
            }
            retries -= 1;
        }
        random_sleep(&mut client.rng, 200).await;
    }
}
