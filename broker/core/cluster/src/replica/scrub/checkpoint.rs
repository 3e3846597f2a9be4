//! `.goatq-scrub`: the scrubber's progress in a log directory, in JSON. Without the file, a new pass starts.

use std::io;
use std::ops::Range;
use std::time::Duration;

use goatq_storage::io::{read_small_file, replace_file};
use serde::{Deserialize, Serialize};

use super::read::Directory;
use super::{Finding, FindingKind, ReplicaId, Scrubber};

const FILE_NAME: &str = ".goatq-scrub";
const MAX_BYTES: usize = 1 << 20;
/// Further findings have to wait for the next pass after a restart.
const MAX_SAVED_FINDINGS: usize = 1000;

/// Times are wall-clock times.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(super) created_ms: i64,
    pub(super) started_ms: Option<i64>,
    pub(super) completed_ms: Option<i64>,
    /// Where the pass in progress continues.
    pub(super) position: Option<Position>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) id: ReplicaId,
    pub(super) offsets: Range<i64>,
}

#[derive(Serialize, Deserialize)]
struct Content {
    checkpoint: Checkpoint,
    findings: Vec<Position>,
}

impl Checkpoint {
    /// Returns the time until a pass is due. A clock that was far ahead does not postpone it.
    pub(super) fn due_in(&self, now_ms: i64, interval: Duration) -> Duration {
        let started_ms = self.started_ms.filter(|_| self.position.is_none());
        started_ms.map_or(Duration::ZERO, |ms| interval.saturating_sub(Duration::from_millis(now_ms.abs_diff(ms))))
    }
}

impl Scrubber {
    /// Returns the findings in a directory, and forgets those of replicas that have left the node.
    pub(super) fn findings_in(&self, dir: &Directory) -> Vec<(ReplicaId, Finding)> {
        let mut found = Vec::new();
        self.findings.lock().retain(|id, finding| {
            let Some(partition) = self.partition(*id) else { return false };
            found.extend(dir.holds(&partition).then(|| (*id, finding.clone())));
            true
        });
        found
    }

    pub(super) async fn load(&self, dir: &Directory) {
        let log_dir = dir.log_dir.clone();
        let read = move || -> io::Result<Content> {
            Ok(serde_json::from_slice(&read_small_file(
                &**log_dir.disk(),
                &log_dir.path().join(FILE_NAME),
                MAX_BYTES,
            )?)?)
        };
        match dir.run(read).await.map_err(io::Error::other).flatten() {
            Ok(Content { checkpoint, findings }) => {
                *dir.checkpoint.lock() = checkpoint;
                let kind = FindingKind::Unchecked("it had a finding before the restart".to_owned());
                let finding = |offset| Finding { offset, kind: kind.clone(), since: self.now() };
                self.findings.lock().extend(findings.iter().map(|it| (it.id, finding(it.offsets.start))));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::info!(dir = %dir.log_dir.path().display(), %error, "cannot read {FILE_NAME}; the scrubber starts a new pass");
            }
        }
    }

    pub(super) async fn save(&self, dir: &Directory) {
        let _saving = dir.saving.lock().await;
        let mut findings = self.findings_in(dir);
        findings.sort_by_key(|(_, finding)| matches!(finding.kind, FindingKind::Unchecked(_)));
        findings.truncate(MAX_SAVED_FINDINGS);
        let findings =
            findings.iter().map(|(id, finding)| Position { id: *id, offsets: finding.offset..i64::MAX }).collect();
        let content = Content { checkpoint: dir.checkpoint.lock().clone(), findings };
        let log_dir = dir.log_dir.clone();
        let write =
            move || replace_file(&**log_dir.disk(), &log_dir.path().join(FILE_NAME), &serde_json::to_vec(&content)?);
        // A directory that is full, stalled or offline is reported as that.
        if !dir.log_dir.health().is_exhausted()
            && let Ok(Err(error)) = dir.run(write).await
        {
            tracing::warn!(dir = %dir.log_dir.path().display(), %error, "failed to write {FILE_NAME}; the scrubber repeats some work after a restart");
        }
    }
}
