//! What must hold while a fault lasts. Every fault leaves a majority of the voters healthy and connected.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::image::{MetadataImage, PartitionImage};

use super::fault::{Fault, Kind};
use super::topology::MIN_INSYNC;
use crate::invariants::NodeView;
use goatq_traffic::LOAD;

/// The most that one node may send to another per second without clients, headers included.
const MAX_IDLE_BYTES_PER_SECOND: usize = 16 << 10;
/// The most lines that the whole cluster may log per second without clients.
const MAX_IDLE_LINES_PER_SECOND: usize = 2;

/// What the faults of a run excuse.
#[derive(Debug)]
pub(crate) struct Expectations {
    pub(crate) faults: Vec<Fault>,
}

/// The part of the cluster's state that must stop changing.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Roles {
    /// The active controller and its term.
    controller: (Option<i32>, i32),
    fenced: Vec<i32>,
    /// The leader of each load partition.
    leaders: Vec<i32>,
}

impl Expectations {
    pub(crate) fn is_healthy(&self, node: i32) -> bool {
        !self.faults.iter().any(|fault| fault.suspects().contains(&node))
    }

    /// The most of `nodes` that the cluster may give up.
    fn excused(&self, nodes: &[i32]) -> usize {
        self.faults.iter().filter(|fault| fault.suspects().iter().any(|node| nodes.contains(node))).count()
    }

    /// Whether `min.insync.replicas` replicas are healthy and connected, whichever end of a link is given up.
    pub(crate) fn must_take_writes(&self, partition: &PartitionImage) -> bool {
        partition.replicas.len() >= MIN_INSYNC + self.excused(&partition.replicas)
    }

    /// Returns the newest metadata of a healthy node.
    pub(crate) fn image(&self, nodes: &[NodeView]) -> Arc<MetadataImage> {
        let images = nodes.iter().filter(|view| self.is_healthy(view.id)).map(|view| view.node.image());
        images.max_by_key(|image| image.applied_index).unwrap_or_default()
    }

    /// Returns the roles as the healthy nodes see them.
    pub(crate) fn roles(&self, nodes: &[NodeView]) -> Roles {
        let image = self.image(nodes);
        let statuses = nodes.iter().filter(|view| self.is_healthy(view.id)).map(|view| view.node.controller().status());
        Roles {
            controller: statuses
                .map(|status| (status.leader, status.term))
                .max_by_key(|(id, term)| (*term, *id))
                .unwrap_or_default(),
            fenced: image.brokers.iter().filter(|broker| broker.fenced).map(|broker| broker.id).collect(),
            leaders: load_partitions(&image).iter().map(|partition| partition.leader).collect(),
        }
    }

    pub(crate) fn check_fencing(&self, roles: &Roles) -> Result<(), String> {
        if roles.fenced.len() > self.excused(&roles.fenced) {
            return Err(format!("a healthy broker is fenced: {roles:?}"));
        }
        Ok(())
    }

    /// Checks the problems that the nodes report to `/readyz`, by node.
    pub(crate) fn check_health(
        &self,
        problems: &BTreeMap<i32, Vec<String>>,
        image: &MetadataImage,
    ) -> Result<(), String> {
        let all = || problems.iter().flat_map(|(node, texts)| texts.iter().map(move |text| (*node, text)));
        if let Some((node, text)) =
            all().find(|(node, text)| self.is_healthy(*node) && text.contains("cluster recover"))
        {
            return Err(format!("node {node} advises recovery while a majority lives: {text}"));
        }
        for fault in &self.faults {
            let suspects = fault.suspects();
            let is_given_up = |node: &i32| {
                image.brokers.get(*node).is_some_and(|broker| broker.fenced)
                    || load_partitions(image).iter().any(|led| led.replicas.contains(node) && !led.isr.contains(node))
            };
            let is_network = matches!(fault.kind, Kind::Blocked(..) | Kind::Killed | Kind::PoweredOff);
            let must_be_named = suspects.iter().any(is_given_up) || matches!(fault.kind, Kind::Clock(_));
            // Other nodes cannot see a disk or a clock, so there the node's own report counts.
            let is_named = all().any(|(node, text)| {
                (node == fault.node && !is_network) || suspects.iter().any(|id| *id != node && names(text, *id))
            });
            if must_be_named && !is_named {
                return Err(format!("no health report names node {}: {problems:?}", fault.node));
            }
        }
        Ok(())
    }
}

/// Whether a text has the id as a word of its own.
fn names(text: &str, id: i32) -> bool {
    text.split_whitespace().any(|word| word.trim_matches(|c: char| c.is_ascii_punctuation()).parse() == Ok(id))
}

pub(crate) fn load_partitions(image: &MetadataImage) -> &[Arc<PartitionImage>] {
    image.topics.by_name(LOAD).map_or(&[], |topic| &topic.partitions)
}

/// No record of a run is older than the retention time, so every log still starts at 0.
pub(crate) fn check_retention(nodes: &[NodeView]) -> Result<(), String> {
    for view in nodes {
        if let Some(partition) = view.node.partitions().all().iter().find(|partition| partition.log_start_offset() > 0)
        {
            return Err(format!("retention deleted fresh records of {partition:?} on node {}", view.id));
        }
    }
    Ok(())
}

/// Bounds what a cluster without clients has sent and logged, and returns the figures.
pub(crate) fn check_idle(
    bytes: &BTreeMap<(i32, i32), usize>,
    lines: &BTreeMap<&str, usize>,
    time: Duration,
) -> Result<String, String> {
    let seconds = usize::try_from(time.as_secs()).unwrap_or(usize::MAX);
    let ((from, to), most) = bytes.iter().max_by_key(|(_, bytes)| **bytes).ok_or("the nodes sent nothing")?;
    let logged: usize = lines.values().sum();
    let figures =
        format!("in {time:?} node {from} sent {most} bytes to node {to}, and the nodes logged {logged} lines");
    if *most > MAX_IDLE_BYTES_PER_SECOND * seconds || logged > MAX_IDLE_LINES_PER_SECOND * seconds {
        return Err(format!("a cluster without clients is busy: {figures}: {lines:?}"));
    }
    Ok(figures)
}
