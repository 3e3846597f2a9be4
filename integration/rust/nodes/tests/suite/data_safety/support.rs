//! Topics with known records, and the files that hold them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use goatq_integration::client;
use goatq_integration::cluster::{create_topic, send_request, wait_until};
use goatq_integration::node::Node;
use goatq_integration::workload::{Writer, read_all};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::DeleteTopicsRequest;

pub(crate) fn wait_ready(node: &Node) {
    wait_until("the node is ready", || Ok(node.get("/readyz")?.starts_with("HTTP/1.1 200").then_some(()))).unwrap();
}

/// Stops a node cleanly, runs `change`, and starts the node again.
pub(crate) fn while_stopped(node: &mut Node, change: impl FnOnce()) {
    wait_ready(node);
    assert!(node.terminate().unwrap().success());
    change();
    node.restart().unwrap();
    wait_ready(node);
}

/// Creates a topic with one partition, writes to it, and returns the number of records.
pub(crate) fn fill(node: &Node, topic: &str, replicas: i16) -> usize {
    let created = [0, ErrorCode::TopicAlreadyExists.code()];
    wait_until("the topic exists", || Ok(created.contains(&create_topic(node, topic, 1, replicas)?.0).then_some(())))
        .unwrap();
    let writer = Writer::start(client::config(node), topic, 1).unwrap();
    writer.wait_for_acks(5).unwrap();
    writer.finish().unwrap().len()
}

pub(crate) fn count(node: &Node, topic: &str) -> usize {
    wait_until("the topic is read", || Ok(Some(read_all(&client::config(node), topic, 1)?.len()))).unwrap()
}

/// Deletes a topic and waits until this node has deleted its log.
pub(crate) fn delete(node: &Node, topic: &str) {
    let request = DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms: 15_000, ..Default::default() };
    wait_until("the log is deleted", || {
        send_request(node, &request, 5)?;
        Ok((!node.data().join(format!("{topic}-0")).exists()).then_some(()))
    })
    .unwrap();
}

/// The sum of all series of a metric.
pub(crate) fn metric(node: &Node, name: &str) -> u64 {
    node.metric(name).unwrap()
}

/// Checks that the node has found no damage since its start, and finds none now.
#[track_caller]
pub(crate) fn assert_undamaged(node: &Node) {
    crate::mirror::succeeds(node, "cluster verify");
    assert_eq!(metric(node, "goatq_log_damage_found_total"), 0);
}

/// Replaces `to` with a copy of `from`.
pub(crate) fn copy(from: &Path, to: &Path) {
    if to.exists() {
        std::fs::remove_dir_all(to).unwrap();
    }
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Every file and folder below `root` by relative path, with the content of files.
pub(crate) fn tree(root: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(root).unwrap().map(Result::unwrap) {
        let (name, path) = (PathBuf::from(entry.file_name()), entry.path());
        if path.is_dir() {
            found.extend(tree(&path).into_iter().map(|(below, content)| (name.join(below), content)));
        }
        found.insert(name, path.is_file().then(|| std::fs::read(&path).unwrap()));
    }
    found
}

/// The quarantined folders of a log directory.
pub(crate) fn strays(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.to_string_lossy().ends_with("-stray")).collect()
}
