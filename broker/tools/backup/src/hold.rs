//! Makes every broker keep the records that a running backup has yet to copy.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use goatq_admin::{Admin, Result, Target};
use goatq_metadata::planted::Planted;
use goatq_protocol::Uuid;
use goatq_rpc::backup::{BackupCall, HeldPartitions, ReadHeld};
use tokio::time::{sleep, timeout};

use super::calls::{backup_call, backup_exchange, is_unknown_call};
use super::copy::Job;
use super::{failed, new_id};

/// How often a backup renews its hold, and how long it waits for a broker then.
const RENEW_INTERVAL: Duration = Duration::from_secs(3);

pub(super) struct Hold<'a> {
    admin: &'a Admin,
    id: Uuid,
    /// `None` for all partitions, until the backup is planned.
    partitions: RefCell<Option<HeldPartitions>>,
    /// Whether compacted partitions remain to be copied.
    pub(super) pauses_compaction: Cell<bool>,
    /// Whether the defect is planted that holds nothing, and omits what is deleted.
    pub(super) omits_deleted: bool,
}

impl<'a> Hold<'a> {
    pub(super) fn new(admin: &'a Admin, planted: Option<Planted>) -> Result<Self> {
        let omits_deleted = planted.is_some_and(Planted::omits_deleted_records);
        Ok(Self { admin, id: new_id()?, partitions: RefCell::new(None), pauses_compaction: true.into(), omits_deleted })
    }

    /// Holds only these partitions from the next renewal on.
    pub(super) fn limit_to(&self, jobs: &[Job]) {
        let mut partitions = HeldPartitions::new();
        for job in jobs {
            partitions.entry(job.topic_id).or_default().insert(job.partition);
        }
        self.partitions.replace(Some(partitions));
    }

    /// Lets go of a partition with the next renewal.
    pub(super) fn finish(&self, job: &Job) {
        if let Some(indexes) = self.partitions.borrow_mut().as_mut().and_then(|held| held.get_mut(&job.topic_id)) {
            indexes.remove(&job.partition);
        }
    }

    /// Returns the broker's wall-clock time, unless it knows no holds and has nothing to pause.
    async fn renew_on(&self, broker: i32) -> Result<Option<i64>> {
        let call = async |call| backup_call(self.admin, Target::Broker(broker), &call, Bytes::new()).await.map(Some);
        if !self.omits_deleted {
            let partitions = self.partitions.borrow().clone();
            match call(BackupCall::Hold { backup: self.id, partitions }).await {
                Err(error) if is_unknown_call(&error) => {}
                renewed => return renewed,
            }
        }
        if self.pauses_compaction.get() { call(BackupCall::PauseCompaction).await } else { Ok(None) }
    }

    /// Renews the hold on all live brokers, and returns the latest of their wall-clock times.
    pub(super) async fn renew(&self) -> Result<i64> {
        let attempt = || async {
            let brokers = self.admin.cluster().await?.live_brokers();
            try_join_all(brokers.into_iter().map(|id| self.renew_on(id))).await
        };
        let clocks = self.admin.retrying(attempt).await?;
        clocks.into_iter().flatten().max().ok_or_else(|| failed("no broker is available"))
    }

    /// Renews the hold on the brokers that respond. The copy notices what the others delete.
    async fn try_renew(&self) {
        let renewals = self.admin.known_brokers().into_iter().map(|id| self.renew_on(id));
        let _ = timeout(RENEW_INTERVAL, join_all(renewals)).await;
    }

    pub(super) async fn keep(&self) -> Infallible {
        loop {
            let learn_brokers = timeout(RENEW_INTERVAL, self.admin.try_cluster());
            let _ = tokio::join!(learn_brokers, self.try_renew(), sleep(RENEW_INTERVAL));
        }
    }

    /// Ends the hold. It expires on a broker that does not respond.
    pub(super) async fn release(&self) {
        self.limit_to(&[]);
        self.pauses_compaction.set(false);
        self.try_renew().await;
    }

    /// Reads records below the log start offset. Returns `None` if the leader does not hold them.
    pub(super) async fn read(&self, leader: Target, job: &Job, offset: i64) -> Result<Option<Bytes>> {
        let read = ReadHeld { backup: self.id, topic_id: job.topic_id, partition: job.partition, offset };
        match backup_exchange::<bool>(self.admin, leader, &BackupCall::ReadHeld(read), Bytes::new()).await {
            Err(error) if is_unknown_call(&error) => Ok(None),
            response => response.map(|(is_held, records)| is_held.then_some(records)),
        }
    }

    /// Returns whether the broker has begun to compact the partition after that time, despite the hold.
    pub(super) async fn has_compacted(&self, broker: Target, job: &Job, after_ms: i64) -> Result<bool> {
        let call = BackupCall::LastCompaction { topic_id: job.topic_id, partition: job.partition };
        match backup_call::<Option<i64>>(self.admin, broker, &call, Bytes::new()).await {
            Err(error) if is_unknown_call(&error) => Ok(false),
            started_ms => Ok(started_ms? > Some(after_ms)),
        }
    }
}
