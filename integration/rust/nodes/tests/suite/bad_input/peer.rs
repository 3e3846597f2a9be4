//! The broker under test and raw connections to it.

use std::fmt;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use anyhow::Context;
use goatq_integration::node::Node;
pub(crate) use goatq_integration::peer::Peer;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use goatq_protocol::message::metadata::{MetadataRequest, MetadataRequestTopic};
use goatq_protocol::wire::Request;
use goatq_protocol::{ApiKey, ErrorCode, Uuid};

/// The frame and response send timeouts of the broker that the test starts.
pub(crate) const SHORT_DEADLINE_MS: u64 = 400;

/// The broker's observed behavior.
#[derive(Debug)]
pub(crate) enum Observed {
    /// It closed the connection without responding.
    Closed,
    /// It returned this error code in the field that the row checks.
    Error(i16),
    /// It responded; this summarizes what the row checks.
    Text(String),
}

impl Observed {
    /// A normal response.
    pub(crate) fn served() -> Self {
        Self::Text("served".to_owned())
    }
}

impl fmt::Display for Observed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("closed"),
            Self::Error(code) => match ErrorCode::from_code(*code) {
                Some(error) => write!(f, "{code} {}", error.name()),
                None => write!(f, "{code}"),
            },
            Self::Text(text) => f.write_str(text),
        }
    }
}

/// The broker under test.
pub(crate) struct TestBroker {
    address: SocketAddr,
    node: Option<Node>,
    /// Makes topic names unique on a broker that lives longer than the test.
    run: u32,
}

impl TestBroker {
    /// Uses the broker at `BOOTSTRAP` or starts one, and creates the topics that the rows need.
    pub(crate) fn start() -> Self {
        let run = std::process::id();
        let broker = match std::env::var("BOOTSTRAP") {
            Ok(bootstrap) => {
                let address = bootstrap.to_socket_addrs().unwrap().next().expect("BOOTSTRAP must be host:port");
                Self { address, node: None, run }
            }
            Err(_) => {
                let frame = format!("request.frame.timeout.ms={SHORT_DEADLINE_MS}");
                let send = format!("response.send.timeout.ms={SHORT_DEADLINE_MS}");
                let node = Node::start(&[&frame, &send]).unwrap();
                Self { address: node.address(), node: Some(node), run }
            }
        };
        broker.create("plain", &[]);
        broker.create("compact", &[("cleanup.policy", "compact")]);
        broker.create("small", &[("max.message.bytes", "1000")]);
        broker.create("strict", &[("min.insync.replicas", "2")]);
        broker.create("sequences", &[]);
        broker.create("data", &[]);
        if broker.node.is_some() {
            broker.create("capped", &[("max.decompressed.message.bytes", "1048576")]);
        }
        broker
    }

    /// Wraps a node started by the test, without creating topics.
    pub(crate) fn with(node: Node) -> Self {
        Self { address: node.address(), node: Some(node), run: 0 }
    }

    /// Whether the broker is external to the test.
    pub(crate) fn is_external(&self) -> bool {
        self.node.is_none()
    }

    /// Returns the broker process, if the test started it.
    pub(crate) fn node(&self) -> Option<&Node> {
        self.node.as_ref()
    }

    /// Whether the broker still accepts connections.
    pub(crate) fn is_alive(&self) -> bool {
        TcpStream::connect(self.address).is_ok()
    }

    /// Returns a topic's full name for this run.
    pub(crate) fn topic(&self, name: &str) -> String {
        format!("bad-input-{}-{name}", self.run)
    }

    /// Creates a topic with one partition.
    pub(crate) fn create(&self, name: &str, configs: &[(&str, &str)]) {
        let configs = configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) });
        let topic = CreatableTopic {
            name: self.topic(name).into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.collect(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, validate_only: false };
        let response = self.request(&request, 7).unwrap();
        assert_eq!(response.topics[0].error_code, 0, "{name}: {:?}", response.topics[0].error_message);
        self.await_leader(name);
    }

    fn await_leader(&self, name: &str) {
        for _ in 0..500 {
            if self.describe(name).is_some_and(|(_, error)| error == 0) {
                return;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        panic!("{name} has no leader");
    }

    fn describe(&self, name: &str) -> Option<(Uuid, i16)> {
        let topic = MetadataRequestTopic { name: Some(self.topic(name).into()), ..MetadataRequestTopic::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let topic = self.request(&request, 12).ok()?.topics.pop()?;
        Some((topic.topic_id, topic.partitions.first().map_or(-1, |partition| partition.error_code)))
    }

    /// Returns the id of one of this run's topics.
    pub(crate) fn topic_id(&self, name: &str) -> Uuid {
        self.describe(name).expect("the topic exists").0
    }

    /// Opens a connection.
    pub(crate) fn connect(&self) -> Peer {
        Peer::connect(self.address).unwrap()
    }

    /// Opens a connection with a small receive buffer.
    pub(crate) fn connect_with_small_buffer(&self) -> anyhow::Result<Peer> {
        let peer = self.connect();
        socket2::SockRef::from(peer.stream()).set_recv_buffer_size(4096)?;
        Ok(peer)
    }

    /// Sends a well-formed request on a new connection.
    pub(crate) fn request<R: Request>(&self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        self.connect().request(request, version)?.context("closed")
    }

    /// Sends raw bytes and returns the outcome.
    pub(crate) fn send(&self, bytes: &[u8]) -> anyhow::Result<Observed> {
        let mut peer = self.connect();
        peer.write(bytes)?;
        Ok(peer.receive()?.map_or(Observed::Closed, |_| Observed::served()))
    }

    /// Sends a raw body with a valid header and frame, and returns the outcome.
    pub(crate) fn send_body(&self, key: ApiKey, version: i16, body: &[u8]) -> anyhow::Result<Observed> {
        self.send(&framed(key, version, body))
    }
}

/// Builds a frame with the right header for the API key and version.
pub(crate) fn framed(key: ApiKey, version: i16, body: &[u8]) -> Vec<u8> {
    let mut frame = [key.code().to_be_bytes(), version.to_be_bytes()].concat();
    frame.extend_from_slice(&7_i32.to_be_bytes());
    frame.extend_from_slice(&(-1_i16).to_be_bytes());
    if key.is_flexible(version) {
        frame.push(0);
    }
    frame.extend_from_slice(body);
    sized(&frame)
}

/// Prefixes the bytes with their length.
pub(crate) fn sized(frame: &[u8]) -> Vec<u8> {
    let mut bytes = i32::try_from(frame.len()).unwrap().to_be_bytes().to_vec();
    bytes.extend_from_slice(frame);
    bytes
}
