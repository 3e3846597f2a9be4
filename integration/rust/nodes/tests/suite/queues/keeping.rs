//! A job stays until it is finished, and a finished job stays finished.

use super::dead_letters::{acquire, describe};
use super::*;
use crate::groups::shares::SMALL_INTERNAL_TOPICS;
use crate::mirror::{fails, goatq, succeeds};

const ACCEPT: i8 = 1;
const DEPTH: &str = "goatq_queue_depth_records";

fn start() -> [Node; 1] {
    let retention = ["log.retention.check.interval.ms=100", "log.initial.task.delay.ms=0"];
    let node = Node::start(&[SMALL_INTERNAL_TOPICS, retention].concat()).unwrap();
    succeeds(&node, "cluster wait");
    [node]
}

fn create_queue(node: &Node, options: &str) {
    succeeds(node, format!("queue create {GROUP} --topic {TOPIC} {options}").trim_end());
}

pub(super) fn topic_id(node: &Node) -> Uuid {
    let topic: serde_json::Value = serde_json::from_str(&succeeds(node, "topic describe jobs --json")).unwrap();
    topic["id"].as_str().unwrap().parse().unwrap()
}

fn accept(nodes: &[Node], count: usize) {
    let id = topic_id(leader(nodes, TOPIC));
    (0..count).for_each(|_| acquire(leader(nodes, TOPIC), id)(ACCEPT));
}

fn await_offsets(nodes: &[Node], expected: &[i64]) {
    wait_until(&format!("the log has the offsets {expected:?}"), || {
        let start = succeeds(&nodes[0], "topic consume jobs -e --json");
        let records = serde_json::Deserializer::from_str(&start).into_iter::<serde_json::Value>();
        let offsets: Vec<_> = records.map(|record| record.unwrap()["offset"].as_i64().unwrap()).collect();
        anyhow::ensure!(offsets == expected, "{offsets:?}");
        Ok(Some(()))
    })
    .unwrap();
}

#[test]
fn retention_keeps_unfinished_jobs_and_frees_the_finished_ones_behind_them() {
    let mut nodes = start();
    create_queue(&nodes[0], "-c retention.ms=1 -c segment.ms=1");
    for job in ["first", "later goatq-delay-ms=3600000", "a", "b", "c"] {
        produce(&nodes, &[job]);
    }
    await_metric(&nodes, "goatq_queue_retention_held", 1);
    restart_all(&mut nodes);
    await_metric(&nodes, "goatq_queue_retention_held", 1);
    await_offsets(&nodes, &[0, 1, 2, 3, 4]);
    accept(&nodes, 3);
    await_offsets(&nodes, &[1, 4]);
    restart_all(&mut nodes);
    accept(&nodes, 1);
    await_offsets(&nodes, &[1]);
    await_metric(&nodes, DEPTH, 1);
}

#[test]
fn a_full_queue_refuses_producers_or_dead_letters_its_oldest_jobs() {
    let nodes = start();
    create_queue(&nodes[0], "--max-depth 2");
    let idempotent = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..Default::default() };
    produce_with(&nodes, idempotent.clone(), &["a", "b"]);
    await_metric(&nodes, "goatq_queue_full", 1);
    assert_eq!(produce_with(&nodes, idempotent.clone(), &["a", "b"]), 0, "a retry adds nothing");
    let reused = try_produce(&nodes, &request(idempotent, &["c", "d"]));
    assert_eq!(reused.error_code, ErrorCode::PolicyViolation.code(), "{reused:?}");
    let refused = try_produce(&nodes, &request(BatchOptions::default(), &["c"]));
    assert_eq!(refused.error_code, ErrorCode::PolicyViolation.code(), "{refused:?}");
    assert!(describe(&nodes[0])["problems"][0].as_str().unwrap().contains("is full"));
    accept(&nodes, 1);
    assert_eq!(produce(&nodes, &["c"]), 2);

    succeeds(&nodes[0], &format!("queue alter {GROUP} --overflow dead-letter"));
    produce(&nodes, &["d"]);
    assert_eq!(succeeds(&nodes[0], &format!("topic consume dlq.{GROUP} -n 1")), "b\n");
    await_metric(&nodes, DEPTH, 2);
}

#[test]
fn a_backlog_that_fills_retention_bytes_refuses_producers() {
    let nodes = start();
    create_queue(&nodes[0], "-c retention.bytes=2000");
    produce(&nodes, &[&"x".repeat(500)[..]; 3]);
    await_metric(&nodes, "goatq_queue_full", 1);
    let refused = try_produce(&nodes, &request(BatchOptions::default(), &["a"]));
    assert_eq!(refused.error_code, ErrorCode::PolicyViolation.code(), "{refused:?}");
}

