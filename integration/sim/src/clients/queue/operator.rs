//! The queue's operator: changes its settings, pauses it, and restores it from a backup.

use std::cell::Cell;
use std::time::Duration;

use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use goatq_protocol::message::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::metadata::MetadataRequestTopic;
use goatq_protocol::message::{IncrementalAlterConfigsRequest, MetadataRequest};
use goatq_protocol::{ErrorCode, Uuid};
use rand::RngExt;
use tokio::time::sleep;

use super::{LOCK_MS, QueueLoad};
use crate::simulation::backup::Operator;
use goatq_traffic::client::Client;
use goatq_traffic::share_consumer::GROUP;
use goatq_traffic::{creator, random_sleep};

const GROUP_RESOURCE: i8 = 32;
/// How many requests for jobs a pause lasts at least.
const POLLS_IN_PAUSE: u32 = 8;
const POLL: Duration = Duration::from_millis(20);

impl QueueLoad {
    pub(super) async fn set_configs(&self, client: &mut Client, settings: &[(&str, &str)]) {
        self.shared.history.borrow_mut().trace.note(self.shared.now(), format_args!("group configs: {settings:?}"));
        set_group_configs(client, GROUP, settings).await;
    }

    /// Waits until the topic has another id than the known one.
    pub(super) async fn learn_topic_id(&self, client: &mut Client) {
        learn_topic_id(client, self.topic, &self.topic_id).await;
    }

    /// Changes settings in ways that leave the workers' rules true, while the faults last.
    pub(super) async fn change_settings(&self, mut client: Client) {
        while self.shape.changes_settings && !self.shared.draining() {
            random_sleep(&mut client.rng, 2_000).await;
            let mut choose = |values: [String; 2]| values[client.rng.random_range(0..2)].clone();
            let settings = [
                ("queue.fairness.header", choose(["tenant".into(), String::new()])),
                ("queue.filter", choose(["!skip".into(), "!skip,!other".into()])),
                ("queue.lookahead.records", choose(["12".into(), "20000".into()])),
                ("queue.retry.backoff.ms", choose([1, 2].map(|times| (times * self.backoff_ms).to_string()))),
                ("share.record.lock.duration.ms", choose([0, 700].map(|more| (LOCK_MS + more).to_string()))),
            ];
            let (name, value) = &settings[client.rng.random_range(0..settings.len())];
            self.set_configs(&mut client, &[(name, value)]).await;
        }
    }

    /// Pauses the queue until leaders have sent some workers away, and a while longer.
    pub(super) async fn pause_once(&self, mut client: Client) {
        if !self.shape.pauses {
            return;
        }
        random_sleep(&mut client.rng, 6_000).await;
        self.pause.begin(&self.shared, &mut client).await;
        while self.pause.empty_polls.get() < POLLS_IN_PAUSE {
            sleep(POLL).await;
        }
        random_sleep(&mut client.rng, 4_000).await;
        self.pause.end(&self.shared, &mut client).await;
        // The network may have held back the request of a failed attempt to pause.
        while !self.shared.draining() {
            sleep(POLL).await;
        }
        self.pause.end(&self.shared, &mut client).await;
    }

    /// Counts a producer or a worker as busy, once no restore is in progress.
    pub(super) async fn enter(&self) -> Busy<'_> {
        while self.is_restoring.get() {
            sleep(POLL).await;
        }
        self.busy.update(|busy| busy + 1);
        Busy(self)
    }

    /// Stops the clients, backs the topic up, deletes it and restores it. The clients' history goes on.
    pub(super) async fn restore(&self, mut client: Client, mut operator: Operator) {
        random_sleep(&mut client.rng, 6_000).await;
        self.is_restoring.set(true);
        while self.busy.get() > 0 {
            sleep(POLL).await;
        }
        let mut full = false;
        let create = async |command: goatq_backup::simulated::BackupCommand| {
            let verified = command.create(self.topic, full).await?;
            full = verified.is_none();
            Ok(verified.ok_or("the verification failed")?)
        };
        let backup = operator.retry("backup", create).await;
        delete_topic(&mut client, self.topic_id.get()).await;
        let (old, topic) = (self.topic_id.get(), self.topic);
        while self.topic_id.get() == old || !self.is_writable(&mut client).await {
            // A broker that still lists the old topic makes the command report that it exists.
            operator.retry("restore", async |command| command.restore(backup, None, topic, topic).await).await;
            if self.topic_id.get() == old {
                _ = tokio::time::timeout(Duration::from_secs(2), self.learn_topic_id(&mut client)).await;
            }
        }
        self.history.borrow_mut().on_restore();
        self.is_restoring.set(false);
    }

    /// Returns whether the restore has finished. Until then, the leader refuses even to delete no records.
    async fn is_writable(&self, client: &mut Client) -> bool {
        let key = (self.topic.to_owned(), 0);
        client.invalidate_leader(&key);
        let Some(leader) = client.leader(&key).await else { return false };
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 0 }];
        let topics = vec![DeleteRecordsTopic { name: self.topic.into(), partitions }];
        let response = client.request(leader.node, &DeleteRecordsRequest { topics, timeout_ms: 1_000 }, 2).await;
        response.is_ok_and(|response| response.topics[0].partitions[0].error_code == 0)
    }
}

pub(crate) async fn set_group_configs(client: &mut Client, group: &str, settings: &[(&str, &str)]) {
    let configs = settings.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    });
    let (resource_type, resource_name) = (GROUP_RESOURCE, group.into());
    let resources = vec![AlterConfigsResource { resource_type, resource_name, configs: configs.collect() }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    creator::retry_until(client, &request, 1, |_, response| {
        response.is_some_and(|response| response.responses[0].error_code == 0)
    })
    .await;
}

/// Deletes by id, so that a delayed request cannot delete a later topic of the same name.
pub(crate) async fn delete_topic(client: &mut Client, topic_id: Uuid) {
    let topics = vec![DeleteTopicState { name: None, topic_id }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 1_000, ..Default::default() };
    let gone = [ErrorCode::None, ErrorCode::UnknownTopicId].map(ErrorCode::code);
    creator::retry_until(client, &request, 6, |_, response| {
        response.is_some_and(|response| gone.contains(&response.responses[0].error_code))
    })
    .await;
}

/// A client that a restore has to wait for.
pub(super) struct Busy<'a>(&'a QueueLoad);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.busy.update(|busy| busy - 1);
    }
}

/// Waits until a topic has another id than `known`, and stores it there.
pub(super) async fn learn_topic_id(client: &mut Client, topic: &str, known: &Cell<Uuid>) {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    creator::retry_until(client, &request, 12, |_, response| {
        let found = response.and_then(|all| all.topics.into_iter().find(|topic| topic.error_code == 0));
        found.is_some_and(|topic| known.replace(topic.topic_id) != topic.topic_id)
    })
    .await;
}
