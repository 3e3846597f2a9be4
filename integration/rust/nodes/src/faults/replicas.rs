//! Reads replicas from the files of stopped nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use bytes::Bytes;

use super::test_node::TestNode;
use crate::traffic::LOAD;
use crate::traffic::checks::{Replica, Replicas};

/// Kafka's high watermark checkpoint file.
const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";

/// Reads the workload's partitions on all brokers.
///
/// # Errors
/// Fails if a file is missing or corrupt.
pub fn read(nodes: &[TestNode]) -> anyhow::Result<Replicas> {
    let mut replicas = Replicas::new();
    for broker in nodes.iter().filter(|broker| broker.is_broker()) {
        let logs = broker.system.logs(broker);
        let committed = high_watermarks(&logs)?;
        for (topic, index, folder) in folders(&logs)? {
            if topic != LOAD && !topic.starts_with("other-") {
                continue;
            }
            let mut replica = Replica::default();
            replica
                .add_batches(&bytes_of(&folder)?)
                .map_err(anyhow::Error::msg)
                .with_context(|| format!("{topic}-{index} of node {}", broker.id))?;
            replica.high_watermark = committed.get(&(topic.clone(), index)).copied().unwrap_or(0);
            replicas.entry((topic, index)).or_default().insert(broker.id, replica);
        }
    }
    Ok(replicas)
}

/// Reports partitions whose replicas are not byte-identical.
///
/// # Errors
/// Fails if a file cannot be read.
pub fn find_divergent(nodes: &[TestNode]) -> anyhow::Result<Vec<String>> {
    let mut first = BTreeMap::new();
    let mut violations = Vec::new();
    for broker in nodes.iter().filter(|broker| broker.is_broker()) {
        // Skip internal topics, which each node compacts independently.
        for (topic, index, folder) in
            folders(&broker.system.logs(broker))?.into_iter().filter(|(topic, ..)| !topic.starts_with("__"))
        {
            let bytes = bytes_of(&folder)?;
            let (node, expected) = first.entry((topic.clone(), index)).or_insert_with(|| (broker.id, bytes.clone()));
            if *expected != bytes {
                let same = expected.iter().zip(&bytes).take_while(|(left, right)| left == right).count();
                let lengths = (expected.len(), bytes.len());
                violations.push(format!(
                    "replicas diverged: {topic}-{index}: nodes {node} and {} differ at byte {same} of \
                     {lengths:?}",
                    broker.id
                ));
            }
        }
    }
    Ok(violations)
}

/// Lists the partition directories with their topic and index.
fn folders(logs: &Path) -> anyhow::Result<Vec<(String, i32, PathBuf)>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(logs).with_context(|| logs.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let split = name.rsplit_once('-').map(|(topic, index)| (topic.to_owned(), index.parse()));
        if let Some((topic, Ok(index))) =
            split.filter(|(topic, _)| topic != "__cluster_metadata" && entry.path().is_dir())
        {
            found.push((topic, index, entry.path()));
        }
    }
    Ok(found)
}

/// Concatenates a partition's segments.
fn bytes_of(folder: &Path) -> anyhow::Result<Bytes> {
    let files = std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<anyhow::Result<Vec<_>>>()?;
    let segments: BTreeSet<_> =
        files.into_iter().filter(|path| path.extension().is_some_and(|kind| kind == "log")).collect();
    let mut bytes = Vec::new();
    for path in segments {
        bytes.extend(std::fs::read(path)?);
    }
    Ok(bytes.into())
}

fn high_watermarks(logs: &Path) -> anyhow::Result<BTreeMap<(String, i32), i64>> {
    let text = std::fs::read_to_string(logs.join(HIGH_WATERMARKS)).context(HIGH_WATERMARKS)?;
    let mut found = BTreeMap::new();
    for line in text.lines().skip(2).filter(|line| !line.starts_with("@crc-")) {
        let words: Vec<_> = line.split(' ').collect();
        ensure!(words.len() == 3, "{HIGH_WATERMARKS}: {line}");
        found.insert((words[0].to_owned(), words[1].parse()?), words[2].parse()?);
    }
    Ok(found)
}
