//! The steps of runs without a background load. Each returns once it has taken effect.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use goatq_metadata::image::PartitionImage;
use goatq_partition::Partition;
use goatq_protocol::message::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_traffic::client::Client;
use goatq_traffic::creator::retry_until;
use goatq_traffic::history::Value;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{HEALTHY_TIMEOUT, Run, load};
use crate::clock::wall_ms_at;
use crate::machine::{CrashKind, Machine};
use crate::simulation::{is_fully_replicated, running_nodes};

/// Describes a topic with one partition.
pub(super) fn topic(name: &str, replicas: &[i32], configs: &[(&str, &str)]) -> CreatableTopic {
    let config = |&(name, value): &(&str, &str)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) };
    CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() }],
        configs: configs.iter().map(config).collect(),
    }
}

/// Each value is its own key, so compaction must keep it.
pub(super) fn batch(options: BatchOptions, timestamp: i64, values: &[Value]) -> Bytes {
    let mut batch = BatchBuilder::new(options);
    for bytes in values.iter().map(|value| value.to_bytes()) {
        batch
            .push(NewRecord { timestamp, key: Some(&bytes), value: Some(&bytes), headers: &[] })
            .expect("a small record");
    }
    batch.build().expect("a small batch")
}

impl Run {
    pub(super) fn machine(&self, id: i32) -> Arc<Machine> {
        self.machines[id.unsigned_abs() as usize - 1].clone()
    }

    pub(super) fn replica(&self, id: i32, topic: &str) -> Option<Arc<Partition>> {
        self.machine(id).node()?.1.partitions().get(topic, 0)
    }

    /// Returns a partition as the newest metadata has it.
    pub(super) fn assignment(&self, topic: &str) -> Option<PartitionImage> {
        let images = running_nodes(&self.machines).into_iter().map(|view| view.node.image());
        images.max_by_key(|image| image.applied_index)?.topics.by_name(topic)?.partition(0).cloned()
    }

    pub(super) fn now_ms(&self) -> i64 {
        wall_ms_at(self.sim.elapsed())
    }

    /// Every node serves, and finds every replica in sync.
    pub(super) fn is_in_sync(&self) -> bool {
        let nodes = running_nodes(&self.machines);
        self.machines.iter().all(|machine| machine.is_ready())
            && nodes.iter().map(|view| view.node.image()).all(|image| {
                image.applied_index == nodes[0].node.image().applied_index
                    && image.topics.all().flat_map(|topic| &topic.partitions).all(|it| is_fully_replicated(it))
            })
    }

    /// Steps the simulation, and stops at the first tick in which the goal is reached.
    pub(super) fn reach(&mut self, goal: &str, reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.sim.elapsed() + HEALTHY_TIMEOUT / 2;
        while !reached(self) {
            if self.sim.elapsed() > deadline {
                let states: Vec<_> = self.machines.iter().map(|it| (it.refusal(), it.problems())).collect();
                return Err(format!("liveness: timed out waiting until {goal}; refusals and problems: {states:?}"));
            }
            self.step()?;
        }
        self.note(goal);
        Ok(())
    }

    pub(super) fn pause(&mut self, ms: u64) -> Result<(), String> {
        self.wait_until(Duration::from_millis(ms), |_| false).map(drop)
    }

    pub(super) fn kill(&mut self, id: i32) {
        self.crash(&self.machine(id), CrashKind::Kill);
    }

    pub(super) fn start_one(&mut self, id: i32) {
        self.start(&[self.machine(id)]);
    }

    pub(super) fn shut_down(&mut self, machines: &[Arc<Machine>]) -> Result<(), String> {
        machines.iter().for_each(|machine| machine.stop());
        self.reach("the nodes have shut down", |_| machines.iter().all(|machine| machine.node().is_none()))
    }

    /// Runs a client to its end.
    pub(super) fn client<T: 'static>(&mut self, work: impl AsyncFnOnce(Client) -> T + 'static) -> Result<T, String> {
        let result = Rc::new(RefCell::new(None));
        let (client, output) = (self.new_client(), result.clone());
        self.sim.client(format!("client-{}", self.sim.elapsed().as_millis()), async move {
            output.replace(Some(work(client).await));
            Ok(())
        });
        self.reach("the client has finished", |_| result.borrow().is_some())?;
        result.take().ok_or_else(|| "the client has no result".to_owned())
    }

    pub(super) fn new_client(&mut self) -> Client {
        Client::new(&self.shared, StdRng::seed_from_u64(self.rng.random()))
    }

    pub(super) fn create(&mut self, topics: Vec<CreatableTopic>) -> Result<(), String> {
        let request = CreateTopicsRequest { topics, timeout_ms: 1_000, ..Default::default() };
        self.client(async move |mut client| {
            retry_until(&mut client, &request, 7, |_, response| {
                response.is_some_and(|response| response.topics.iter().all(|topic| topic.error_code == 0))
            })
            .await;
        })?;
        self.reach("the topics exist", Self::is_in_sync)
    }

    /// Sends the batch once to the leader of each topic. Returns the offsets that were acknowledged.
    pub(super) fn send(&mut self, topics: &[&'static str], batch: &Bytes) -> Result<Vec<Option<i64>>, String> {
        let mut sends = Vec::new();
        for &topic in topics {
            let leader = self.assignment(topic).filter(PartitionImage::has_leader).map(|it| it.leader);
            let (mut client, batch) = (self.new_client(), batch.clone());
            sends.push(async move { load::send_batch(&mut client, leader?, &(topic.to_owned(), 0), batch).await });
        }
        self.client(async move |_| join_all(sends).await)
    }

    /// Sends two new records to each topic. Returns whether all were acknowledged.
    pub(super) fn write(&mut self, topics: &[&'static str], age_ms: i64) -> Result<bool, String> {
        let values = [0, 1].map(|producer| Value { producer, number: self.sim.elapsed().as_millis() as u32 });
        let offsets = self.send(topics, &batch(BatchOptions::default(), self.now_ms() - age_ms, &values))?;
        for (&topic, offset) in topics.iter().zip(&offsets) {
            let Some(offset) = offset else { continue };
            self.shared.history.borrow_mut().acknowledged(self.sim.elapsed(), &(topic.to_owned(), 0), *offset, &values);
        }
        Ok(offsets.iter().all(Option::is_some))
    }
}
