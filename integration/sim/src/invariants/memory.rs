//! Clients cannot make a node hold much more than its limits, nor take what replication needs.

use goatq_runtime::resources::{Pool, Resource, Shortage};

use super::{Invariant, NodeView};
use crate::clients::neighbors::CLIENT_ID;

/// No pool holds more than twice its limit. The margin is for one large lease, and for what a node may not refuse.
/// All pools together stay within the node's budget and its overdraft.
pub(crate) struct WithinLimits;

impl Invariant for WithinLimits {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            let resources = &view.node.metrics.resources;
            let used: usize = resources.pools().iter().map(Pool::used).sum();
            if used > resources.budget() / 4 * 5 {
                return Err(format!("node {} holds {used} bytes with a budget of {}", view.id, resources.budget()));
            }
        }
        let exceeded = find_pool(nodes, |pool| pool.used() / 2 > pool.limit());
        exceeded.map_or(Ok(()), |pool| Err(format!("a pool is far above its limit: {pool}")))
    }
}

/// Every replica is in its ISR. This holds only without faults.
pub(crate) struct WholeIsr;

impl Invariant for WholeIsr {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            for topic in view.node.image().topics.all() {
                if let Some(partition) = topic.partitions.iter().find(|it| it.isr.len() < it.replicas.len()) {
                    return Err(format!(
                        "beside the neighbors, a replica of {} left the ISR: {partition:?}",
                        topic.name
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether the neighbors have used up some node's memory for responses.
pub(crate) fn has_met_shortage(nodes: &[NodeView]) -> bool {
    let is_short = |pool: &Pool| Shortage::ALL.into_iter().any(|shortage| pool.shortages(shortage) > 0);
    nodes.iter().any(|view| is_short(view.node.metrics.resources.pool(Resource::Responses)))
}

/// Describes a pool that still holds memory for closed connections. Sessions and producers outlive theirs.
pub(crate) fn unreturned(nodes: &[NodeView]) -> Option<String> {
    find_pool(nodes, |pool| {
        let transient = [Resource::Connections, Resource::Requests, Resource::Responses, Resource::Replication];
        let holders = pool.top_clients(usize::MAX);
        let has_neighbor = holders.iter().any(|(holder, _)| holder.client_id().starts_with(CLIENT_ID));
        transient.contains(&pool.resource()) && (has_neighbor || pool.waiting() > 0 || pool.used() > pool.limit() / 2)
    })
}

/// Describes the first pool that matches.
fn find_pool(nodes: &[NodeView], matches: impl Fn(&Pool) -> bool) -> Option<String> {
    nodes.iter().find_map(|view| {
        let pool = view.node.metrics.resources.pools().iter().find(|pool| matches(pool))?;
        let holders: Vec<_> = pool.top_clients(4).iter().map(|(holder, bytes)| format!("{holder}: {bytes}")).collect();
        Some(format!(
            "node {} holds {} of {} bytes for {}, with {} waiting ({})",
            view.id,
            pool.used(),
            pool.limit(),
            pool.resource().name(),
            pool.waiting(),
            holders.join(", ")
        ))
    })
}
