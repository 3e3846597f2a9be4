//! What must work at each moment, by the true state of the machines.
//!
//! A replica is *complete* if it was in the ISR or ELR when its partition last had a working leader.
//!
//! 1. With a quorum, every healthy node serves.
//! 2. With a quorum, a partition takes `acks=all` writes if its minimum ISR of replicas are healthy, and one of them is
//!    complete. A partition's only replica needs no link to other brokers.
//! 3. Without a quorum, it takes them if its ISR still serves, apart from brokers that could hand over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::format::Gate;
use goatq_metadata::image::PartitionImage;
use goatq_traffic::history::{History, PartitionKey};

use super::cluster::{Cluster, Condition};
use crate::clients::incidents::written_partitions;

/// How long the cluster may take to adapt: the 15 seconds that the manual promises, and the clients' retries.
const DEADLINE: Duration = Duration::from_secs(20);
/// The same behind a firewall, where a leader may have to wait for `replica.lag.time.max.ms`.
const LINK_DEADLINE: Duration = Duration::from_secs(50);
/// A quorum that returns gives each broker one session to reconnect, as in Kafka. Only then can it replace one.
const SESSION: Duration = Duration::from_secs(9);

#[derive(Debug, Default)]
pub(super) struct Availability {
    /// Each partition as it was when it last had a working leader.
    last_led: BTreeMap<PartitionKey, Arc<PartitionImage>>,
    /// When each duty was last done, or began.
    duties: BTreeMap<Duty, Duration>,
    /// The end of that session after the last loss of the quorum.
    sessions_end: Duration,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Duty {
    Serve(i32),
    TakeWrites(PartitionKey),
}

impl Availability {
    pub(super) fn watch_partitions(&mut self, cluster: &Cluster) {
        for key in written_partitions() {
            self.last_led.insert(key.clone(), cluster.partition(&key).clone());
        }
    }

    /// Gives the cluster time to adapt to a change.
    pub(super) fn restart_deadlines(&mut self) {
        self.duties.clear();
    }

    /// Whether everything that must work has worked after `time`.
    pub(super) fn has_worked_after(&self, time: Duration) -> bool {
        self.duties.values().all(|done| *done > time)
    }

    pub(super) fn check(&mut self, cluster: &Cluster, history: &History) -> Result<(), String> {
        for (key, last_led) in &mut self.last_led {
            let current = cluster.partition(key);
            if cluster.is(current.leader, Condition::Healthy) && cluster.serves(current.leader) {
                *last_led = current.clone();
            }
        }
        let can_fence_from = self.can_fence_from(cluster);
        let nodes = cluster.members.keys().filter(|id| cluster.has_quorum() && cluster.is(**id, Condition::Healthy));
        let nodes = nodes.map(|id| (Duty::Serve(*id), cluster.serves(*id).then_some(cluster.now)));
        let keys = self.last_led.keys().filter(|key| self.must_take_writes(cluster, key));
        let writes = keys.map(|key| (Duty::TakeWrites(key.clone()), history.acked_at.get(key).copied()));
        let deadline = if cluster.rules.is_empty() { DEADLINE } else { LINK_DEADLINE };
        let mut duties = BTreeMap::new();
        for (duty, done) in nodes.chain(writes) {
            let since = self.duties.get(&duty).copied().unwrap_or(cluster.now).max(done.unwrap_or_default());
            if cluster.now > since.max(can_fence_from) + deadline {
                return Err(match duty {
                    Duty::Serve(id) => format!("healthy node {id} has not served for {deadline:?}; {cluster}"),
                    Duty::TakeWrites(key) => format!("partition {key:?} took no write for {deadline:?}; {cluster}"),
                });
            }
            duties.insert(duty, since);
        }
        self.duties = duties;
        Ok(())
    }

    /// Returns when the quorum can replace the nodes that have not returned with it, or zero if nothing waits for that.
    fn can_fence_from(&mut self, cluster: &Cluster) -> Duration {
        if !cluster.has_quorum() {
            self.sessions_end = cluster.now + SESSION;
            return Duration::ZERO;
        }
        let are_all_healthy = cluster.members.keys().all(|id| cluster.is(*id, Condition::Healthy));
        if are_all_healthy { Duration::ZERO } else { self.sessions_end }
    }

    pub(super) fn has_complete_replica(&self, cluster: &Cluster, key: &PartitionKey) -> bool {
        let last_led = &self.last_led[key];
        last_led.isr.iter().chain(&last_led.elr).any(|id| cluster.is(*id, Condition::Healthy))
    }

    fn must_take_writes(&self, cluster: &Cluster, key: &PartitionKey) -> bool {
        let current = cluster.partition(key);
        let is_healthy = |id: &i32| cluster.is(*id, Condition::Healthy);
        let mut replicas = current.replicas.clone();
        replicas.retain(|id| !current.adding_replicas.contains(id));
        let is_derived = cluster.image.features.format_level() >= Gate::DerivedDefaults.level();
        let default = if replicas.len() >= 3 && is_derived { 2 } else { 1 };
        let needed = cluster.layout.min_insync.max(default).min(replicas.len());
        if !cluster.has_quorum() {
            let mut isr = current.isr.clone();
            isr.retain(|id| !cluster.is(*id, Condition::HandedOver));
            return isr.len() >= needed
                && !isr.iter().any(|id| has_missed_change(cluster, *id, key))
                && isr.iter().all(|id| is_healthy(id) && cluster.members[id].has_served());
        }
        if matches!(replicas[..], [only] if cluster.is(only, Condition::CutOff)) {
            return true;
        }
        replicas.retain(is_healthy);
        replicas.len() >= needed && self.has_complete_replica(cluster, key)
    }
}

/// Whether a voter failed before this broker got the partition's last change. A clean stop is no excuse.
fn has_missed_change(cluster: &Cluster, broker: i32, key: &PartitionKey) -> bool {
    let has_failed = |id: &i32| cluster.is(*id, Condition::Faulty) || cluster.is(*id, Condition::PoweredOff);
    let Some((_, node)) = cluster.members[&broker].machine.node() else { return false };
    let image = node.controller().image();
    let known = image.topics.by_name(&key.0).and_then(|topic| topic.partition(key.1));
    cluster.layout.topology.voters.iter().any(has_failed)
        && known.is_none_or(|known| known.partition_epoch < cluster.partition(key).partition_epoch)
}
