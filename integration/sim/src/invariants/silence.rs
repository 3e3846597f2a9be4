//! The voters never find a node silent that runs and can reach them, whatever happens to disks, clocks and other nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use super::NodeView;
use crate::nemesis::Fault;

/// Covers a request timeout, a connection timeout and the longest reconnect backoff.
const RECONNECT_TIME: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct NoFalseSilence {
    /// Until when each node that has started may be found silent.
    excused: BTreeMap<i32, Duration>,
    /// Until when the connections of each node that was isolated may be broken.
    isolated: BTreeMap<i32, Duration>,
}

impl NoFalseSilence {
    pub(crate) fn record_isolation(&mut self, id: i32, now: Duration) {
        self.isolated.insert(id, now + RECONNECT_TIME);
    }

    pub(crate) fn check(
        &mut self,
        nodes: &[NodeView],
        is_reachable: impl Fn(i32) -> bool,
        now: Duration,
    ) -> Result<(), String> {
        for (_, until) in self.excused.iter_mut().filter(|(id, _)| !is_reachable(**id)) {
            *until = now + RECONNECT_TIME;
        }
        // The simulated network does not retransmit, so two isolations in a row cut a third node off from a majority.
        self.isolated.retain(|_, until| now <= *until);
        let is_majority_cut_off = self.isolated.len() > 1;
        for view in nodes {
            // A node that joins later may have started during a network fault.
            self.excused.entry(view.id).or_insert(now + RECONNECT_TIME.min(now));
            let silent = view.node.controller().silent_nodes();
            if let Some(id) = silent.iter().find(|id| self.excused.get(id).is_some_and(|until| now > *until))
                && !is_majority_cut_off
            {
                return Err(format!("node {} finds node {id} silent, although it runs and is reachable", view.id));
            }
        }
        Ok(())
    }
}

/// Whether a network fault may keep a node's beacons from a majority of the voters.
pub(crate) fn cuts_off(fault: &Fault, id: i32) -> bool {
    match fault {
        Fault::Isolate(node) | Fault::HoldAll(node) => *node == id,
        Fault::Partition(one, other) | Fault::OneWay(one, other) | Fault::Hold(one, other) => {
            [*one, *other].contains(&id)
        }
        _ => false,
    }
}
