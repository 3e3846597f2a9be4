//! `goatq queue pause` and `resume`.

use std::io::Read;
use std::net::TcpStream;

use goatq_integration::node::free_port;
use goatq_integration::peer::Peer;
use goatq_protocol::Uuid;
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::{ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use serde_json::json;

use super::cluster::start_cluster;
use super::*;
use crate::data_safety::upgrade::start_on_fixture;
use crate::groups::shares::{GROUP, fetch_request};

const ACCEPT: i8 = 1;

/// Creates the queue [`GROUP`] on the topic of that name, and returns the topic's id.
fn create(cli: &Cli, options: &str) -> Uuid {
    cli.ok(format!("queue create {GROUP} -p 1 --backoff 0 {options}").trim_end());
    cli.json(&format!("topic describe {GROUP}"))["id"].as_str().unwrap().parse().unwrap()
}

/// Returns the offset and the delivery count of the job in a response, or `None` if the leader has sent none.
fn job(mut response: ShareFetchResponse) -> anyhow::Result<Option<(i64, i16)>> {
    let partition = response.responses.pop().and_then(|mut topic| topic.partitions.pop()).unwrap_or_default();
    anyhow::ensure!(response.error_code == 0 && partition.error_code == 0, "{response:?} {partition:?}");
    Ok(partition.acquired_records.first().map(|run| (run.first_offset, run.delivery_count)))
}

/// Fetches as a new member, until the node serves the partition.
fn fetch(node: &Node, member: i16, topic_id: Uuid) -> Option<(i64, i16)> {
    let request = ShareFetchRequest { max_wait_ms: 300, ..fetch_request(member, topic_id) };
    wait_until("a response", || job(Peer::connect(node.address())?.call(&request, 1)?).map(Some)).unwrap()
}

fn accept(node: &Node, member: i16, topic_id: Uuid, offset: i64) {
    let batch = AcknowledgementBatch { first_offset: offset, last_offset: offset, acknowledge_types: vec![ACCEPT] };
    let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] }];
    let request = ShareAcknowledgeRequest {
        group_id: Some(GROUP.into()),
        member_id: Some(member.to_string().into()),
        share_session_epoch: 1,
        topics: vec![AcknowledgeTopic { topic_id, partitions }],
        ..Default::default()
    };
    let response = Peer::connect(node.address()).unwrap().call(&request, 1).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
}

#[test]
fn running_jobs_finish_and_a_waiting_worker_gets_the_next_at_the_resume() {
    let (node, cli) = start();
    let id = create(&cli, "--ttl 1h --max-depth 5 -c retention.bytes=1000000");
    cli.ok("queue send workers running");
    assert_eq!(wait_until("a job", || Ok(fetch(&node, 1, id))).unwrap(), (0, 1));
    let mut waiting = Peer::connect(node.address()).unwrap();
    waiting.send(1, &ShareFetchRequest { max_wait_ms: 300_000, ..fetch_request(2, id) }, 1).unwrap();

    let gauge = || {
        let metrics = node.get("/metrics").unwrap();
        metrics.lines().find(|line| line.starts_with("goatq_queue_paused{"))?.rsplit(' ').next()?.parse::<f64>().ok()
    };

    cli.fails("queue pause other", 5, "not found");
    cli.ok("queue pause workers --dry-run");
    assert_eq!(cli.json("queue list")[0]["paused"], false);
    let (_, warnings) = cli.both("queue pause workers");
    for text in ["due for 1 hour", "at 5 jobs, a partition refuses producers", "at 1000000 bytes"] {
        assert!(warnings.contains(text), "{warnings}");
    }
    cli.ok("queue send workers next");
    accept(&node, 1, id, 0);
    assert_eq!(fetch(&node, 3, id), None);
    let described = cli.json("queue describe workers");
    assert_eq!(
        [&described["paused"], &described["depth"], &described["in_flight"]],
        [&json!(true), &json!(1), &json!(0)]
    );
    cli.shows("queue list", "Paused: workers");
    assert!(cli.both("group describe workers").1.contains("queue workers is paused"));
    cli.shows("cluster doctor", "queues are paused: workers");
    cli.ok("cluster wait --healthy");
    assert_eq!(gauge(), Some(1.0));
    let is_logged =
        || node.log().lines().any(|line| line.contains("Group:workers") && line.contains("queue.paused=true"));
    wait_until("the audit log has the pause", || Ok(is_logged().then_some(()))).unwrap();

    cli.ok("queue resume workers");
    assert_eq!(job(waiting.read_response(1, 1).unwrap().unwrap()).unwrap(), Some((1, 1)));
    assert_eq!(gauge(), Some(0.0));
    assert!(cli.both("queue resume workers").1.contains("is not paused"));
}

