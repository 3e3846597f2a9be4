//! Tests the network layer in isolation, with raw frames and a stub service instead of the APIs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_net::{
    BoundListeners, CloseReason, ConnectionConfig, ConnectionInfo, DeadlineConfig, LimitConfig, ListenerSecurity,
    NetConfig, Outcome, Reply, Server, Service, SocketConfig, Started,
};
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::telemetry::metrics::network::NetworkMetrics;
use goatq_runtime::threads::workers::Workers;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;

/// A frame holds a mode (`P` pipelined, `O` ordered), an action, a number and padding. Actions: `e` respond
/// immediately, `w` respond when the number's gate opens, `n` do not respond, `c` close, `b` respond with that many
/// KiB, `p` panic, `x` run alone, and open the previous gate once its own has opened.
#[derive(Default)]
struct StubService {
    started: Mutex<Vec<u8>>,
    gates: Mutex<BTreeMap<u8, Arc<Notify>>>,
}

impl StubService {
    fn gate(&self, number: u8) -> Arc<Notify> {
        self.gates.lock().expect("gates").entry(number).or_default().clone()
    }

    fn started(&self) -> Vec<u8> {
        self.started.lock().expect("started").clone()
    }
}

fn reply(number: u8, len: usize) -> Outcome {
    let mut body = vec![number; len.max(1)];
    body[0] = number;
    let size = u32::try_from(body.len()).expect("small").to_be_bytes();
    Outcome::Reply(Reply {
        chunks: vec![Bytes::copy_from_slice(&size).into(), Bytes::from(body).into()],
        charge: None,
        cold: false,
    })
}

impl Service for StubService {
    fn is_pipelined(&self, frame: &[u8]) -> bool {
        frame[0] == b'P'
    }

    fn call(&self, _: &Arc<ConnectionInfo>, frame: Bytes) -> Started {
        let number = frame[2];
        self.started.lock().expect("started").push(number);
        let gate = self.gate(number);
        Started::Running(match frame[1] {
            b'e' => return Started::Done(reply(number, 1)),
            b'w' => async move {
                gate.notified().await;
                reply(number, 1)
            }
            .boxed(),
            b'x' => {
                let previous = self.gate(number - 1);
                let relay = async move {
                    gate.notified().await;
                    previous.notify_one();
                    reply(number, 1)
                };
                return Started::Alone(relay.boxed());
            }
            b'n' => async { Outcome::NoReply }.boxed(),
            b'b' => async move { reply(number, usize::from(number) * 1024) }.boxed(),
            b'p' => async { panic!("injected handler panic") }.boxed(),
            _ => {
                async { Outcome::Close(CloseReason::InvalidRequest("close requested by the test".to_owned())) }.boxed()
            }
        })
    }
}

struct Fixture {
    service: Arc<StubService>,
    server: Server,
    address: SocketAddr,
    metrics: Arc<NetworkMetrics>,
}

fn config() -> NetConfig {
    NetConfig {
        connection: ConnectionConfig::default(),
        limits: LimitConfig::default(),
        request_budget: MemoryBudget::new(1 << 20),
    }
}

fn start(config: NetConfig) -> Fixture {
    let (service, metrics) = (Arc::new(StubService::default()), Arc::new(NetworkMetrics::default()));
    let mut listeners = BoundListeners::default();
    let address = listeners
        .bind(
            "PLAINTEXT",
            "127.0.0.1:0".parse().expect("address"),
            &SocketConfig::default(),
            &ListenerSecurity::default(),
        )
        .expect("a free port");
    let server = listeners.serve(config, Arc::new(Workers::current()), Arc::clone(&service) as _, Arc::clone(&metrics));
    Fixture { service, server, address, metrics }
}

fn frame(text: &str, number: u8) -> Vec<u8> {
    let mut bytes = 12_i32.to_be_bytes().to_vec();
    bytes.extend_from_slice(text.as_bytes());
    bytes.push(number);
    bytes.resize(16, 0);
    bytes
}

impl Fixture {
    async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("connects")
    }
}

async fn send(stream: &mut TcpStream, frames: &[(&str, u8)]) {
    let bytes: Vec<u8> = frames.iter().flat_map(|(text, number)| frame(text, *number)).collect();
    stream.write_all(&bytes).await.expect("sent");
}

async fn receive(stream: &mut TcpStream) -> u8 {
    let len = stream.read_u32().await.expect("size");
    let mut body = vec![0; len as usize];
    stream.read_exact(&mut body).await.expect("body");
    body[0]
}

