//! Purges the backlog of a queue, and finds what a change of configs would remove from it.

use std::cell::Cell;
use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_metadata::format::Gate;
use goatq_rpc::queue_backlog::{PREVIEW, PURGE, ProposedConfig, QueueBacklogRequest, QueueBacklogResponse, VERSION};

use super::error::check_partition;
use super::queues::QueuePartition;
use super::{Admin, ErrorKind, Result, Target};

/// Partitions in progress at a time.
pub const PARALLEL: usize = 16;

/// What a change of configs would remove from a backlog.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Losses {
    pub(crate) certain: i64,
    /// The records that the leaders could not examine.
    pub(crate) possible: i64,
}

pub fn request(operation: i8, group: &str, topic: &str, partition: i32) -> QueueBacklogRequest {
    QueueBacklogRequest { operation, group: group.into(), topic: topic.into(), partition, ..Default::default() }
}

impl Admin {
    /// Returns whether the cluster has registered queues and serves QueueBacklog.
    pub async fn keeps_jobs(&self) -> Result<bool> {
        Ok(self.format_levels().await?.0 >= Gate::KeptJobs.level())
    }

    /// Sends a request once.
    pub async fn backlog(&self, target: Target, request: &QueueBacklogRequest) -> Result<QueueBacklogResponse> {
        let response = self.send(target, request, VERSION).await?;
        check_partition(&request.topic, request.partition, response.error_code, response.error_message.as_deref())?;
        Ok(response)
    }

    async fn ask_leader(&self, request: QueueBacklogRequest) -> Result<QueueBacklogResponse> {
        self.retrying(|| async {
            let leader = self.topic(&request.topic).await?.leader(request.partition)?;
            self.backlog(Target::Broker(leader), &request).await
        })
        .await
    }

    /// Finishes the records of a topic that no worker of the queue holds. Returns their number for each partition.
    /// Sets `is_uncounted` if an attempt has failed that may have finished some.
    pub(crate) async fn purge_queue(
        &self,
        group: &str,
        topic: &str,
        is_uncounted: &Cell<bool>,
    ) -> Result<Vec<Result<i64>>> {
        let partitions = stream::iter(self.topic(topic).await?.indexes());
        let purges = partitions.map(|partition| {
            self.changing(move || async move {
                let leader = Target::Broker(self.topic(topic).await?.leader(partition)?);
                let purged = self.backlog(leader, &request(PURGE, group, topic, partition)).await;
                purged.inspect_err(|error| is_uncounted.set(is_uncounted.get() || error.leaves_doubt()))
            })
        });
        Ok(purges.buffered(PARALLEL).map_ok(|purged| purged.records).collect().await)
    }

    /// Returns what `changes` to group and topic configs would remove from the partitions.
    pub(crate) async fn preview_losses(
        &self,
        partitions: &[QueuePartition],
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<Losses> {
        let propose = |(name, value): (&String, &Option<String>)| ProposedConfig {
            name: name.as_str().into(),
            value: value.as_deref().map(Into::into),
        };
        let (configs, can_preview): (Vec<_>, _) = (changes.iter().map(propose).collect(), self.keeps_jobs().await?);
        let previews = stream::iter(partitions).filter(|row| std::future::ready(row.depth > 0)).map(async |row| {
            let unexamined = Losses { certain: 0, possible: row.depth };
            if !can_preview {
                return Ok(unexamined);
            }
            let request = request(PREVIEW, &row.group, &row.topic, row.partition);
            match self.ask_leader(QueueBacklogRequest { configs: configs.clone(), ..request }).await {
                // The user may not read the records, or the share group is not a queue yet.
                Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::Invalid) => Ok(unexamined),
                found => found.map(|found| Losses { certain: found.records, possible: found.unexamined }),
            }
        });
        let add = async |all: Losses, one: Losses| {
            Ok(Losses { certain: all.certain + one.certain, possible: all.possible + one.possible })
        };
        previews.buffer_unordered(PARALLEL).try_fold(Losses::default(), add).await
    }
}
