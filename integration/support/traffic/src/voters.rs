//! Adds and removes voters when there are more controllers than voters.

use std::rc::Rc;

use goatq_protocol::message::describe_quorum::{
    DescribeQuorumPartition, DescribeQuorumRequestPartition, DescribeQuorumRequestTopic,
};
use goatq_protocol::message::{
    AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, add_raft_voter::Listener,
};
use rand::RngExt;

use super::client::Client;
use super::{Shared, Task, random_sleep};

const DESCRIBE_QUORUM: i16 = 2;
const ADD_RAFT_VOTER: i16 = 0;
const REMOVE_RAFT_VOTER: i16 = 0;
/// The target number of voters.
const VOTERS: usize = 3;
/// The only original voter that may be removed. A node refuses to start if two of its three configured voters are no
/// longer voters.
const REMOVABLE_VOTER: i32 = 1;

pub(super) async fn run(shared: Rc<Shared>, task: Task) {
    let mut client = Client::new(&shared, task.rng);
    while !shared.draining() {
        random_sleep(&mut client.rng, 1_500).await;
        let node = client.random_node();
        if let Some(quorum) = describe(&mut client, node).await {
            change(&shared, &mut client, node, &quorum).await;
        }
    }
}

async fn describe(client: &mut Client, node: i32) -> Option<DescribeQuorumPartition> {
    let partitions = vec![DescribeQuorumRequestPartition { partition_index: 0 }];
    let topics = vec![DescribeQuorumRequestTopic { topic_name: "__cluster_metadata".into(), partitions }];
    let response = client.request(node, &DescribeQuorumRequest { topics }, DESCRIBE_QUORUM).await.ok()?;
    let partition = response.topics.into_iter().next()?.partitions.into_iter().next()?;
    (response.error_code == 0 && partition.error_code == 0).then_some(partition)
}

/// Adds a voter if the count is at or below the target, and otherwise removes one.
async fn change(shared: &Shared, client: &mut Client, node: i32, quorum: &DescribeQuorumPartition) {
    let voters = &quorum.current_voters;
    let adding = voters.len() <= VOTERS;
    let removable = |id: i32| id == REMOVABLE_VOTER || shared.config.newcomer == Some(id);
    let candidates: Vec<_> = if adding {
        quorum.observers.iter().collect()
    } else {
        voters.iter().filter(|voter| removable(voter.replica_id)).collect()
    };
    if candidates.is_empty() {
        return;
    }
    let chosen = candidates[client.rng.random_range(0..candidates.len())];
    let (voter_id, voter_directory_id) = (chosen.replica_id, chosen.replica_directory_id);
    let response = if adding {
        let listener = Listener { name: "CONTROLLER".into(), host: "it says itself".into(), port: 9093 };
        let request = AddRaftVoterRequest {
            timeout_ms: 1_000,
            voter_id,
            voter_directory_id,
            listeners: vec![listener],
            ..AddRaftVoterRequest::default()
        };
        client.request(node, &request, ADD_RAFT_VOTER).await.map(|response| response.error_code)
    } else {
        let request = RemoveRaftVoterRequest { voter_id, voter_directory_id, ..RemoveRaftVoterRequest::default() };
        client.request(node, &request, REMOVE_RAFT_VOTER).await.map(|response| response.error_code)
    };
    let action = if adding { "add" } else { "remove" };
    let line = format_args!("{action} voter {voter_id}, with {} current voters: {:?}", voters.len(), response.ok());
    shared.history.borrow_mut().trace.note(shared.now(), line);
}
