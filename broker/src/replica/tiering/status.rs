//! The state of a broker's tiered storage, for metrics and `cluster doctor`.

use serde::{Deserialize, Serialize};

use super::{Job, Tiering};

/// Most partitions that a status describes in each list.
const MAX_EXAMPLES: usize = 100;
/// A partition with more sealed segments to upload is falling behind.
const MAX_WAITING_SEGMENTS: usize = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TieringStatus {
    /// Why the last probe of the store failed.
    pub(crate) store_error: Option<String>,
    pub(crate) probe_seconds: f64,
    /// Bytes of the remote records of the partitions that the broker leads.
    pub(crate) remote_bytes: i64,
    /// Bytes of their sealed segments that are not uploaded.
    pub(crate) copy_lag_bytes: i64,
    pub(crate) failing_partitions: i64,
    /// Jobs whose last run failed.
    pub(crate) failures: Vec<String>,
    /// Missing and corrupt objects that fetches have found.
    pub(crate) damage: Vec<String>,
    /// Partitions whose uploads are falling behind.
    pub(crate) lagging: Vec<String>,
}

impl Job {
    fn name(self) -> &'static str {
        match self {
            Self::Upload => "upload",
            Self::LocalRetention => "local retention",
            Self::Retention => "retention",
            Self::CleanUp => "clean-up",
            Self::Restart => "new replica",
        }
    }
}

impl Tiering {
    pub(crate) fn status(&self) -> TieringStatus {
        let probe = self.state.probe.lock().clone();
        let mut status = TieringStatus {
            store_error: probe.error,
            probe_seconds: probe.duration.as_secs_f64(),
            ..Default::default()
        };
        let tasks: Vec<_> = self.state.tasks.lock().values().cloned().collect();
        for task in tasks {
            let (partition, Some(remote)) = (&task.partition, task.partition.remote()) else { continue };
            let failure = task
                .failures
                .lock()
                .first_key_value()
                .map(|(job, error)| format!("{partition:?} ({}: {error})", job.name()));
            let damage = remote.damage().map(|(offset, error)| format!("{partition:?} at offset {offset} ({error})"));
            status.failing_partitions += i64::from(failure.is_some() || damage.is_some());
            status.failures.extend(failure.filter(|_| status.failures.len() < MAX_EXAMPLES));
            status.damage.extend(damage.filter(|_| status.damage.len() < MAX_EXAMPLES));
            if !task.leads || !remote.enabled {
                continue;
            }
            let entries = &remote.manifest.entries;
            if let Some((oldest, last)) = task.oldest.lock().as_ref().or(entries.first()).zip(entries.last()) {
                status.remote_bytes += (last.end_position - oldest.base_position).max(0);
            }
            let (mut waiting, copies) = (partition.log().segment_spans(), !self.topic_config(partition).copy_disabled);
            waiting.pop();
            waiting.retain(|(offsets, _)| copies && offsets.end > remote.manifest.end_offset());
            status.copy_lag_bytes += waiting.iter().map(|(_, bytes)| bytes.cast_signed()).sum::<i64>();
            if waiting.len() > MAX_WAITING_SEGMENTS && status.lagging.len() < MAX_EXAMPLES {
                status.lagging.push(format!("{partition:?} ({} segments)", waiting.len()));
            }
        }
        status
    }
}
