//! API versions, features, the cluster and the quorum. No request here may change the cluster, which all sequences
//! share.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::add_raft_voter::Listener;
use goatq_protocol::message::describe_quorum::{DescribeQuorumRequestPartition, DescribeQuorumRequestTopic};
use goatq_protocol::message::update_features::FeatureUpdateKey;
use goatq_protocol::message::{
    AddRaftVoterRequest, ApiVersionsRequest, DescribeClusterRequest, DescribeQuorumRequest, ProduceRequest,
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UnregisterControllerRequest, UpdateFeaturesRequest,
};

use super::{NODE, TIMEOUT_MS, clients, distinct};
use crate::Operation::{Alter, AlterConfigs, ClusterAction, Describe};
use crate::launch::CLUSTER_ID;
use crate::{ADMIN, Client, Permission, Sequence};

const UNKNOWN_NODES: &[i32] = &[-1, 0, 2, i32::MAX];

pub(super) fn run(s: &Sequence) -> Result<()> {
    let clients = clients(s, &[Alter, Describe, ClusterAction, AlterConfigs].map(Permission::cluster))?;
    // The only address that a server is given is one that this sequence holds.
    let voter = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    for _ in 0..100 {
        let client = s.pick(&clients);
        match s.range(0..12) {
            0..2 => api_versions(s, client)?,
            2..4 => describe_cluster(s, client)?,
            4..6 => describe_quorum(s, client)?,
            6..8 => update_features(s, client)?,
            8..10 => add_voter(s, client, voter.local_addr()?)?,
            10 => remove_voter(s, client)?,
            _ => s.check(client, &UnregisterBrokerRequest { broker_id: s.pick(UNKNOWN_NODES) })?,
        }
    }
    for &client in &clients {
        s.check(client, &UnregisterControllerRequest { controller_id: s.pick(UNKNOWN_NODES) })?;
    }
    // Both servers advertise Produce 0 to 2 for old librdkafka releases, and disconnect a client that sends them.
    (0..3).try_for_each(|version| s.request(ADMIN, version, &ProduceRequest { acks: 1, ..Default::default() }).check())
}

fn api_versions(s: &Sequence, client: Client) -> Result<()> {
    let text = || s.mostly("client-1.0", &["", "-a", "a.", "a b", "a_b", "é"]).into();
    s.check(
        client,
        &ApiVersionsRequest {
            client_software_name: text(),
            client_software_version: text(),
            cluster_id: None,
            node_id: -1,
        },
    )
}

fn describe_cluster(s: &Sequence, client: Client) -> Result<()> {
    let request = DescribeClusterRequest {
        include_cluster_authorized_operations: s.chance(70),
        endpoint_type: s.pick(&[1, 1, 1, 2, 0, 3]),
        include_fenced_brokers: s.chance(50),
    };
    s.check(client, &request)
}

fn describe_quorum(s: &Sequence, client: Client) -> Result<()> {
    let partition = |_| DescribeQuorumRequestPartition { partition_index: s.mostly(0, &[-1, 1]) };
    let topic = |_| DescribeQuorumRequestTopic {
        topic_name: s.mostly("__cluster_metadata".into(), &[s.name("a")]),
        partitions: (0..s.mostly(1, &[0, 2])).map(partition).collect(),
    };
    s.check(client, &DescribeQuorumRequest { topics: (0..s.mostly(1, &[0, 2])).map(topic).collect() })
}

fn update_features(s: &Sequence, client: Client) -> Result<()> {
    let version = s.version::<UpdateFeaturesRequest>();
    let updates = s.several(0..3, || {
        let (feature, level) = s.pick(&[
            ("group.version", 1),
            ("transaction.version", 2),
            ("streams.version", 1),
            ("unknown", 1),
            ("", 1),
        ]);
        FeatureUpdateKey {
            feature: feature.into(),
            max_version_level: s.pick(&[level, level, level - 1, -1, i16::MAX]),
            upgrade_type: s.mostly(s.range(1..4), &[0, 4]),
            // Version 0 has no validate_only.
            allow_downgrade: false,
        }
    });
    let feature_updates = distinct(updates, |update| update.feature.clone());
    s.request(client, version, &UpdateFeaturesRequest { timeout_ms: TIMEOUT_MS, feature_updates, validate_only: true })
        .check()
}

fn cluster_id(s: &Sequence) -> Option<ByteString> {
    s.chance(80).then(|| s.mostly(CLUSTER_ID, &["other", ""]).into())
}

fn add_voter(s: &Sequence, client: Client, address: SocketAddr) -> Result<()> {
    let name = s.pick(&["CONTROLLER", "CONTROLLER", "OTHER"]).into();
    let listener = Listener { name, host: address.ip().to_string().into(), port: address.port() };
    let request = AddRaftVoterRequest {
        cluster_id: cluster_id(s),
        timeout_ms: TIMEOUT_MS,
        // Waiting for a new voter would block the voter changes of other sequences.
        voter_id: NODE,
        voter_directory_id: s.mostly(s.uuid(), &[Uuid::ZERO]),
        listeners: s.mostly(vec![listener], &[Vec::new()]),
        ack_when_committed: s.chance(50),
    };
    s.check(client, &request)
}

fn remove_voter(s: &Sequence, client: Client) -> Result<()> {
    // Unknown nodes are rare because goatQ waits two seconds for their heartbeat.
    let (voter_id, voter_directory_id) = (s.mostly(NODE, &[2, -1]), s.mostly(s.uuid(), &[Uuid::ZERO]));
    s.check(client, &RemoveRaftVoterRequest { cluster_id: cluster_id(s), voter_id, voter_directory_id })
}
