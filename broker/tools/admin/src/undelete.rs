//! Recoverable topics (docs/operate/undelete.md).

use std::slice;

use goatq_metadata::balance::PartitionLoad;
use goatq_metadata::format::Gate;
use goatq_metadata::topic_name::hidden;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::undelete::{DeletedTopic, LIST, PURGE, UNDELETE, UndeleteRequest, VERSION};
use serde::Serialize;

use super::configs::value_of;
use super::error::on_topic;
use super::plan::{figure, span};
use super::topics::PartitionSizes;
use super::{Admin, AdminError, ErrorKind, Result, Target, check};

#[derive(Debug, Serialize)]
pub struct DeletedSummary {
    #[serde(flatten)]
    pub topic: DeletedTopic,
    /// The size of one copy on the brokers' disks. Unknown below format level 6, or if a partition is offline.
    pub bytes: Option<u64>,
}

impl Admin {
    /// Adds their sizes to recoverable topics.
    pub async fn summarize_deleted(&self, topics: Vec<DeletedTopic>) -> Vec<DeletedSummary> {
        let replicas = if topics.is_empty() { None } else { figure(self.own_replicas(None)).await };
        let sizes = PartitionSizes::new(replicas.unwrap_or_default());
        let summary = |topic: DeletedTopic| {
            let name = hidden(topic.id);
            DeletedSummary { bytes: (0..topic.partitions).map(|index| sizes.get(&name, index)).sum(), topic }
        };
        topics.into_iter().map(summary).collect()
    }

    /// Lists the recoverable topics, latest deletion first.
    pub async fn deleted_topics(&self) -> Result<Vec<DeletedTopic>> {
        // Kafka and older releases would close the connection.
        if self.format_levels().await?.0 < Gate::Undelete.level() {
            return Ok(Vec::new());
        }
        self.call_undelete(UndeleteRequest { operation: LIST, ..Default::default() }).await
    }

    /// Says for how long a deleted topic stays recoverable, as far as the user may know.
    pub async fn undelete_hint(&self) -> String {
        const KEY: &str = "deleted.topic.retention.ms";
        match self.any_brokers_configs().await.and_then(|configs| value_of::<i64>(&configs, KEY)) {
            Some(0) => format!("A deletion is final, because {KEY} is 0"),
            Some(ms) => format!("Topics stay recoverable for {}, unless a disk needs the space", span(ms)),
            None => format!("Topics stay recoverable only if {KEY} was set at their deletion"),
        }
    }

    /// Returns the partitions of recoverable topics that have a replica on one of these brokers, under their hidden names.
    pub(crate) async fn deleted_partitions_on(&self, brokers: &[i32]) -> Result<Vec<PartitionLoad>> {
        let topics = if brokers.is_empty() { Vec::new() } else { self.deleted_topics().await? };
        let partitions = topics.into_iter().flat_map(|topic| {
            let all = (0..).zip(topic.assignments);
            let hosted = all.filter(|(_, it)| it.target.iter().chain(&it.removing).any(|id| brokers.contains(id)));
            hosted.map(move |(partition, it)| PartitionLoad {
                topic: hidden(topic.id),
                partition,
                moving: !it.adding.is_empty() || !it.removing.is_empty(),
                replicas: it.target,
                in_sync: it.isr,
                leader: it.leader,
                adding: it.adding,
                bytes: 0,
            })
        });
        Ok(partitions.collect())
    }

    /// Undeletes a topic as `name`. Unless forced, waits until a leader has opened each of its logs.
    pub async fn undelete_topic(&self, topic_id: Uuid, name: &str, force: bool) -> Result<()> {
        self.call_undelete(UndeleteRequest { operation: UNDELETE, topic_id, name: name.into(), force }).await?;
        if force { Ok(()) } else { self.retrying(|| self.check_readable(name)).await }
    }

    pub async fn purge_topic(&self, topic_id: Uuid) -> Result<()> {
        self.call_undelete(UndeleteRequest { operation: PURGE, topic_id, ..Default::default() }).await.map(drop)
    }

    async fn call_undelete(&self, request: UndeleteRequest) -> Result<Vec<DeletedTopic>> {
        self.call_as(request.operation != LIST, Target::Any, &request, VERSION, |response| {
            check(response.error_code, response.error_message.as_deref())
                .map_err(on_topic("Delete"))
                .map(|()| response.topics)
        })
        .await
    }

    async fn check_readable(&self, name: &str) -> Result<()> {
        let unreadable = |reason: String| AdminError {
            message: format!("topic {name} is undeleted, but cannot be read yet: {reason}. See the brokers' logs"),
            ..ErrorCode::LeaderNotAvailable.into()
        };
        let topic = match self.topic(name).await {
            // Creating a topic does not imply the permission to describe it.
            Err(error) if error.kind == ErrorKind::Denied => return Ok(()),
            topic => topic.map_err(|error| unreadable(error.message))?,
        };
        let (_, ends) = self.log_bounds(slice::from_ref(&topic), false).await;
        let mut missing = topic.indexes();
        missing.retain(|index| ends.get(name, *index).is_none());
        if missing.is_empty() { Ok(()) } else { Err(unreadable(format!("partitions {missing:?} are offline"))) }
    }
}