#[test]
fn a_plain_share_group_can_be_paused() {
    let (node, cli) = start();
    let id = crate::groups::shares::create_queue(&node, "jobs");
    assert_eq!(fetch(&node, 1, id), None);
    assert!(cli.both("queue pause workers").1.contains("Retention can delete waiting jobs"));
    cli.pipe("topic produce jobs", "a");
    assert_eq!(fetch(&node, 2, id), None);
    cli.ok("queue resume workers");
    assert_eq!(wait_until("a job", || Ok(fetch(&node, 3, id))).unwrap(), (0, 1));
}

/// Sends a ReceiveMessage, and returns a function that waits for its messages.
fn receive(address: &str, wait_seconds: u32) -> impl FnOnce() -> Value + use<> {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(CLIENT_TIMEOUT)).unwrap();
    let body = json!({ "QueueUrl": GROUP, "WaitTimeSeconds": wait_seconds, "AttributeNames": ["All"] }).to_string();
    let head = "POST / HTTP/1.1\r\nHost: localhost\r\nX-Amz-Target: AmazonSQS.ReceiveMessage\r\nConnection: close";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    move || {
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        serde_json::from_str::<Value>(response.split_once("\r\n\r\n").unwrap().1).unwrap()["Messages"].take()
    }
}

#[test]
fn an_sqs_poll_ends_empty_or_wakes_at_the_resume() {
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let node = Node::start(&[&SMALL[..], &[&format!("sqs.listener={address}")]].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    create(&cli, "");
    assert_eq!(cli.json("queue pause workers")["warnings"], json!([]));
    cli.ok("queue send workers mail");
    let started = std::time::Instant::now();
    assert_eq!([receive(&address, 0)(), receive(&address, 1)()], [Value::Null, Value::Null]);
    assert!(started.elapsed().as_secs() >= 1);

    let poll = receive(&address, 20);
    wait_until("the poll waits", || Ok((node.metric("goatq_sqs_waiting_receives")? == 1).then_some(()))).unwrap();
    cli.ok("queue resume workers");
    let message = &poll()[0];
    assert_eq!([&message["Body"], &message["Attributes"]["ApproximateReceiveCount"]], ["mail", "1"]);
}

#[test]
fn a_pause_outlasts_a_leader_change_and_a_restart() {
    let (mut cluster, cli) = start_cluster(&[]);
    let id = create(&cli, "-r 3");
    let leader = |cli: &Cli| cli.json("topic describe workers")["partitions"][0]["leader"].as_i64().map(|it| it as i32);
    cli.ok("queue pause workers");
    cli.ok("queue send workers a");
    let first = leader(&cli).unwrap();
    assert_eq!(fetch(cluster.node(first), 1, id), None);

    let cli = Cli::of(cluster.node(first % 3 + 1));
    cluster.node(first).terminate().unwrap();
    let second = wait_until("another leader", || Ok(leader(&cli).filter(|id| *id != first))).unwrap();
    assert_eq!(fetch(cluster.node(second), 2, id), None);
    cli.ok("queue pause workers");

    cluster.node(first).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    cli.ok("cluster elect-leaders");
    assert_eq!(fetch(cluster.node(first), 3, id), None);
    cli.ok("queue resume workers");
    assert_eq!(wait_until("a job", || Ok(fetch(cluster.node(first), 4, id))).unwrap(), (0, 1));
}

#[test]
fn a_standby_and_a_restore_keep_the_pause() {
    let (source, source_cli) = start();
    create(&source_cli, "");
    source_cli.ok("queue send workers a");
    source_cli.ok("queue pause workers");
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().display();
    source_cli.ok(&format!("backup create {location}"));

    let (_standby, promoted) = start();
    promoted.ok(&format!("mirror create m --source {}", source.bootstrap()));
    promoted.ok("mirror promote m -y");
    let (_node, restored) = start();
    let output = restored.both(&format!("backup restore {location} -y"));
    assert!(format!("{output:?}").contains("queue workers is paused in the backup"), "{output:?}");
    for cli in [promoted, restored] {
        cli.shows("queue list", "Paused: workers");
        cli.ok("queue resume workers");
        assert_eq!(cli.ok("queue receive workers"), "a\n");
    }
}

#[test]
fn a_pause_waits_for_level_6() {
    let node = start_on_fixture("a26beba");
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    cli.ok("queue create paused");
    for line in ["queue pause paused", "cluster config set --group paused queue.paused=true"] {
        cli.fails(line, 1, "goatq cluster upgrade");
    }
    assert!(cli.both("cluster upgrade").1.contains("client.rack"));
    cli.ok("queue pause paused");
}
