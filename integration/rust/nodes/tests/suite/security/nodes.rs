//! Authentication and authorization between nodes. `integration/run tls` covers mutual TLS.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use goatq_integration::client;
use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, quorum, wait_for_brokers, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::{Node, SHORT_SESSIONS, free_ports};
use goatq_integration::peer::Peer;
use goatq_integration::workload::{Writer, read_all};
use goatq_protocol::ErrorCode;
use parking_lot::Mutex;

use super::logged_in;

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const HELLO: i16 = 30_000;
const POLL: i16 = 30_031;

/// Node 1 is the only controller; other nodes are brokers. The test's own client uses the PLAINTEXT listener.
pub(crate) struct Topology {
    ports: Vec<u16>,
    protocol: &'static str,
}

impl Topology {
    pub(crate) fn new(protocol: &'static str) -> Self {
        Self { ports: free_ports(4).unwrap(), protocol }
    }

    /// Returns a node's inter-broker address, or for 0 the controller's.
    pub(crate) fn address(&self, id: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.ports[id]))
    }

    pub(crate) fn start(&self, id: usize, extra: &[&str]) -> Node {
        let (controller, protocol) = (self.address(0), self.protocol);
        let mut listeners = format!("INTERNAL://{}", self.address(id));
        if id == 1 {
            listeners += &format!(",CONTROLLER://{controller}");
        }
        let settings = [
            AUTHORIZER,
            "inter.broker.listener.name=INTERNAL",
            "listener.name.plaintext.super.users=User:ANONYMOUS",
            "super.users=User:node",
            "min.insync.replicas=2",
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=2",
            if id == 1 { "process.roles=broker,controller" } else { "process.roles=broker" },
            &format!("node.id={id}"),
            &format!("cluster.id={CLUSTER_ID}"),
            &format!("controller.quorum.voters=1@{controller}"),
            &format!("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:{protocol},CONTROLLER:{protocol}"),
        ];
        Node::start_with_listener(Some(&listeners), &[&settings, extra].concat()).unwrap()
    }

    pub(crate) fn start_as(&self, id: usize, mechanism: &str, (user, password): (&str, &str)) -> Node {
        let login = format!("required username=\"{user}\" password=\"{password}\"");
        let settings = [
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            &format!("sasl.jaas.config=PlainLoginModule {login} user_eve=\"secret\"; ScramLoginModule {login};"),
            &format!("sasl.mechanism.controller.protocol={mechanism}"),
            &format!("sasl.mechanism.inter.broker.protocol={mechanism}"),
            SHORT_SESSIONS,
        ];
        self.start(id, &settings)
    }
}

/// Writes with `acks=all` to both nodes until `is_done`, and reads everything back.
pub(super) fn replicate(nodes: &[Node; 2], is_done: impl Fn() -> bool) {
    wait_for_brokers(&nodes[0], 2).unwrap();
    assert_eq!(create_topic(&nodes[0], "copies", 2, 2).unwrap().0, 0);
    let writer = Writer::start(client::config_of(nodes), "copies", 2).unwrap();
    wait_until("the end of the load", || Ok(is_done().then_some(()))).unwrap();
    writer.wait_for_acks(100).unwrap();
    let mut ledger = Ledger::default();
    writer.finish().unwrap().into_iter().for_each(|(value, position)| ledger.acknowledge(value, position));
    ledger.read_all(read_all(&client::config_of(nodes), "copies", 2).unwrap()).unwrap();
}

/// Sends a request with one of the quorum's keys. Returns the response as text, or `None` if the node disconnects.
fn quorum_request(peer: &mut Peer, key: i16, body: &[u8]) -> Option<String> {
    let size = i32::try_from(10 + body.len()).unwrap().to_be_bytes();
    peer.write(&[&size[..], &key.to_be_bytes(), &[0, 0, 0, 0, 0, 1, 0xff, 0xff], body].concat()).unwrap();
    peer.receive().unwrap().map(|frame| String::from_utf8_lossy(&frame).into_owned())
}

/// Encodes the Hello of node 9 to any node.
fn hello(cluster_id: &str) -> Vec<u8> {
    [&[23], cluster_id.as_bytes(), &9_i32.to_be_bytes(), &[7; 16], &[0xff; 4], &[0]].concat()
}

#[test]
fn nodes_replicate_over_sasl_and_renew_their_sessions() {
    for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
        let topology = Topology::new("SASL_PLAINTEXT");
        let nodes = [1, 2].map(|id| topology.start_as(id, mechanism, ("node", "node-password")));
        let started = std::time::Instant::now();
        replicate(&nodes, || started.elapsed().as_secs() >= 6);
        assert!(nodes.iter().all(|node| !node.log().contains("node-password")));
        for node in &nodes {
            assert!(!node.log().contains("has correlation id"), "{}", node.log());
        }
        // The broker polls. It is not taken for silent while it runs, and is as soon as it freezes.
        assert!(!nodes[0].log().contains("it was silent"), "{}", nodes[0].log());
        nodes[1].signal(rustix::process::Signal::STOP).unwrap();
        wait_until("a silent broker", || Ok(nodes[0].log().contains("it was silent").then_some(()))).unwrap();
    }
}

