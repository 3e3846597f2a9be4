//! A healthy cluster meets overload with back-pressure alone: no error, duplicate, loss, reordering or ISR change.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_protocol::Uuid;

use super::NodeView;
use crate::clients::bulk::{Kind, Sender};
use goatq_traffic::checks::Replicas;

/// The default of `offsets.commit.timeout.ms`. Here it includes the wait behind the connection's earlier commits.
const MAX_COMMIT_WAIT: Duration = Duration::from_secs(5);

/// Every partition keeps its leader and its whole ISR.
#[derive(Default)]
pub(crate) struct SteadyReplicas {
    leader_epochs: BTreeMap<(Uuid, usize), i32>,
}

impl SteadyReplicas {
    pub(crate) fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for view in nodes {
            for topic in view.node.image().topics.all() {
                for (index, partition) in topic.partitions.iter().enumerate() {
                    let name = &topic.name;
                    if partition.isr.len() < partition.replicas.len() {
                        return Err(format!(
                            "without a fault, a replica left the ISR of {name}-{index}: {:?}",
                            partition.isr
                        ));
                    }
                    let first_epoch = *self.leader_epochs.entry((topic.id, index)).or_insert(partition.leader_epoch);
                    if partition.leader_epoch != first_epoch {
                        return Err(format!("without a fault, {name}-{index} changed its leader: {partition:?}"));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Checks that a client has seen no error, and that commits were prompt.
pub(crate) fn check_responses(sender: &Sender) -> Result<(), String> {
    let progress = sender.progress.borrow();
    if let Some(error) = &progress.first_error {
        return Err(format!("without a fault, {} saw an error: {error}", sender.name()));
    }
    if sender.kind == Kind::Committer && progress.longest_wait > MAX_COMMIT_WAIT {
        return Err(format!("without a fault, an offset commit took {:?}", progress.longest_wait));
    }
    Ok(())
}

/// Checks that every replica has each of a producer's records once, in order.
pub(crate) fn check_records(sender: &Sender, replicas: &Replicas) -> Result<(), String> {
    let sent = sender.progress.borrow().next;
    for (node, replica) in replicas.get(&sender.partition).ok_or_else(|| format!("{} has no log", sender.name()))? {
        let values = replica.records.values().filter_map(|record| record.value);
        let stored: Vec<_> = values.filter(|value| value.producer == sender.id).map(|value| value.number).collect();
        let problem = if let Some(number) = (0..sent).find(|number| !stored.contains(number)) {
            format!("record lost: number {number} of {sent}")
        } else if stored.len() > sent as usize {
            format!("duplicate records: {} stored, {sent} sent", stored.len())
        } else if let Some(pair) = stored.windows(2).find(|pair| pair[0] > pair[1]) {
            format!("records out of order: {pair:?}")
        } else {
            continue;
        };
        return Err(format!("{problem}, from {} on node {node}", sender.name()));
    }
    Ok(())
}
