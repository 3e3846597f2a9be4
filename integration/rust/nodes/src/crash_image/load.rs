//! The workload: producers, record deletions, topic churn and offset commits.

mod gate;
mod topics;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use goatq_protocol::message::delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use goatq_protocol::message::find_coordinator::FindCoordinatorRequest;
use goatq_protocol::message::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use goatq_protocol::wire::Request;
use goatq_protocol::{ErrorCode, Uuid};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use self::gate::{Gate, Mode};
use self::topics::TopicSpec;
use super::history::{AckHistory, Cleanup};
use super::producer::Producer;
use crate::peer::Peer;

/// The group that commits offsets.
pub const GROUP: &str = "readers";
/// The topic that the group commits offsets for.
pub const COMMIT_TOPIC: &str = "few";
const DELETE_RECORDS: i16 = 2;
const FIND_COORDINATOR: i16 = 4;
const OFFSET_COMMIT: i16 = 8;
const PRODUCERS: u32 = 4;
/// Maximum live transient topics. The oldest is deleted first, before its name is reused.
const MAX_TRANSIENT_TOPICS: usize = topics::NAMES - 1;
/// Request attempts; enough to outlast any node restart.
const ATTEMPTS: u32 = 6_000;
const RETRY_BACKOFF: Duration = Duration::from_millis(5);

/// A partition to write to.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// Topic id.
    pub topic: Uuid,
    /// The topic's serial number.
    pub serial: u32,
    /// The partition index.
    pub partition: i32,
    /// Whether records have keys.
    pub keyed: bool,
}

/// The workload against one node.
#[derive(Debug)]
pub struct Load {
    address: SocketAddr,
    history: Mutex<AckHistory>,
    gate: Gate,
    serials: AtomicU32,
    permanent: Vec<(TopicSpec, Uuid, u32)>,
}

