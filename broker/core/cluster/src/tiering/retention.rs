//! Retention of a tiered partition. The leader moves the log start offset in the manifest, and each replica deletes its
//! own copies of remote records.

use std::sync::atomic::Ordering;

use goatq_metadata::decide::undelete::is_in_grace;
use goatq_metadata::record::RemoteEntry;
use goatq_partition::remote::RemoteLog;

use super::check::Check;
use super::{ReplicaTask, Result, TierError, Tiering};

impl Tiering {
    /// Applies `retention.ms` and `retention.bytes` to the whole log, uploaded or not.
    pub(super) async fn expire(&self, task: &ReplicaTask) -> Result<()> {
        let Some(remote) = task.remote() else {
            *task.oldest.lock() = None;
            return Ok(());
        };
        let partition = &task.partition;
        let config = task.partition.config();
        let (ms, bytes) = if config.delete { (config.log.retention_ms, config.log.retention_bytes) } else { (-1, -1) };
        let is_spared = is_in_grace(&self.controller.image(), partition.topic_id(), self.clock.wall_ms());
        let Some(ms) = self.applicable_ms(task, if is_spared { -1 } else { ms }) else { return Ok(()) };
        let (expired, oldest) = self.expired_end(task, &remote, ms, bytes).await?;
        let mut expired = partition.without_jobs(expired);
        if partition.queue_config().is_some() && expired > partition.local_start_offset() {
            let (by_size, _) = self.expired_end(task, &remote, -1, bytes).await?;
            expired = self.without_held(task, expired, by_size).await?;
        }
        let source_start =
            if partition.is_mirrored() { partition.tier.source_start.load(Ordering::Relaxed) } else { 0 };
        let start = expired.max(source_start).min(partition.high_watermark());
        if start > partition.log_start_offset() {
            self.change(partition, task.leader_epoch, start, None).await?;
            tracing::info!(?partition, start, "retention advanced the log start offset of a tiered partition");
        }
        *task.oldest.lock() = oldest.filter(|oldest| oldest.base_offset <= partition.log_start_offset());
        Ok(())
    }

    /// Returns `ms` plus the clock's delay, or no time limit while the clock may not decide on deletions. Then it
    /// returns `None` for a queue, whose size limit depends on the time as well.
    fn applicable_ms(&self, task: &ReplicaTask, ms: i64) -> Option<i64> {
        match self.clock.deletion_delay_ms() {
            Some(_) if ms < 0 => Some(ms),
            Some(delay_ms) => Some(ms.saturating_add(delay_ms)),
            None => task.partition.queue_config().is_none().then_some(-1),
        }
    }

    /// Returns the offset below which segments exceed a limit, and the first remote segment that does not.
    async fn expired_end(
        &self,
        task: &ReplicaTask,
        remote: &RemoteLog,
        ms: i64,
        bytes: i64,
    ) -> Result<(i64, Option<RemoteEntry>)> {
        let manifest = &remote.manifest;
        let now_ms = self.clock.wall_ms();
        let spans = task.partition.log().segment_spans();
        let local: u64 =
            spans.iter().filter(|(offsets, _)| offsets.start >= manifest.end_offset()).map(|(_, bytes)| bytes).sum();
        let end_position = manifest.entries.last().map_or(0, |last| last.end_position).saturating_add_unsigned(local);
        let is_retained = |entry: &RemoteEntry| {
            (bytes < 0 || end_position - entry.end_position < bytes) && !has_expired(entry, ms, now_ms)
        };
        // While the oldest segment stays, the store is not needed.
        let is_first = |entry: &RemoteEntry| !manifest.entries.is_empty() && entry.end_offset > manifest.start_offset;
        let known = task.oldest.lock().filter(|oldest| is_first(oldest) && is_retained(oldest));
        if let Some(oldest) = if known.is_some() { known } else { remote.find(0, is_retained).await? } {
            return Ok((oldest.base_offset, Some(oldest)));
        }
        let local_end = self
            .on_disk(task, move |partition, now_ms| {
                partition.log().expired_end(ms, bytes, now_ms, partition.high_watermark())
            })
            .await?;
        // If an upload was recorded meanwhile, the local start offset may have passed records that are still retained.
        let is_current = task.remote().is_some_and(|now| now.manifest.revision == manifest.revision);
        Ok((manifest.end_offset().max(if is_current { local_end } else { 0 }), None))
    }

