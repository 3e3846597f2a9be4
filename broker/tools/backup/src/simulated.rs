//! The backup commands with a given client and object store, for the cluster simulation.

use std::sync::Arc;

use goatq_admin::{Admin, ErrorKind};
use goatq_metadata::planted::Planted;
use goatq_objects::Bucket;
use goatq_runtime::re2::{Alphabet, Pattern};
use object_store::ObjectStore;

use super::create::{CreateOptions, create_backup};
use super::manifest::id_at;
use super::prune::{PruneOptions, SWEEP_LIMIT};
use super::repository::Repository;
use super::restore::{RestoreOptions, restore_backup};
use super::{Meter, Selection, failed};

const PARALLEL: usize = 4;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

/// One run of `goatq backup`. A backup is identified by its time in milliseconds.
pub struct BackupCommand {
    admin: Admin,
    bucket: Bucket,
    planted: Option<Planted>,
}

impl BackupCommand {
    /// Sends no request yet.
    pub fn new(admin: Admin, store: Arc<dyn ObjectStore>) -> Self {
        Self { admin, bucket: Bucket::new(store), planted: None }
    }

    /// Plants a defect in the command.
    #[must_use]
    pub fn with_planted(self, planted: Option<Planted>) -> Self {
        Self { planted, ..self }
    }

    /// Backs up the topics that match a pattern, and returns the backup if it passes verification.
    ///
    /// # Errors
    /// Fails if the cluster or the store is unavailable.
    pub async fn create(&self, topics: &str, full: bool) -> Outcome<Option<i64>> {
        let selection = select(topics)?;
        let location = "backup".to_owned();
        let meter = Meter::default();
        let options = CreateOptions { selection, full, parallel: PARALLEL, location, planted: self.planted };
        let id = create_backup(&self.admin, &self.bucket, &options, &meter).await?.backup.id;
        let time_ms = id.parse::<jiff::Timestamp>()?.as_millisecond();
        let verified = self.repository().await?.verify(vec![id], PARALLEL, &meter).await;
        Ok(verified.problems.is_empty().then_some(time_ms))
    }

    /// Restores a topic to local disks under a new name and without retention, unless an earlier run has.
    ///
    /// # Errors
    /// Fails if the cluster or the store is unavailable. Another run continues the restore.
    pub async fn restore(&self, backup: i64, at_ms: Option<i64>, topic: &str, new_name: &str) -> Outcome<()> {
        let configs = [("remote.storage.enable", "false"), ("retention.ms", "-1")];
        let options = RestoreOptions {
            selection: select(topic)?,
            included: Vec::new(),
            backup: Some(id_at(backup)),
            at_ms,
            rename_to: Some(new_name.to_owned()),
            replication_factor: None,
            configs: configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            include_deleted: false,
            allow_gaps: false,
            apply_retention: false,
            allow_schema_conflicts: false,
            dry_run: false,
            parallel: PARALLEL,
            now_ms: backup,
        };
        match restore_backup(&self.admin, &self.repository().await?, &options, &Meter::default()).await {
            Err(error) if error.kind != ErrorKind::AlreadyExists => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Deletes all but the newest `keep` backups, and the objects that only those need.
    ///
    /// # Errors
    /// Fails if the cluster or the store is unavailable.
    pub async fn prune(&self, keep: usize) -> Outcome<()> {
        let repository = self.repository().await?;
        let options = PruneOptions { keep, sweep_limit: SWEEP_LIMIT, parallel: PARALLEL, ..PruneOptions::default() };
        Ok(repository.prune(&repository.plan_prune(&options).await?, PARALLEL).await?)
    }

    async fn repository(&self) -> Outcome<Repository> {
        Ok(Repository::open(&self.bucket, &self.admin.cluster().await?.id).await?)
    }
}

fn select(topics: &str) -> Outcome<Selection> {
    let topics = vec![(topics.to_owned(), Pattern::new(topics, Alphabet::Unicode).map_err(failed)?)];
    Ok(Selection { topics, excluded_topics: Vec::new(), skipped: Vec::new() })
}
