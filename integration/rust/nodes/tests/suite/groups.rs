//! Groups on a real node. The differential test compares their APIs with Kafka's.

mod authorization;
mod ids;
mod scale;
mod scheduling;
pub(crate) mod shares;

use goatq_integration::cluster::{create_topic, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::join_group::JoinGroupRequestProtocol;
use goatq_protocol::message::{DescribeGroupsRequest, FindCoordinatorRequest, JoinGroupRequest};

/// A topic with two partitions.
const TOPIC: &str = "orders";
const GROUP: &str = "g";

/// Starts a node with [`TOPIC`], and connects to it once its group coordinator has loaded.
fn start(setting: &str) -> (Node, Peer) {
    let node = Node::start(&["offsets.topic.num.partitions=1", setting]).unwrap();
    assert_eq!(create_topic(&node, TOPIC, 2, 1).unwrap().0, 0);
    let mut peer = Peer::connect(node.address()).unwrap();
    let find = FindCoordinatorRequest { key: GROUP.into(), ..Default::default() };
    let describe = DescribeGroupsRequest { groups: vec![GROUP.into()], ..Default::default() };
    wait_until("the group coordinator has loaded", || {
        let errors = [peer.call(&find, 2)?.error_code, peer.call(&describe, 5)?.groups[0].error_code];
        Ok((errors == [0, 0]).then_some(()))
    })
    .unwrap();
    (node, peer)
}

fn classic_join() -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }],
        ..Default::default()
    }
}
