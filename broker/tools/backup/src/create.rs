//! Creates a backup: fixes its time and end offsets, copies what the last one lacks, and writes the manifest.

mod plan;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::{Admin, Result};
use goatq_metadata::decide::backups::RecordBackup;
use goatq_metadata::planted::Planted;
use goatq_objects::Bucket;
use goatq_rpc::backup::BackupCall;
use serde::Serialize;
use tokio::time::sleep;

use super::calls::{Leaders, backup_call_any, require_backups};
use super::copy::{Copier, Job};
use super::draft::Draft;
use super::history::LEFT_OUT;
use super::hold::Hold;
use super::manifest::{Manifest, Overview, id_at};
use super::repository::Repository;
use super::{Meter, Selection};
use plan::{Plan, plan_backup};

/// How often a running backup records its progress.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

pub struct CreateOptions {
    pub selection: Selection,
    /// Reuse no segment of an earlier backup.
    pub full: bool,
    pub parallel: usize,
    /// The name under which the cluster reports the age of the backup.
    pub location: String,
    pub planted: Option<Planted>,
}

#[derive(Debug, Serialize)]
pub struct Created {
    #[serde(flatten)]
    pub backup: Overview,
    pub copied_bytes: u64,
    pub warnings: Vec<String>,
}

/// Runs `background` until `work` completes.
async fn alongside<T>(work: impl Future<Output = T>, background: impl Future<Output = Infallible>) -> T {
    tokio::select! {
        biased;
        result = work => result,
        never = background => match never {},
    }
}

pub async fn create_backup(admin: &Admin, bucket: &Bucket, options: &CreateOptions, meter: &Meter) -> Result<Created> {
    require_backups(admin).await?;
    let repository = &Repository::open(bucket, &admin.cluster().await?.id).await?;
    let hold = Hold::new(admin, options.planted)?;
    let created = alongside(Box::pin(create_held(admin, repository, options, &hold, meter)), hold.keep()).await;
    hold.release().await;
    created
}

async fn create_held(
    admin: &Admin,
    repository: &Repository,
    options: &CreateOptions,
    hold: &Hold<'_>,
    meter: &Meter,
) -> Result<Created> {
    let plan = admin.retrying(|| plan_backup(admin, &repository.cluster_id, options, hold)).await?;
    let Plan { manifest, mut jobs, topic_ids, series, last_ms, mut warnings } = plan;
    hold.limit_to(&jobs);
    let draft = &Draft::begin(repository, (manifest, &mut jobs), series.is_some(), options.parallel).await?;
    let is_remembered = draft.previous().and_then(|previous| previous.is_remembered(series.as_ref()));
    if let Some(reason) = draft.previous().and_then(|previous| previous.discontinuity(is_remembered, &topic_ids)) {
        draft.report_loss(reason).await?;
    }
    if draft.previous().is_some_and(|previous| previous.has_more_topics(&draft.manifest.borrow(), &topic_ids)) {
        draft.report_loss(LEFT_OUT).await?;
    }
    if !options.selection.excluded_topics.is_empty() {
        warnings.extend(options.selection.idle_exclusions(admin.topics(None).await?.iter().map(|it| &*it.name)));
    }
    warnings.extend(check_location(repository, draft, last_ms));
    meter.total.set(jobs.iter().map(|job| job.end.abs_diff(job.copy(&draft.manifest.borrow()).end_offset())).sum());
    let is_own = draft.is_own(series.as_ref());
    let copier = Copier { admin, leaders: Leaders::new(admin), hold, draft, is_own, meter };
    copier.leaders.preload().await?;
    // A checkpoint only saves work, so its failure is no error.
    let checkpoints = async {
        loop {
            sleep(CHECKPOINT_INTERVAL).await;
            let _ = draft.checkpoint().await;
        }
    };
    let deleted = match alongside(copy_all(&copier, &jobs, options.parallel), checkpoints).await {
        Ok(deleted) => deleted,
        Err(error) => {
            let _ = draft.checkpoint().await;
            return Err(error);
        }
    };
    draft.confirm(jobs.iter().filter(|job| !deleted.contains(&job.name)).collect()).await?;
    let mut manifest = draft.manifest.borrow().clone();
    manifest.topics.retain(|topic| !deleted.contains(&topic.description.name));
    let unrecorded = publish(admin, draft, &manifest, &options.location).await?;
    warnings.extend(draft.warnings.take());
    warnings.extend(deleted.iter().map(|name| format!("topic {name} was deleted during the backup and is left out")));
    warnings.extend(unrecorded);
    Ok(Created { backup: manifest.overview(), copied_bytes: meter.bytes.get(), warnings })
}

/// Writes the manifest, and records the backup in the cluster. Returns a warning if the controller is unavailable.
async fn publish(admin: &Admin, draft: &Draft<'_>, manifest: &Manifest, location: &str) -> Result<Option<String>> {
    let ((series, announced_ms), time_ms) = (draft.series()?, manifest.time_ms);
    let record = async |is_complete| {
        let call = BackupCall::Record(RecordBackup { series, location: location.to_owned(), time_ms, is_complete });
        if draft.is_indexed { backup_call_any(admin, &call).await } else { Ok(()) }
    };
    // In this order, a cluster that continues its history knows every backup that says it was announced.
    let mut recorded = record(false).await;
    draft.publish(manifest, (series, if recorded.is_ok() { Some(time_ms) } else { announced_ms })).await?;
    if recorded.is_ok() {
        recorded = record(true).await;
    }
    Ok(recorded.err().map(|error| format!("the backup is whole, but goatq_backup_age_seconds ignores it: {error}")))
}

/// Warns if the location lacks the backup that the cluster made there at `last_ms`, or its newest backup is corrupt.
fn check_location(repository: &Repository, draft: &Draft<'_>, last_ms: Option<i64>) -> Option<String> {
    let newest = repository.newest().ok();
    if let Some(last) = last_ms.map(id_at).filter(|last| Some(last.as_str()) > newest) {
        return Some(format!(
            "the location lacks this cluster's backup {last}; check that it is the right one, and mounted"
        ));
    }
    let corrupt = newest.filter(|newest| draft.previous().is_none_or(|previous| previous.head.id() != *newest));
    corrupt.map(|id| format!("backup {id} is corrupt, so this backup does not extend it"))
}

/// Copies the compacted partitions and then the others. Returns the topics that were deleted meanwhile.
async fn copy_all(copier: &Copier<'_>, jobs: &[Job], parallel: usize) -> Result<BTreeSet<String>> {
    let deleted = RefCell::new(BTreeSet::new());
    let copy = async |job: &Job| {
        if deleted.borrow().contains(&job.name) {
            return Ok(());
        }
        let result = copier.copy(job).await;
        copier.hold.finish(job);
        if result.is_err() && copier.leaders.is_deleted(&job.name, job.topic_id).await {
            deleted.borrow_mut().insert(job.name.clone());
            return Ok(());
        }
        result
    };
    for compacted in [true, false] {
        copier.hold.pauses_compaction.set(compacted);
        let jobs = jobs.iter().filter(|job| job.is_compacted == compacted);
        stream::iter(jobs).map(Ok).try_for_each_concurrent(parallel, &copy).await?;
    }
    Ok(deleted.take())
}
