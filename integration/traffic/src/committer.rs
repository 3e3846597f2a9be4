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

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::once_ready(&shared, task.rng).await;
    let mut offset = 0;
    loop {
        let last = shared.draining();
        offset += 1;
        commit(&shared, &mut client, offset).await;
        if last {
            check(&shared, &mut client, FINAL_RETRIES).await;
        } else if client.rng.random_bool(0.25) {
            check(&shared, &mut client, 0).await;
        }
        if last {
            return;
        }
        random_sleep(&mut client.rng, 500).await;
    }
}

/// Retries a commit until it is acknowledged.
async fn commit(shared: &Shared, client: &mut Client, offset: i64) {
    let committer = Committer { group: GROUP, member: ByteString::new(), generation: -1 };
    loop {
        let node = coordinator(client, GROUP).await;
        let code = group::commit(client, node, &committer, (LOAD, 0, offset)).await;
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
async fn check(shared: &Shared, client: &mut Client, mut retries: u32) {
    let during_faults = retries == 0;
    loop {
        let node = coordinator(client, GROUP).await;
        if let Some(found) = committed(client, node, GROUP, (LOAD, 0)).await {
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