    /// Applies `local.retention.ms` and `local.retention.bytes`.
    pub(super) async fn delete_local(&self, task: &ReplicaTask) -> Result<()> {
        let Some(remote) = task.remote() else { return Ok(()) };
        let config = self.topic_config(&task.partition);
        self.delete_below(task, remote.manifest.start_offset.min(task.partition.high_watermark())).await?;
        if config.copy_disabled || !config.enabled {
            return Ok(());
        }
        let Some(ms) = self.applicable_ms(task, config.local_retention_ms) else { return Ok(()) };
        let remote_end = remote.manifest.end_offset();
        let due = self.on_disk(task, move |partition, now_ms| {
            let log = partition.log();
            let high_watermark = partition.high_watermark();
            let due = log.expired_end(ms, config.local_retention_bytes, now_ms, high_watermark)?;
            // Only a sealed segment is uploaded. While earlier ones wait, it may as well grow.
            if partition.is_leader()
                && log
                    .segment_spans()
                    .last()
                    .is_some_and(|(active, _)| active.start <= remote_end.max(log.log_start_offset()))
            {
                log.seal_at(due, now_ms)?;
            }
            Ok(due)
        });
        let covered_end = self.covered_end(&mut task.covered.lock(), remote_end)?;
        let mut due = due.await?.min(covered_end);
        if task.partition.queue_config().is_some() {
            // Without `retention.ms`, a delayed record would stay on disk for ever.
            let by_size = if task.partition.config().log.retention_ms < 0 { due } else { 0 };
            due = self.without_held(task, due, by_size).await?;
        }
        // The local log always starts where a remote segment ends, because a new replica needs the producer state there.
        while task.partition.local_start_offset() < due
            && let Some(segment) = remote.segment_at(task.partition.local_start_offset()).await?
            && segment.end_offset <= due
        {
            self.check_before_deletion(task, &remote, &segment).await?;
            self.delete_below(task, segment.end_offset).await?;
        }
        Ok(())
    }

    /// Checks that the store has a segment whose local copy is about to go. The leader reads all of it, so its copy is
    /// there for a repair. A follower reads the footer, unless it knows of damage or has no leader.
    async fn check_before_deletion(&self, task: &ReplicaTask, remote: &RemoteLog, segment: &RemoteEntry) -> Result<()> {
        let key = (task.partition.topic_id(), task.partition.index(), segment.id);
        let needs_all = task.leads || !task.has_leader || self.state.damaged.lock().contains_key(&key);
        if needs_all || remote.open_one(segment, None).await.is_err() {
            let _permit = self.state.readbacks.acquire().await;
            if !Box::pin(self.check_and_repair(task, remote, segment, Check::Urgent)).await? {
                return Err(TierError::Unrepaired(segment.base_offset));
            }
        }
        self.check_store().await
    }

    /// Lowers `end` to the first record that a queue still needs. Such records stay on the replicas.
    async fn without_held(&self, task: &ReplicaTask, end: i64, by_size: i64) -> Result<i64> {
        let stop = task.stop.clone();
        let delay_ms = self.clock.deletion_delay_ms().unwrap_or(0);
        self.on_disk(task, move |partition, now_ms| {
            partition.deletable_end(end, by_size, now_ms.saturating_sub(delay_ms), || stop.is_cancelled())
        })
        .await
    }

    /// Moves the local start offset, and deletes the segments below it.
    pub(super) async fn delete_below(&self, task: &ReplicaTask, offset: i64) -> Result<()> {
        let now = self.clock.monotonic();
        self.on_disk(task, move |partition, now_ms| {
            let log = partition.log();
            let start = log.advance_start_offset(offset, partition.high_watermark())?;
            log.retain(now_ms, start.min(partition.apply_holds(now))).map(drop)
        })
        .await
    }
}

fn has_expired(entry: &RemoteEntry, retention_ms: i64, now_ms: i64) -> bool {
    retention_ms >= 0 && entry.retention_timestamp < now_ms.saturating_sub(retention_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_segment_stays_for_its_whole_retention() {
        let entry = RemoteEntry { max_timestamp: -1, retention_timestamp: 1_000, ..RemoteEntry::default() };
        assert_eq!([1_100, 1_101].map(|now_ms| has_expired(&entry, 100, now_ms)), [false, true]);
        assert!(!has_expired(&entry, -1, i64::MAX));
    }
}