#[test]
fn only_nodes_may_use_the_quorum_apis() {
    let topology = Topology::new("SASL_PLAINTEXT");
    let nodes = [1, 2].map(|id| topology.start_as(id, "PLAIN", ("node", "secret")));
    wait_for_brokers(&nodes[0], 2).unwrap();
    let body = hello(CLUSTER_ID);
    assert_eq!(quorum_request(&mut logged_in(topology.address(2), "node"), HELLO, &body), None, "a broker");
    let address = topology.address(0);
    assert!(quorum_request(&mut logged_in(address, "node"), HELLO, &body).unwrap().contains(CLUSTER_ID));
    let kinds = (1..100).filter(|id| goatq_controller::raft::wire::RequestKind::from_id(*id).is_some());
    for key in kinds.map(|id| HELLO + id).chain([HELLO, POLL]) {
        assert_eq!(quorum_request(&mut Peer::connect(address).unwrap(), key, &body), None, "{key}");
        let response = quorum_request(&mut logged_in(address, "eve"), key, &body).unwrap();
        assert!(response.contains("CLUSTER_AUTHORIZATION_FAILED"), "{key}: {response}");
    }
    for (login, cause) in [(("node", "wrong"), "SASL authentication failed"), (("eve", "secret"), "super.users")] {
        let rejected = topology.start_as(3, "PLAIN", login);
        wait_until(cause, || Ok(rejected.log().contains(cause).then_some(()))).unwrap();
    }
    wait_for_brokers(&nodes[0], 2).unwrap();
}

#[test]
fn a_rejected_hello_does_not_reveal_the_cluster_id() {
    let topology = Topology::new("PLAINTEXT");
    let node = topology.start(1, &[]);
    wait_for_brokers(&node, 1).unwrap();
    let mut peer = Peer::connect(topology.address(0)).unwrap();
    let response = quorum_request(&mut peer, HELLO, &hello("sheep-sheep-sheep-shew")).unwrap();
    assert!(response.contains("INCONSISTENT_CLUSTER_ID") && !response.contains(CLUSTER_ID), "{response}");
    assert!(node.log().contains("set listener.name.internal.super.users=User:ANONYMOUS"));
}

#[test]
fn anonymous_nodes_are_super_users_on_their_listener_only() {
    let trusted = "listener.name.internal.super.users=User:ANONYMOUS";
    let topology = Topology::new("PLAINTEXT");
    replicate(&[1, 2].map(|id| topology.start(id, &[trusted])), || true);
    let cluster = Cluster::start_with(1, &[AUTHORIZER, "listener.name.controller.super.users=User:ANONYMOUS"]).unwrap();
    assert_eq!(create_topic(&cluster.nodes[0], "denied", 1, 1).unwrap().0, ErrorCode::TopicAuthorizationFailed.code());
}

#[test]
fn a_secured_broker_finds_the_leader_through_any_controller() {
    let mut cluster = Cluster::start(3).unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    let leader = quorum(&cluster.nodes[0]).unwrap().leader_id;
    let serve = cluster.node(leader % 3 + 1).command(&[]).unwrap();
    let (_, follower) = serve.get_args().find_map(|setting| setting.to_str()?.split_once("CONTROLLER://")).unwrap();
    // The controllers have no credentials for this broker.
    let settings = [
        "node.id=4",
        "process.roles=broker",
        "security.inter.broker.protocol=SASL_PLAINTEXT",
        "sasl.jaas.config=ScramLoginModule required username=\"node\" password=\"secret\";",
        &format!("cluster.id={CLUSTER_ID}"),
        &format!("controller.quorum.bootstrap.servers={follower}"),
    ];
    let mut broker = Node::start_with_listener(Some("SASL_PLAINTEXT://127.0.0.1:0"), &settings).unwrap();
    wait_for_brokers(&broker, 4).unwrap();
    cluster.node(leader).kill().unwrap();
    wait_for_brokers(&broker, 3).unwrap();
    broker.kill().unwrap();
    wait_for_brokers(cluster.any().unwrap(), 2).unwrap();
}

/// Forwards connections to an address until it is cut.
struct Relay {
    address: SocketAddr,
    connections: Arc<Mutex<Option<Vec<TcpStream>>>>,
}

impl Relay {
    fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Self { address: listener.local_addr().unwrap(), connections: Arc::new(Some(Vec::new()).into()) };
        let connections = relay.connections.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(open) = &mut *connections.lock() else { return };
                let Ok(server) = TcpStream::connect(target) else { continue };
                for (from, to) in [(&client, &server), (&server, &client)] {
                    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                    std::thread::spawn(move || (std::io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
                }
                open.push(client);
            }
        });
        relay
    }

    fn cut(&self) {
        self.connections.lock().take().into_iter().flatten().for_each(|client| drop(client.shutdown(Shutdown::Both)));
    }
}

/// No controller connects to a secured broker, so only other brokers can tell it.
#[test]
fn a_secured_broker_that_cannot_reach_the_controller_learns_that_it_is_fenced() {
    let topology = Topology::new("SASL_PLAINTEXT");
    let relay = Relay::to(topology.address(0));
    let settings = [
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.jaas.config=PlainLoginModule required username=\"node\" password=\"secret\";",
        "sasl.mechanism.controller.protocol=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        &format!("controller.quorum.voters=1@{}", relay.address),
    ];
    let nodes = [1, 2].map(|id| topology.start(id, &settings));
    wait_for_brokers(&nodes[1], 2).unwrap();
    relay.cut();
    let is_fenced =
        || nodes[1].get("/readyz").map(|text| text.starts_with("HTTP/1.1 503") && text.contains("node 2 is fenced"));
    wait_until("a broker that knows it is fenced", || Ok(is_fenced()?.then_some(()))).unwrap();
}
