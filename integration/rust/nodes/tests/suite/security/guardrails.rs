//! Guardrails on running nodes: each way in which a user creates or changes a topic, and what a team sees.

use std::net::SocketAddr;
use std::process::Command;

use goatq_integration::cluster::{Cluster, send_request, wait_until};
use goatq_integration::node::{Node, binary, free_port};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_configs::AlterConfigsResource;
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use goatq_protocol::message::metadata::MetadataRequestTopic;
use goatq_protocol::message::streams_group_heartbeat::{Subtopology, TopicInfo, Topology};
use goatq_protocol::message::{
    AlterConfigsRequest, CreateTopicsRequest, FindCoordinatorRequest, MetadataRequest, StreamsGroupHeartbeatRequest,
};
use serde_json::{Value, json};

use super::logged_in;
use crate::data_safety::upgrade::start_on_fixture;
use crate::mirror::{fails, succeeds};

const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const ALL_PREFIXED: &str = "--operation All --resource-pattern-type prefixed";
const VIOLATION: i16 = ErrorCode::PolicyViolation.code();

/// A node whose plaintext clients are super users. The user `ada` has all rights on the prefix `pay`.
struct Shared {
    node: Node,
    users: SocketAddr,
    sqs: String,
}

impl Shared {
    fn start() -> Self {
        let users = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
        let sqs = format!("127.0.0.1:{}", free_port().unwrap());
        let settings = [
            AUTHORIZER,
            "listener.name.plaintext.super.users=User:ANONYMOUS",
            "sasl.enabled.mechanisms=PLAIN",
            super::USERS,
            "offsets.topic.num.partitions=1",
            "share.coordinator.state.topic.num.partitions=1",
            "deleted.topic.retention.ms=3600000",
            "auto.create.topics.enable=true",
            "errors.deadletterqueue.auto.create.topics.enable=true",
            &format!("sqs.listener={sqs}"),
        ];
        let node = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{users}")), &settings).unwrap();
        succeeds(&node, "cluster wait");
        succeeds(&node, &format!("acl create --allow-principal ada {ALL_PREFIXED} --topic pay --group pay"));
        succeeds(&node, &format!("acl create --allow-principal ada {ALL_PREFIXED} --topic dlq.pay"));
        Self { node, users, sqs }
    }

    fn admin(&self, line: &str) -> String {
        succeeds(&self.node, line)
    }

