//! Finds the acknowledged records on a disk by reading its files.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::record::{Limits, split};
use goatq_storage::io::sim::SimDisk;
use goatq_storage::io::{Disk, read_small_file};
use goatq_storage::log_dir::{CLUSTER_METADATA_DIR, LogDir, LogDirConfig, parse_partition_dir};

use crate::machine::DATA;
use goatq_traffic::LOAD;
use goatq_traffic::checks::Replica;
use goatq_traffic::history::Value;

/// Larger than any segment of a simulation run.
pub(super) const MAX_FILE_BYTES: usize = 16 << 20;

/// The acknowledged records that are durable in a node's data directory.
#[derive(Default)]
pub(super) struct Copies {
    /// By topic, including quarantined folders and records saved before a truncation.
    pub(super) all: BTreeSet<(String, Value)>,
    /// Those in the partition logs of the load.
    pub(super) served: BTreeSet<Value>,
}

impl Copies {
    pub(super) fn read(disk: &SimDisk, acknowledged: &BTreeSet<Value>) -> Result<Self, String> {
        let read = || -> io::Result<Self> {
            let (disk, mut copies) = (after_journal_replay(disk)?, Self::default());
            for folder in list(&disk, Path::new(DATA))? {
                if !folder.is_dir || folder.name == CLUSTER_METADATA_DIR || folder.name.ends_with("-delete") {
                    continue;
                }
                let (path, topic) =
                    (Path::new(DATA).join(&folder.name), folder.name.split('-').next().unwrap_or_default());
                let live = &values(&disk, &path)? & acknowledged;
                let saved = &values(&disk, &path.join("truncated"))? & acknowledged;
                copies.all.extend(live.union(&saved).map(|value| (topic.to_owned(), *value)));
                if parse_partition_dir(&folder.name).is_some_and(|(topic, _)| topic == LOAD) {
                    copies.served.extend(live);
                }
            }
            Ok(copies)
        };
        read().map_err(|error| format!("cannot read a disk: {error}"))
    }
}

/// Returns the topic and value of each record with a valid CRC, in segments and in what a node has set aside.
pub(super) fn intact_records(disk: &SimDisk) -> io::Result<BTreeSet<(String, Value)>> {
    let mut found = BTreeSet::new();
    for path in super::tree::paths(disk)? {
        let folder = path.iter().nth(2).and_then(|folder| folder.to_str()).unwrap_or_default();
        let has_records = path.extension().is_some_and(|it| it == "log" || it == "aside" || it == "swap");
        if !has_records || folder.starts_with(CLUSTER_METADATA_DIR) || folder.ends_with("-delete") {
            continue;
        }
        let topic = folder.split('-').next().unwrap_or_default();
        let mut rest = Bytes::from(disk.inspect(&path)?);
        while !rest.is_empty() {
            let batch = split(&rest).next().and_then(Result::ok).filter(|batch| batch.verify_crc().is_ok());
            let records = batch.iter().flat_map(|batch| batch.records(Limits::default())).flatten();
            found.extend(records.filter_map(|record| Some((topic.to_owned(), Value::from_bytes(&record.value?)?))));
            rest = rest.slice(batch.map_or(1, |batch| batch.size())..);
        }
    }
    Ok(found)
}

/// Returns a copy of the disk on which every durable record is in its segment.
pub(super) fn after_journal_replay(disk: &SimDisk) -> io::Result<SimDisk> {
    let copy = disk.crash_image();
    if let Some(identity) = LogDir::identity(&copy, Path::new(DATA)).map_err(io::Error::other)? {
        let config = LogDirConfig {
            cluster_id: identity.cluster_id,
            node_id: identity.node_id,
            fresh_directory_id: Uuid::ZERO,
            reserve: Default::default(),
            caches: Default::default(),
            recovery_threads: 1,
            journal: Default::default(),
            journal_options: None,
        };
        LogDir::open(Arc::new(copy.clone()), Path::new(DATA), config).map_err(io::Error::other)?;
    }
    Ok(copy)
}

fn list(disk: &SimDisk, folder: &Path) -> io::Result<Vec<goatq_storage::io::Entry>> {
    if disk.exists(folder)? { disk.list(folder) } else { Ok(Vec::new()) }
}

fn values(disk: &SimDisk, folder: &Path) -> io::Result<BTreeSet<Value>> {
    let mut values = BTreeSet::new();
    for file in list(disk, folder)?.into_iter().filter(|file| file.name.ends_with(".log")) {
        let mut segment = Replica::default();
        // A torn tail ends the segment, as it does in recovery.
        segment.add_batches(&read_small_file(disk, &folder.join(file.name), MAX_FILE_BYTES)?.into()).ok();
        values.extend(segment.records.values().filter_map(|record| record.value));
    }
    Ok(values)
}
