//! Setup and cleanup around scenarios. These requests are neither compared nor counted.

use anyhow::{Context, Result, ensure};
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig};
use goatq_protocol::message::list_offsets::{LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsTopic};
use goatq_protocol::message::{
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, DeleteTopicsRequest, DescribeAclsRequest,
    FindCoordinatorRequest, ListOffsetsRequest, MetadataRequest,
};
use goatq_protocol::wire::{Request, Versioned};

use crate::connection::poll;
use crate::principal::{ANY, Operation, Permission, acls_of};
use crate::sequence::{SETUP, Sequence};
use crate::value::Value;

/// A topic that exists on both servers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    /// The name, with the sequence's prefix.
    pub name: ByteString,
    /// Kafka's topic id.
    pub id: Uuid,
    /// The number of partitions at creation.
    pub partitions: i32,
}

impl Sequence<'_> {
    /// Creates the topic `self.name(suffix)` and waits until both servers lead its partitions.
    pub fn create_topic(&self, suffix: &str, partitions: i32, configs: &[(&str, &str)]) -> Result<Topic> {
        let name = self.name(suffix);
        let config =
            |&(name, value): &(&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
        let topics = vec![CreatableTopic {
            name: name.clone(),
            num_partitions: partitions,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: configs.iter().map(config).collect(),
        }];
        let responses = self.set_up(7, &CreateTopicsRequest { topics, ..Default::default() })?;
        let ids = responses.map(|response| response.topics.first().map(|topic| topic.topic_id));
        let (id, goatq_id) = ids[0].zip(ids[1]).context("CreateTopics returned no topic")?;
        ensure!(self.ids.borrow_mut().pair(&Value::Uuid(id), &Value::Uuid(goatq_id)), "a topic id was reused");
        self.await_metadata()?;
        self.await_partitions(&name, partitions)?;
        Ok(Topic { name, id, partitions })
    }

    /// Waits until both servers serve the first `count` partitions of a topic.
    pub fn await_partitions(&self, topic: &str, count: i32) -> Result<()> {
        let partition = |partition_index| ListOffsetsPartition {
            partition_index,
            timestamp: LATEST_TIMESTAMP,
            ..Default::default()
        };
        let topics = vec![ListOffsetsTopic { name: topic.into(), partitions: (0..count).map(partition).collect() }];
        self.request(SETUP, 1, &ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }).wait_until(
            |response| response.topics.iter().flat_map(|topic| &topic.partitions).all(|result| result.error_code == 0),
        )
    }

    /// Waits until Kafka has applied every committed metadata record. goatQ does so before it responds to a change.
    ///
    /// Kafka publishes metadata batch by batch, to one component after another. A marker ACL may become visible in the
    /// middle of the batch that is waited for, but its deletion is in a later batch.
    pub(crate) fn await_metadata(&self) -> Result<()> {
        let [kafka, _] = &mut *self.connections(SETUP)?;
        let marker = self.name("marker");
        let acl = Permission::group(&marker, Operation::Describe).for_user(&marker);
        let describe = DescribeAclsRequest {
            resource_type_filter: acl.resource_type,
            resource_name_filter: Some(marker.clone()),
            pattern_type_filter: acl.resource_pattern_type,
            principal_filter: Some(acl.principal.clone()),
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        kafka.call(3, &CreateAclsRequest { creations: vec![acl] })?;
        poll("Kafka to apply metadata", || Ok(!kafka.call(3, &describe)?.resources.is_empty()))?;
        kafka.call(3, &DeleteAclsRequest { filters: vec![acls_of(&marker)] })?;
        poll("Kafka to apply metadata", || Ok(kafka.call(3, &describe)?.resources.is_empty()))
    }

    /// Makes both servers create the internal topics of the group, transaction and share coordinators.
    pub(crate) fn start_coordinators(&self) -> Result<()> {
        for (key_type, topic) in (0..).zip(["__consumer_offsets", "__transaction_state", "__share_group_state"]) {
            let coordinator_keys = vec![self.name(&format!("group:{}:0", self.uuid()))];
            self.request(SETUP, 6, &FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() })
                .wait_until(|response| response.coordinators.iter().all(|found| found.error_code == 0))?;
            self.await_partitions(topic, 1)?;
        }
        self.await_metadata()
    }

    /// Sends a request that must succeed on both servers.
    pub(crate) fn set_up<R: Request>(&self, version: i16, request: &R) -> Result<[R::Response; 2]> {
        let shown = Value::decode::<R>(request.to_bytes(version)?, version)?;
        self.trace(|| format!("setup: {} {shown}", R::KEY));
        let [kafka, goatq] = &mut *self.connections(SETUP)?;
        let responses = [kafka.call(version, request)?, goatq.call(version, request)?];
        for (server, response) in self.run.servers.iter().zip(&responses) {
            let response = Value::decode::<R::Response>(response.to_bytes(version)?, version)?;
            let succeeded = response.error_codes().iter().all(|&code| code == 0);
            ensure!(succeeded, "{} rejected {} during setup: {response}", server.name, R::KEY);
        }
        Ok(responses)
    }

    /// Deletes the sequence's topics and users, so that long runs do not slow down.
    pub(crate) fn clean_up(&self) -> Result<()> {
        let prefix = self.name("");
        for connection in self.connections(SETUP)?.iter_mut() {
            let topics = connection.call(1, &MetadataRequest { topics: None, ..Default::default() })?.topics;
            let names = topics.into_iter().filter_map(|topic| topic.name);
            let topic_names = names.filter(|name| name.starts_with(&*prefix)).collect();
            connection.call(5, &DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() })?;
            self.delete_users(connection)?;
        }
        Ok(())
    }
}