/// Reads until the server closes the connection, and returns the bytes received.
async fn read_until_closed(stream: &mut TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    // A reset counts as a close.
    let _ = stream.read_to_end(&mut bytes).await;
    bytes
}

/// Lets the server run until `done`.
async fn until(mut done: impl FnMut() -> bool) {
    while !done() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn pipelined_requests_start_immediately_and_respond_in_order() {
    let fixture = start(config());
    let mut stream = fixture.connect().await;
    send(&mut stream, &[("Pw", 1), ("Pw", 2), ("Pn", 3), ("Pe", 4)]).await;
    until(|| fixture.service.started() == [1, 2, 3, 4]).await;
    fixture.service.gate(2).notify_one();
    fixture.service.gate(1).notify_one();
    for expected in [1, 2, 4] {
        assert_eq!(receive(&mut stream).await, expected);
    }
    assert_eq!(fixture.metrics.requests_in_flight.get(), 0);
}

#[tokio::test]
async fn other_requests_run_alone() {
    let fixture = start(config());
    let mut stream = fixture.connect().await;
    send(&mut stream, &[("Pw", 1), ("Ow", 2), ("Pe", 3)]).await;
    until(|| fixture.service.started() == [1]).await;
    fixture.service.gate(1).notify_one();
    assert_eq!(receive(&mut stream).await, 1);
    until(|| fixture.service.started() == [1, 2]).await;
    fixture.service.gate(2).notify_one();
    assert_eq!(receive(&mut stream).await, 2);
    assert_eq!(receive(&mut stream).await, 3);
}

#[tokio::test]
async fn a_deferred_request_runs_before_it_is_the_oldest() {
    let fixture = start(config());
    let mut stream = fixture.connect().await;
    send(&mut stream, &[("Pw", 1), ("Px", 2), ("Pe", 3)]).await;
    until(|| fixture.service.started() == [1, 2]).await;
    fixture.service.gate(2).notify_one();
    for expected in [1, 2, 3] {
        assert_eq!(receive(&mut stream).await, expected);
    }
}

#[tokio::test]
async fn requests_in_flight_are_bounded() {
    let mut config = config();
    config.connection.max_in_flight = 3;
    let fixture = start(config);
    let mut stream = fixture.connect().await;
    let frames: Vec<_> = (1..=10).map(|number| ("Pw", number)).collect();
    send(&mut stream, &frames).await;
    until(|| fixture.service.started().len() == 3).await;
    for number in 1..=10 {
        assert!(fixture.service.started().len() <= 2 + usize::from(number));
        fixture.service.gate(number).notify_one();
        assert_eq!(receive(&mut stream).await, number);
    }
}

#[tokio::test]
async fn stalled_reader_is_muted_then_disconnected() {
    let mut config = config();
    config.connection.deadlines.stalled = Duration::from_millis(50);
    let fixture = start(config);
    let mut stream = fixture.connect().await;
    // Responses of 255 KiB each add up to far more than both socket buffers hold.
    for _ in 0..1000 {
        if stream.write_all(&frame("Pb", 255)).await.is_err() {
            break;
        }
    }
    until(|| fixture.server.connections() == 0).await;
    assert!(fixture.service.started().len() < 1000);
    assert_eq!(fixture.metrics.listener("PLAINTEXT").timed_out.get(), 1);
}

#[tokio::test]
async fn slow_frames_and_idle_connections_end() {
    let mut config = config();
    config.connection.deadlines = DeadlineConfig {
        idle: Duration::from_millis(40),
        frame: Duration::from_millis(20),
        ..DeadlineConfig::default()
    };
    let fixture = start(config);
    let (mut slow, mut idle) = (fixture.connect().await, fixture.connect().await);
    slow.write_all(&104_857_600_i32.to_be_bytes()).await.expect("sent");
    assert_eq!(read_until_closed(&mut slow).await, b"");
    assert_eq!(read_until_closed(&mut idle).await, b"");
    until(|| fixture.server.connections() == 0).await;
}

#[tokio::test]
async fn invalid_frame_closes_connection_after_earlier_responses() {
    let fixture = start(config());
    for bad in
        [&b"\xff\xff\xff\xff"[..], b"\x7f\xff\xff\xff", b"\0\0\0\0", b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\0"]
    {
        let mut stream = fixture.connect().await;
        let mut bytes = frame("Pe", 7);
        bytes.extend_from_slice(bad);
        stream.write_all(&bytes).await.expect("sent");
        assert_eq!(read_until_closed(&mut stream).await, b"\0\0\0\x01\x07");
    }
    until(|| fixture.server.connections() == 0).await;
    assert_eq!(fixture.metrics.listener("PLAINTEXT").protocol_errors.get(), 5);
}

#[tokio::test]
async fn handler_close_flushes_earlier_responses() {
    let fixture = start(config());
    let mut stream = fixture.connect().await;
    send(&mut stream, &[("Pe", 1), ("Pc", 2), ("Pe", 3)]).await;
    assert_eq!(read_until_closed(&mut stream).await, b"\0\0\0\x01\x01");
}

#[tokio::test]
async fn handler_panic_closes_only_its_connection() {
    let fixture = start(config());
    let (mut unlucky, mut other) = (fixture.connect().await, fixture.connect().await);
    send(&mut unlucky, &[("Op", 1)]).await;
    assert_eq!(read_until_closed(&mut unlucky).await, b"");
    send(&mut other, &[("Oe", 2)]).await;
    assert_eq!(receive(&mut other).await, 2);
    until(|| fixture.server.connections() == 1).await;
}

#[tokio::test]
async fn half_closed_peers_get_their_responses() {
    let fixture = start(config());
    let mut stream = fixture.connect().await;
    send(&mut stream, &[("Pw", 1), ("Oe", 2)]).await;
    stream.shutdown().await.expect("half closed");
    until(|| fixture.service.started() == [1]).await;
    fixture.service.gate(1).notify_one();
    assert_eq!(read_until_closed(&mut stream).await, b"\0\0\0\x01\x01\0\0\0\x01\x02");
}

#[tokio::test]
async fn exhausted_budget_blocks_only_pipelined_requests() {
    let mut config = config();
    // Two requests of twelve bytes.
    config.request_budget = MemoryBudget::new(24);
    let budget = config.request_budget.clone();
    let fixture = start(config);
    let mut streams = [fixture.connect().await, fixture.connect().await, fixture.connect().await];
    for (number, stream) in (1..).zip(&mut streams) {
        send(stream, &[("Pw", number)]).await;
        until(|| fixture.service.started().len() == usize::from(number.min(2))).await;
    }
    assert_eq!(budget.available(), 0);
    // Follower fetches must get through, because they are what frees the budget.
    let mut follower = fixture.connect().await;
    send(&mut follower, &[("Oe", 9)]).await;
    assert_eq!(receive(&mut follower).await, 9);
    assert_eq!(fixture.service.started(), [1, 2, 9]);
    for (number, stream) in (1..).zip(&mut streams) {
        fixture.service.gate(number).notify_one();
        assert_eq!(receive(stream).await, number);
    }
    until(|| budget.available() == 24).await;
}

#[tokio::test]
async fn drain_completes_in_flight_requests() {
    let fixture = start(config());
    let mut busy = fixture.connect().await;
    let mut idle = fixture.connect().await;
    send(&mut busy, &[("Pw", 1)]).await;
    until(|| fixture.service.started() == [1] && fixture.server.connections() == 2).await;
    let gate = fixture.service.gate(1);
    let (force_closed, ()) = tokio::join!(fixture.server.drain(Duration::from_secs(60)), async {
        assert_eq!(read_until_closed(&mut idle).await, b"");
        gate.notify_one();
    });
    assert_eq!(force_closed, 0);
    assert_eq!(read_until_closed(&mut busy).await, b"\0\0\0\x01\x01");
    assert!(TcpStream::connect(fixture.address).await.is_err());
}

#[tokio::test]
async fn drain_force_closes_after_the_grace_period() {
    let fixture = start(config());
    let mut stream = fixture.connect().await;
    send(&mut stream, &[("Ow", 1)]).await;
    until(|| fixture.service.started() == [1]).await;
    assert_eq!(fixture.server.drain(Duration::from_millis(1)).await, 1);
    assert_eq!(read_until_closed(&mut stream).await, b"");
}

#[tokio::test]
async fn connections_beyond_the_limits_wait_or_are_refused() {
    let mut config = config();
    config.limits.max_connections = 2;
    let fixture = start(config);
    let (first, mut second) = (fixture.connect().await, fixture.connect().await);
    let mut third = fixture.connect().await;
    send(&mut second, &[("Oe", 2)]).await;
    send(&mut third, &[("Oe", 3)]).await;
    assert_eq!(receive(&mut second).await, 2);
    assert_eq!(fixture.service.started(), [2]);
    drop(first);
    assert_eq!(receive(&mut third).await, 3);

    fixture.server.set_limits(LimitConfig { max_per_ip: 2, ..LimitConfig::default() });
    let mut refused = fixture.connect().await;
    assert_eq!(read_until_closed(&mut refused).await, b"");
    assert_eq!(fixture.metrics.listener("PLAINTEXT").refused.get(), 1);
}
