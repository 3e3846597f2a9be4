//! Checks that the pages in `docs/reference` match what the broker reports. With `REWRITE=1` the tests rewrite them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{CLUSTER_ID, Cluster, create_topic, send_request, wait_for_brokers, wait_until};
use goatq_integration::node::{Node, binary, free_port};
use goatq_integration::peer::Peer;
use goatq_protocol::ApiKey;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::message::{ApiVersionsRequest, PushTelemetryRequest};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const REWRITE_COMMAND: &str = "REWRITE=1 ./scripts/test --test suite reference::";

fn check_page(file: &str, content: &str) {
    let expected = format!("<!-- Generated from the code. To update: {REWRITE_COMMAND} -->\n\n{content}");
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference");
    if std::env::var_os("REWRITE").is_some() {
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join(file), &expected).unwrap();
    }
    let actual = std::fs::read_to_string(directory.join(file)).unwrap_or_default();
    let difference = actual.lines().zip(expected.lines()).find(|(actual, expected)| actual != expected);
    assert!(actual == expected, "docs/reference/{file} is out of date; run `{REWRITE_COMMAND}`\n{difference:#?}");
}

#[test]
fn config_page_is_current() {
    let output = Command::new(binary().unwrap()).args(["config", "list", "--markdown"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let introduction = "# Configuration reference\n\n\
        Every broker, topic and group config that goatQ recognizes. `goatq config explain KEY` prints one entry.\n";
    check_page("config.md", &format!("{introduction}{}", String::from_utf8(output.stdout).unwrap()));
}

/// Returns the version range of each API key that a listener advertises.
fn advertised_versions(listener: SocketAddr) -> BTreeMap<i16, String> {
    let response =
        wait_until("ApiVersions succeeds", || Peer::connect(listener)?.request(&ApiVersionsRequest::default(), 0));
    let range = |min: i16, max: i16| if min == max { min.to_string() } else { format!("{min}-{max}") };
    response.unwrap().api_keys.iter().map(|api| (api.api_key, range(api.min_version, api.max_version))).collect()
}

#[test]
fn api_page_is_current() {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
    let (cluster_id, voters) = (format!("cluster.id={CLUSTER_ID}"), format!("controller.quorum.voters=1@{address}"));
    let node =
        Node::start_with_listener(Some(&format!("CONTROLLER://{address}")), &["node.id=1", &cluster_id, &voters])
            .unwrap();
    wait_for_brokers(&node, 1).unwrap();
    let listeners = [node.address(), address].map(advertised_versions);
    let mut page = "# Kafka API reference\n\n\
        The versions that goatQ advertises in ApiVersions. As in Kafka, Produce is advertised from version 0 for the sake\n\
        of old librdkafka releases, but versions 0 to 2 are rejected. Broker listeners also serve goatQ's\n\
        [private requests](private-requests.md) under key 58.\n\n\
        | Key | API | Broker listeners | Controller listeners |\n|---|---|---|---|\n"
        .to_owned();
    for key in ApiKey::ALL {
        let [broker, controller] = listeners.each_ref().map(|apis| apis.get(&key.code()).map_or("no", String::as_str));
        page += &format!("| {} | {} | {broker} | {controller} |\n", key.code(), key.name());
    }
    check_page("apis.md", &page);
}

#[derive(Default)]
struct MetricFamily {
    kind: String,
    help: String,
    /// `None` until a scrape contains a sample.
    labels: Option<BTreeSet<String>>,
}

/// Merges the response of a metrics route into `families`.
fn add_scrape(families: &mut BTreeMap<String, MetricFamily>, scrape: &str) {
    for block in scrape.split("# HELP ").skip(1) {
        let mut lines = block.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let (_, kind) = lines.next().unwrap().rsplit_once(' ').unwrap();
        let suffix = if kind == "counter" && !name.ends_with("_total") { "_total" } else { "" };
        let family = families.entry(format!("{name}{suffix}")).or_default();
        (family.kind, family.help) = (kind.to_owned(), help.to_owned());
        for sample in lines.filter(|line| line.starts_with(name)) {
            let pairs = sample.split_once('{').map_or("", |(_, pairs)| pairs).split("\",");
            let labels = pairs.filter_map(|pair| pair.split_once('=')).map(|(label, _)| format!("`{label}`"));
            family.labels.get_or_insert_default().extend(labels);
        }
    }
}

/// Replicates a record, consumes it in a group and causes an error, so that every metric has a sample.
fn generate_traffic(node: &Node) -> BaseConsumer {
    let quotas = "producer_byte_rate=1000000 consumer_byte_rate=1000000 request_percentage=1000";
    crate::mirror::succeeds(node, &format!("quota set --user ANONYMOUS {quotas}"));
    assert_eq!(create_topic(node, "t", 1, 3).unwrap().0, 0);
    let producer: BaseProducer = client::config(node).set("enable.idempotence", "true").create().unwrap();
    producer.send(BaseRecord::<str, str>::to("t").payload("value")).unwrap();
    producer.flush(CLIENT_TIMEOUT).unwrap();
    let consumer: BaseConsumer =
        client::config(node).set("group.id", "g").set("auto.offset.reset", "earliest").create().unwrap();
    consumer.subscribe(&["t"]).unwrap();
    consumer.commit_message(&client::next(&consumer).unwrap(), CommitMode::Sync).unwrap();
    let partition_data = vec![PartitionProduceData::default()];
    let topic_data = vec![TopicProduceData { name: "missing".into(), partition_data, ..Default::default() }];
    send_request(node, &ProduceRequest { acks: 1, topic_data, ..Default::default() }, 9).unwrap();
    consumer
}

/// Starts a node with a TLS listener, an object store, a backup and a mirror of `source`, for their metrics.
fn start_standby(source: &Node) -> Node {
    let key_store = concat!(
        "ssl.keystore.location=",
        env!("CARGO_MANIFEST_DIR"),
        "/../../../broker/core/net/testdata/localhost.pem"
    );
    let node =
        Node::start_with_listener(Some("SSL://127.0.0.1:0"), &[key_store, "remote.log.storage.system.enable=true"])
            .unwrap();
    wait_for_brokers(&node, 1).unwrap();
    crate::mirror::succeeds(&node, &format!("backup create {}", node.data().with_file_name("backups").display()));
    crate::mirror::succeeds(&node, &format!("mirror create m --source {}", source.bootstrap()));
    node
}

#[test]
fn metrics_page_is_current() {
    let settings =
        ["offsets.topic.replication.factor=1", "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0"];
    let cluster = Cluster::start_with(3, &settings).unwrap();
    cluster.nodes.iter().for_each(|node| wait_for_brokers(node, 3).unwrap());
    let _group_member = generate_traffic(&cluster.nodes[0]);
    let standby = start_standby(&cluster.nodes[0]);
    crate::queues::create_idle_queue(&cluster.nodes);
    let mut families = BTreeMap::new();
    wait_until("every metric has a sample", || {
        for node in cluster.nodes.iter().chain([&standby]) {
            add_scrape(&mut families, &node.get("/metrics")?);
        }
        // Only a truncated scrape has samples of this one.
        families.get_mut("goatq_metrics_omitted_series").unwrap().labels = Some(["`metric`".to_owned()].into());
        match families.iter().find(|(_, family)| family.labels.is_none()) {
            Some((name, _)) => {
                anyhow::bail!("{name} has no sample, so its labels are unknown; extend generate_traffic")
            }
            None => Ok(Some(())),
        }
    })
    .unwrap();
    send_request(&standby, &PushTelemetryRequest::default(), 0).unwrap();
    let mut client_families = BTreeMap::new();
    add_scrape(&mut client_families, &standby.get("/metrics/clients").unwrap());
    let page = format!(
        "# Metrics reference\n\nEvery metric that a node serves on its HTTP listener.\n\n## /metrics\n\n{}\n\
        ## /metrics/clients\n\nBesides these, the route serves [what clients push](../use/client-metrics.md).\n\n{}",
        metrics_table(families),
        metrics_table(client_families)
    );
    check_page("metrics.md", &page);
}

fn metrics_table(families: BTreeMap<String, MetricFamily>) -> String {
    let mut table = "| Name | Type | Labels | Description |\n|---|---|---|---|\n".to_owned();
    for (name, MetricFamily { kind, help, labels }) in families {
        table += &format!("| `{name}` | {kind} | {} | {help} |\n", Vec::from_iter(labels.unwrap()).join(", "));
    }
    table
}