    /// Returns standard output, or standard error if the command fails.
    fn ada(&self, line: &str) -> Result<String, String> {
        let login =
            "security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=ada -X sasl.password=secret";
        let words = format!("{line} --yes -b {} -X {login}", self.users);
        let output = Command::new(binary().unwrap()).args(words.split(' ')).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    fn refuses(&self, line: &str, fault: &str) {
        let refusal = self.ada(line).expect_err(line);
        assert!(refusal.contains("POLICY_VIOLATION") && refusal.contains(fault), "{line}: {refusal}");
    }

    fn sqs(&self, key: &Value, action: &str, body: Value) -> String {
        let user = format!("{}:{}", key["access_key_id"].as_str().unwrap(), key["secret_access_key"].as_str().unwrap());
        let mut curl = Command::new("curl");
        curl.args(["-s", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:sqs", "--user", &user]);
        curl.args([
            "-H",
            "Content-Type: application/x-amz-json-1.0",
            "-H",
            &format!("X-Amz-Target: AmazonSQS.{action}"),
        ]);
        let output = curl.args(["-d", &body.to_string(), &format!("http://{}/", self.sqs)]).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }
}

fn creation(name: &str, num_partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic { name: name.into(), num_partitions, replication_factor: -1, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false }
}

#[test]
fn rules_bind_each_request_that_creates_or_changes_a_topic() {
    let shared = Shared::start();
    shared.admin("guardrail set pay --max-partitions 2 --max-total-partitions 4 --max-retention 1d");
    shared
        .refuses("topic create pay.a -p 3 -c retention.ms=1h", "guardrail for pay*: partitions=3 (allowed: at most 2)");
    shared.refuses("topic create pay.a -p 1", "retention.ms=604800000 (allowed: at most 86400000)");
    shared.ada("topic create pay.a -p 2 -c retention.ms=1h").unwrap();
    shared.refuses("topic alter pay.a --partitions 3", "partitions=3");
    shared.refuses("topic alter pay.a -c retention.ms=2d", "retention.ms=172800000");
    shared.refuses("topic alter pay.a --delete-config retention.ms", "retention.ms=604800000");

    let mut ada = logged_in(shared.users, "ada");
    let mut trial = CreateTopicsRequest { validate_only: true, ..creation("pay.b", -1) };
    let assignment = |partition_index| CreatableReplicaAssignment { partition_index, broker_ids: vec![1] };
    trial.topics[0].assignments = (0..3).map(assignment).collect();
    let result = ada.call(&trial, 7).unwrap().topics.remove(0);
    assert!(result.error_code == VIOLATION && format!("{result:?}").contains("partitions=3"), "{result:?}");
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: "pay.a".into(), configs: Vec::new() }];
    let replaced = ada.call(&AlterConfigsRequest { resources, validate_only: false }, 2).unwrap();
    assert_eq!(replaced.responses[0].error_code, VIOLATION);
    let topics = Some(vec![MetadataRequestTopic { name: Some("pay.auto".into()), ..Default::default() }]);
    let lookup = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    assert_eq!(ada.call(&lookup, 12).unwrap().topics[0].error_code, VIOLATION);
    assert_eq!(send_request(&shared.node, &lookup, 12).unwrap().topics[0].error_code, 0, "an administrator is exempt");

    shared.ada("topic delete pay.a").unwrap();
    shared.ada("topic create pay.b -p 2 -c retention.ms=1h").unwrap();
    shared.refuses("topic undelete pay.a", "at most 4 in all");
    shared.admin("topic undelete pay.a");
    // This flag would lift the inherited retention.
    shared.admin("guardrail set pay --max-retention 7d");
    shared.refuses("topic alter pay.auto -c errors.deadletterqueue.group.enable=true", "retention.ms=unlimited");
}

#[test]
fn rules_bind_the_topics_that_a_broker_creates_for_a_user() {
    let shared = Shared::start();
    shared.admin("guardrail set pay --max-total-partitions 2 --max-retention 5d");
    // A note follows the JSON.
    let printed = shared.admin("user create-key ada --json");
    let key: Value = serde_json::Deserializer::from_str(&printed).into_iter().next().unwrap().unwrap();
    let period = |days: u32| json!({ "MessageRetentionPeriod": (days * 86_400).to_string() });
    let refusal = shared.sqs(&key, "CreateQueue", json!({ "QueueName": "pay-sqs", "Attributes": period(6) }));
    assert!(refusal.contains("guardrail for pay*: retention.ms=518400000"), "{refusal}");
    let created = shared.sqs(&key, "CreateQueue", json!({ "QueueName": "pay-sqs" }));
    let url = serde_json::from_str::<Value>(&created).unwrap()["QueueUrl"].clone();
    let refusal = shared.sqs(&key, "SetQueueAttributes", json!({ "QueueUrl": url, "Attributes": period(6) }));
    assert!(refusal.contains("guardrail for pay*: retention.ms=518400000"), "{created}: {refusal}");

    shared.admin("queue create pay.jobs --partitions 1 --no-dead-letters");
    shared.ada("cluster config set --group pay.jobs errors.deadletterqueue.topic.name=dlq.pay.jobs").unwrap();
    shared.admin("topic produce pay.jobs --value v -H goatq-ttl-ms=0");
    let shows = |line, text| wait_until(text, || Ok(shared.admin(line).contains(text).then_some(()))).unwrap();
    shows("queue describe pay.jobs --json", "at most 2 in all");
    shared.admin("guardrail set pay --max-total-partitions 3");
    shows("topic list", "dlq.pay.jobs");
    // The total is reached, but an administrator is exempt as an owner too.
    shared.admin("cluster config set --group pay.jobs errors.deadletterqueue.topic.name=dlq.pay.other");
    shared.admin("topic produce pay.jobs --value v -H goatq-ttl-ms=0");
    shows("topic list", "dlq.pay.other");

    let subtopology = Subtopology {
        source_topics: vec!["pay.jobs".into()],
        state_changelog_topics: vec![TopicInfo { name: "pay.app-store-changelog".into(), ..Default::default() }],
        ..Default::default()
    };
    let join = StreamsGroupHeartbeatRequest {
        group_id: "pay.app".into(),
        member_id: "ada".into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    let mut ada = logged_in(shared.users, "ada");
    ada.call(&FindCoordinatorRequest { key: "pay.app".into(), ..Default::default() }, 0).unwrap();
    let joined =
        wait_until("the member joins", || Ok(Some(ada.call(&join, 1)?).filter(|it| it.error_code == 0))).unwrap();
    assert!(format!("{:?}", joined.status).contains("at most 3 in all"), "{joined:?}");
}

#[test]
fn a_team_sees_only_its_rules_and_they_survive_a_restart() {
    let mut shared = Shared::start();
    shared.admin("topic create pay.old -p 3");
    shared.admin("topic create shop.old -p 3");
    let preview = shared.admin("guardrail set pay --max-partitions 2 --dry-run");
    assert!(preview.contains("topic pay.old breaks the guardrail for pay*"), "{preview}");
    assert!(shared.admin("guardrail list").contains("No guardrails."));
    for topics in ["--default", "pay", "pay.eu.", "pay.secret.", "shop."] {
        shared.admin(&format!("guardrail set {topics} --max-partitions 2 --max-retention-bytes 1GiB"));
    }
    shared.admin("guardrail set pay --max-retention-bytes none");
    shared.admin(&format!("acl create --deny-principal ada {ALL_PREFIXED} --topic pay.secret.,dlq.pay.secret."));
    assert!(shared.node.log().contains("set guardrail"));
    let findings = crate::mirror::goatq(&shared.node, "cluster doctor").1;
    assert!(findings.contains("topics break the guardrail for shop.*: shop.old"), "{findings}");
    shared.node.kill().unwrap();
    shared.node.restart().unwrap();
    shared.admin("cluster wait");

    let seen = || serde_json::from_str::<Value>(&shared.ada("guardrail list --json").unwrap()).unwrap();
    let prefixes = || Value::from_iter(seen()["rules"].as_array().unwrap().iter().map(|rule| rule["prefix"].clone()));
    assert_eq!(prefixes(), json!(["pay", "pay.eu."]));
    assert_eq!(seen()["rules"][0]["summary"], "at most 2 partitions per topic");
    assert_eq!(seen()["rules"][0]["breaches"][0]["topic"], "pay.old");
    assert!(shared.ada("guardrail delete pay").unwrap_err().contains("allows Alter"));
    shared.refuses("topic create pay.new -p 3", "partitions=3");

    shared.admin("topic create other -p 5");
    shared.admin("guardrail delete pay");
    assert!(shared.node.log().contains("deleted guardrail"));
    assert_eq!(prefixes(), json!(["", "pay.eu."]));
    let listing = seen();
    assert!(listing["rules"][0]["partitions"].is_null() && !listing.to_string().contains("other"), "{listing}");
    fails(&shared.node, "guardrail delete pay", "the guardrail for pay* does not exist");
}

#[test]
fn a_total_holds_under_concurrent_requests_to_all_brokers() {
    let cluster = Cluster::start_with(3, &[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]).unwrap();
    let first = &cluster.nodes[0];
    succeeds(first, "cluster wait --brokers 3");
    let bounds = "--min-replicas 3 --min-isr 2 --min-durability fsync-majority --unclean-elections deny";
    let set = succeeds(first, &format!("guardrail set --default --max-total-partitions 5 --max-retention 7d {bounds}"));
    assert!(!set.contains("defaults"), "the defaults meet a typical rule: {set}");
    // Any ACL on the cluster ends the default access, and the nodes need just this one.
    succeeds(first, "acl create --allow-principal ANONYMOUS --operation ClusterAction --cluster");
    for node in &cluster.nodes {
        let is_bound = || succeeds(node, "guardrail list --json").contains(r#""is_exempt": false"#);
        wait_until("the ACL applies", || Ok(is_bound().then_some(()))).unwrap();
        let trial = CreateTopicsRequest { validate_only: true, ..creation("large", 6) };
        let is_refused = || anyhow::Ok(send_request(node, &trial, 7)?.topics[0].error_code == VIOLATION);
        wait_until("this broker refuses", || Ok(is_refused()?.then_some(()))).unwrap();
    }
    let mut codes = std::thread::scope(|scope| {
        let create = |(number, node): (u32, &Node)| {
            send_request(node, &creation(&format!("t{number}"), 1), 7).unwrap().topics[0].error_code
        };
        let requests = (0..12).zip(cluster.nodes.iter().cycle());
        let threads = Vec::from_iter(requests.map(|request| scope.spawn(move || create(request))));
        Vec::from_iter(threads.into_iter().map(|thread| thread.join().unwrap()))
    });
    codes.sort_unstable();
    assert_eq!(codes, [&[0; 5][..], &[VIOLATION; 7]].concat());
}

#[test]
fn the_command_names_what_an_older_or_open_cluster_lacks() {
    let node = start_on_fixture("a26beba");
    succeeds(&node, "cluster wait");
    assert!(succeeds(&node, "guardrail list").contains("No guardrails."));
    fails(&node, "guardrail set pay --max-partitions 1", "goatq cluster upgrade");
    succeeds(&node, "cluster upgrade");
    assert!(succeeds(&node, "guardrail set pay --max-partitions 1").contains("guardrails bind nobody"));
    succeeds(&node, "topic create pay.a -p 2");
}