impl Load {
    /// Creates the permanent topics, including a wide one with the given partition count.
    ///
    /// # Errors
    /// Fails if the node rejects a request.
    pub fn new(address: SocketAddr, wide_partitions: i32) -> anyhow::Result<Self> {
        let (history, serials) = (Mutex::default(), AtomicU32::new(0));
        let mut load = Self { address, history, gate: Gate::default(), serials, permanent: Vec::new() };
        for spec in topics::permanent(wide_partitions) {
            let (id, serial) = load.create(&spec)?;
            load.permanent.push((spec, id, serial));
        }
        // The first FindCoordinator request creates the offsets topic.
        let request =
            FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..FindCoordinatorRequest::default() };
        let response = load.request(&request, FIND_COORDINATOR)?;
        let code = response.coordinators.first().map(|coordinator| coordinator.error_code);
        ensure!(code == Some(0), "no coordinator: {code:?}");
        Ok(load)
    }

    /// Returns the node's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Locks the acknowledgement history.
    pub fn history(&self) -> MutexGuard<'_, AckHistory> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Spawns all workers in `scope`. They wait for [`Load::resume`].
    pub fn spawn<'s>(&'s self, scope: &'s std::thread::Scope<'s, '_>, seed: u64) {
        let rng = |n: u32| StdRng::seed_from_u64(seed.wrapping_add(u64::from(n)));
        for number in 0..PRODUCERS {
            self.spawn_one(scope, rng(number), move |load, rng| load.produce(number, rng));
        }
        self.spawn_one(scope, rng(PRODUCERS), |load, rng| load.churn_topics(PRODUCERS, rng));
        self.spawn_one(scope, rng(PRODUCERS + 1), Self::delete_records);
        self.spawn_one(scope, rng(PRODUCERS + 2), Self::commit);
    }

    fn spawn_one<'s>(
        &'s self,
        scope: &'s std::thread::Scope<'s, '_>,
        mut rng: StdRng,
        work: impl FnOnce(&'s Self, &mut StdRng) -> anyhow::Result<()> + Send + 's,
    ) {
        let member = self.gate.enter();
        scope.spawn(move || {
            if let Err(error) = work(self, &mut rng) {
                self.gate.fail(format!("{error:#}"));
            }
            drop(member);
        });
    }

    /// Lets the workers run.
    pub fn resume(&self) {
        self.gate.set(Mode::Run);
    }

    /// Pauses the workers and waits for all in-flight requests.
    ///
    /// # Errors
    /// Fails if a worker failed or timed out.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.gate.set(Mode::Pause);
        self.gate.wait_paused()
    }

    /// Stops the workers without waiting for responses.
    pub fn stop(&self) {
        self.gate.set(Mode::Stop);
    }

    /// Whether the workload has stopped.
    pub fn is_stopped(&self) -> bool {
        self.gate.mode() == Mode::Stop
    }

    /// Retries a request until it gets a response.
    ///
    /// # Errors
    /// Fails if the attempts run out or the workload stops.
    pub fn request<R: Request>(&self, request: &R, version: i16) -> anyhow::Result<R::Response> {
        for _ in 0..ATTEMPTS {
            let response =
                Peer::connect(self.address).ok().and_then(|mut peer| peer.request(request, version).ok().flatten());
            if let Some(response) = response {
                return Ok(response);
            }
            ensure!(!self.is_stopped(), "the workload has stopped");
            std::thread::sleep(RETRY_BACKOFF);
        }
        anyhow::bail!("no response to {}", R::KEY.name())
    }

    fn create(&self, spec: &TopicSpec) -> anyhow::Result<(Uuid, u32)> {
        let id = topics::create(self, spec)?;
        let serial = self.serials.fetch_add(1, Ordering::Relaxed);
        self.history().created(id, serial, &spec.name, spec.cleanup);
        Ok((id, serial))
    }

    fn produce(&self, number: u32, rng: &mut StdRng) -> anyhow::Result<()> {
        let mut producer = Producer::new(self, number)?;
        while self.gate.pass(|| producer.drain())? {
            let total: u32 = self.permanent.iter().map(|(spec, ..)| spec.weight).sum();
            let mut drawn = rng.random_range(0..total);
            let (spec, topic, serial) = self
                .permanent
                .iter()
                .find(|(spec, ..)| match drawn.checked_sub(spec.weight) {
                    Some(remaining) => {
                        drawn = remaining;
                        false
                    }
                    None => true,
                })
                .context("the draw must be below the total weight")?;
            let targets = spec.draw(*topic, *serial, rng);
            producer.send(&targets, rng)?;
            if rng.random_bool(0.5) {
                std::thread::sleep(Duration::from_micros(rng.random_range(0..6_000)));
            }
        }
        Ok(())
    }

    /// Creates, writes to and deletes topics, reusing names.
    fn churn_topics(&self, number: u32, rng: &mut StdRng) -> anyhow::Result<()> {
        let mut producer = Producer::new(self, number)?;
        let mut existing: Vec<Uuid> = Vec::new();
        let mut created = 0;
        while self.gate.pass(|| producer.drain())? {
            if existing.len() < MAX_TRANSIENT_TOPICS && rng.random_bool(0.5) {
                let spec = topics::transient(created, rng.random_range(1..4));
                created += 1;
                let (topic, serial) = self.create(&spec)?;
                existing.push(topic);
                for _ in 0..rng.random_range(0..6) {
                    producer.send(&spec.draw(topic, serial, rng), rng)?;
                }
            } else if !existing.is_empty() {
                producer.drain()?;
                let topic = existing.remove(0);
                self.history().record_topic_deletion_request(topic);
                topics::delete(self, topic)?;
                self.history().deleted(topic);
            }
            std::thread::sleep(Duration::from_millis(rng.random_range(0..150)));
        }
        Ok(())
    }

    fn delete_records(&self, rng: &mut StdRng) -> anyhow::Result<()> {
        while self.gate.pass(|| Ok(()))? {
            std::thread::sleep(Duration::from_millis(rng.random_range(0..150)));
            for (spec, topic, _) in self.permanent.iter().filter(|(spec, ..)| spec.cleanup == Cleanup::DeleteRecords) {
                let partition_index = rng.random_range(0..spec.partitions);
                let partition = (*topic, partition_index);
                let offset = {
                    let mut history = self.history();
                    let end = history.logs.get(&partition).map_or(0, |log| log.end());
                    let begin = history
                        .logs
                        .get(&partition)
                        .and_then(|log| log.record_deletions.last())
                        .map_or(0, |(_, deleted_to)| *deleted_to);
                    // Delete in small steps, so that most acknowledged records remain checkable.
                    let offset = rng.random_range(begin..=begin.max(begin + (end - begin) / 4));
                    history.record_delete_records_request(partition, offset);
                    offset
                };
                let partitions = vec![DeleteRecordsPartition { partition_index, offset }];
                let topics = vec![DeleteRecordsTopic { name: spec.name.as_str().into(), partitions }];
                let response = self.request(&DeleteRecordsRequest { topics, timeout_ms: 30_000 }, DELETE_RECORDS)?;
                let code = response.topics.first().and_then(|t| t.partitions.first()).map(|p| p.error_code);
                let known = [ErrorCode::None, ErrorCode::NotLeaderOrFollower, ErrorCode::UnknownTopicOrPartition];
                ensure!(known.iter().any(|known| Some(known.code()) == code), "DeleteRecords: {code:?}");
            }
        }
        Ok(())
    }

    /// Commits consecutive offsets.
    fn commit(&self, rng: &mut StdRng) -> anyhow::Result<()> {
        let mut number = 0;
        while self.gate.pass(|| Ok(()))? {
            {
                let mut history = self.history();
                let now = history.now();
                history.commits_sent.push((now, number));
            }
            let partition =
                OffsetCommitRequestPartition { committed_offset: number, ..OffsetCommitRequestPartition::default() };
            let topic = OffsetCommitRequestTopic {
                name: COMMIT_TOPIC.into(),
                partitions: vec![partition],
                ..OffsetCommitRequestTopic::default()
            };
            let request =
                OffsetCommitRequest { group_id: GROUP.into(), topics: vec![topic], ..OffsetCommitRequest::default() };
            let response = self.request(&request, OFFSET_COMMIT)?;
            let code = response.topics.first().and_then(|t| t.partitions.first()).map(|p| p.error_code);
            if code == Some(0) {
                let mut history = self.history();
                let now = history.now();
                history.commits.push((now, number));
                number += 1;
            }
            std::thread::sleep(Duration::from_millis(rng.random_range(1..30)));
        }
        Ok(())
    }
}
