//! The metrics of what clients share: memory pools and threads.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::Metric;
use crate::resources::{Resources, Shortage};
use crate::threads::turns::LongestTurn;

/// The clients and the principals that get a series, for each resource.
const TOP_HOLDERS: usize = 3;

fn signed(bytes: usize) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

impl Collector for Resources {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let pools = || self.pools().iter().map(|pool| (("resource", pool.resource().name()), pool));
        let mut used = Metric::gauge(&mut encoder, "goatq_memory_used_bytes", "Memory that a shared resource uses.")?;
        pools().try_for_each(|(resource, pool)| used.integer(&[resource], signed(pool.used())))?;
        let help = "Memory that all shared resources may use together.";
        Metric::gauge(&mut encoder, "goatq_memory_budget_bytes", help)?.integer(&[], signed(self.budget()))?;
        let help = "Memory that a shared resource may use now, beside what the others use.";
        let mut limit = Metric::gauge(&mut encoder, "goatq_memory_limit_bytes", help)?;
        pools().try_for_each(|(resource, pool)| limit.integer(&[resource], signed(pool.limit())))?;
        let help = "Times that the node delayed, evicted or refused a client, because a resource had no room.";
        let mut shortages = Metric::counter(&mut encoder, "goatq_memory_shortages", help)?;
        for (resource, pool) in pools() {
            for shortage in Shortage::ALL {
                shortages.count(&[resource, ("action", shortage.name())], pool.shortages(shortage))?;
            }
        }
        let help = "Memory of the three clients that hold the most of a resource.";
        let mut clients = Metric::gauge(&mut encoder, "goatq_memory_client_bytes", help)?;
        for (resource, pool) in pools() {
            for (holder, bytes) in pool.top_clients(TOP_HOLDERS).iter().filter(|(holder, _)| holder.is_client()) {
                let labels = [resource, ("principal", holder.principal()), ("client_id", holder.client_id())];
                clients.integer(&labels, signed(*bytes))?;
            }
        }
        let help = "Memory of the three principals that hold the most of a resource.";
        let mut principals = Metric::gauge(&mut encoder, "goatq_memory_principal_bytes", help)?;
        for (resource, pool) in pools() {
            for (principal, bytes) in pool.top_principals(TOP_HOLDERS) {
                principals.integer(&[resource, ("principal", &principal)], signed(bytes))?;
            }
        }
        Ok(())
    }
}

/// The threads that serve requests, by name.
#[derive(Debug, Default)]
pub struct ThreadMetrics(Mutex<Vec<(String, Arc<LongestTurn>)>>);

impl ThreadMetrics {
    pub fn add(&self, thread: String, longest: Arc<LongestTurn>) {
        self.0.lock().push((thread, longest));
    }

    /// Returns an endless task that measures the thread on which it runs.
    pub fn sampler(&self, thread: &str) -> impl Future<Output = ()> + use<> {
        let longest = Arc::<LongestTurn>::default();
        self.add(thread.to_owned(), longest.clone());
        async move { longest.sample().await }
    }

    /// Starts a new window.
    pub fn rotate(&self) {
        self.0.lock().iter().for_each(|(_, longest)| longest.rotate());
    }
}

impl Collector for ThreadMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "The longest time that a thread ran one task in the last 30 to 60 seconds. Outside network threads, \
                    it can be up to 0.1 seconds too low.";
        let mut turns = Metric::gauge(&mut encoder, "goatq_thread_longest_turn_seconds", help)?;
        let threads = self.0.lock();
        threads.iter().try_for_each(|(name, longest)| turns.value(&[("thread", name)], longest.get().as_secs_f64()))
    }
}