#[test]
fn jobs_that_an_operator_deletes_are_reported_as_lost() {
    let nodes = start();
    create_queue(&nodes[0], "");
    produce(&nodes, &["a", "b", "c"]);
    succeeds(&nodes[0], "topic trim jobs --before 2");
    await_metric(&nodes, DEPTH, 1);
    let is_reported = || goatq(&nodes[0], "cluster doctor").1.contains("lost up to 2 unfinished jobs");
    wait_until("the doctor reports the loss", || Ok(is_reported().then_some(()))).unwrap();
}

#[test]
fn a_purge_spares_the_job_that_a_worker_holds() {
    let nodes = start();
    create_queue(&nodes[0], "");
    produce(&nodes, &["running", "waiting", "later goatq-delay-ms=3600000"]);
    let acknowledge = acquire(&nodes[0], topic_id(&nodes[0]));
    assert!(succeeds(&nodes[0], &format!("queue purge {GROUP}")).contains("Purged 2 jobs"));
    let queue = describe(&nodes[0]);
    assert_eq!([&queue["depth"], &queue["in_flight"], &queue["delayed"]], [1, 1, 0]);
    acknowledge(ACCEPT);
    assert_eq!(describe(&nodes[0])["depth"], 0);
}

#[test]
fn a_lock_outlives_its_connection_and_its_leader() {
    let mut nodes = start();
    create_queue(&nodes[0], "--lock-duration 12h");
    produce(&nodes, &["long", "short"]);
    drop(acquire(&nodes[0], topic_id(&nodes[0])));
    restart_all(&mut nodes);
    await_metric(&nodes, "goatq_queue_in_flight_records", 1);
    await_metric(&nodes, DEPTH, 2);
}

/// Leaves a reminder before three finished jobs, and one job that waits after them.
fn work_around_a_reminder(nodes: &[Node]) {
    create_queue(&nodes[0], "--max-deliveries 1");
    produce(nodes, &["later goatq-delay-ms=3600000", "a", "b", "c", "waiting"]);
    accept(nodes, 3);
}

fn assert_continues(nodes: &[Node]) {
    await_metric(nodes, DEPTH, 2);
    accept(nodes, 1);
    await_metric(nodes, DEPTH, 1);
    assert!(succeeds(&nodes[0], &format!("queue describe {GROUP}")).contains("share.delivery.count.limit"));
}

#[test]
fn a_restore_repeats_no_finished_job() {
    let ([old, new], folder) = ([start(), start()], tempfile::tempdir().unwrap());
    work_around_a_reminder(&old);
    succeeds(&old[0], &format!("backup create {} --wait 1m", folder.path().display()));
    succeeds(&new[0], &format!("backup restore {} --wait 1m", folder.path().display()));
    assert_continues(&new);
}

#[test]
fn a_promoted_standby_has_the_waiting_jobs_and_not_the_finished_ones() {
    let [primary, standby] = [start(), start()];
    succeeds(&standby[0], &format!("mirror create primary --source {}", primary[0].address()));
    work_around_a_reminder(&primary);
    let has_topics =
        || ["jobs", "dlq.workers"].iter().all(|topic| goatq(&standby[0], &format!("topic describe {topic}")).0);
    wait_until("the standby has the topics", || Ok(has_topics().then_some(()))).unwrap();
    let promoted = succeeds(&standby[0], "mirror promote primary --topics jobs --timeout 1m");
    assert!(promoted.contains(&format!("until you also promote topic dlq.{GROUP}")), "{promoted}");
    assert!(!promoted.contains("not copied"), "{promoted}");
    assert_continues(&standby);
}

#[test]
fn a_standby_names_the_queue_whose_dead_letter_topic_it_does_not_copy() {
    let [primary, standby] = [start(), start()];
    create_queue(&primary[0], "");
    let created =
        succeeds(&standby[0], &format!("mirror create primary --source {} --topics jobs", primary[0].address()));
    assert!(created.contains(&format!("does not copy its topic dlq.{GROUP}")), "{created}");
    fails(&standby[0], &format!("queue describe {GROUP} --wait 0s"), "not found");
}

#[test]
fn copying_group_configs_does_not_copy_a_refused_queue() {
    let [primary, standby] = [start(), start()];
    create_queue(&primary[0], "");
    succeeds(&primary[0], "cluster config set --group plain share.auto.offset.reset=earliest");
    let source = primary[0].address();
    succeeds(&standby[0], &format!("mirror create primary --source {source} --topics jobs --copy group-configs"));
    let configs = |group: &str| succeeds(&standby[0], &format!("cluster config list --group {group}"));
    wait_until("the standby has the configs", || Ok(configs("plain").contains("earliest").then_some(()))).unwrap();
    assert!(!configs(GROUP).contains("queue.topics"), "{}", configs(GROUP));
}
