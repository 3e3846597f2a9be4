//! Builds the cluster status report from admin responses, with no I/O.

use std::collections::BTreeMap;
use std::fmt;

use goatq_text::columns::pad;
use serde::Serialize;

use crate::table::list;
use goatq_admin::cluster::{self, Cluster, QuorumReplica, Reassignment};
use goatq_admin::topics::Topic;

/// Maximum number of partitions listed in the text output.
const MAX_LISTED_PARTITIONS: usize = 20;

/// The cluster status.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Report {
    cluster_id: String,
    quorum: Quorum,
    nodes: Vec<NodeRow>,
    topics: usize,
    partitions: usize,
    /// Number of partitions with no leader.
    leaderless: usize,
    /// Number of partitions whose ISR is smaller than their replica set.
    under_replicated: usize,
    /// Number of partitions not led by their preferred replica.
    not_preferred: usize,
    /// Partitions that are leaderless, under-replicated or being reassigned.
    troubled: Vec<PartitionRow>,
    /// What is wrong with the quorum and the nodes, each with its remedy.
    problems: Vec<String>,
}

/// The metadata quorum.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Quorum {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    voters: Vec<i32>,
    observers: Vec<i32>,
}

/// A node.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
struct NodeRow {
    id: i32,
    /// Advertised address; null for a controller-only node.
    address: Option<String>,
    rack: Option<String>,
    /// Whether the broker is fenced; null for a controller-only node.
    fenced: Option<bool>,
    leads: usize,
    replicas: usize,
    in_sync: usize,
    /// `leader`, `voter` or `observer`.
    quorum: Option<&'static str>,
    /// Metadata log lag in entries, as seen by the quorum leader; null if unknown.
    metadata_lag: Option<i64>,
}

/// A partition that needs attention.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct PartitionRow {
    topic: String,
    partition: i32,
    leader: i32,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
}

/// The admin responses that describe the cluster.
pub(super) struct StatusResponses<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) topics: &'a [Topic],
    pub(super) quorum: &'a cluster::Quorum,
    pub(super) reassignments: &'a [Reassignment],
}

impl Report {
    /// Builds the report.
    pub(super) fn from_responses(responses: &StatusResponses<'_>, problems: Vec<String>) -> Self {
        let quorum = responses.quorum;
        let ids = |replicas: &[QuorumReplica]| replicas.iter().map(|replica| replica.id).collect();
        let mut report = Report {
            cluster_id: responses.cluster.id.clone(),
            quorum: Quorum {
                leader: quorum.leader,
                epoch: quorum.epoch,
                high_watermark: quorum.high_watermark,
                voters: ids(&quorum.voters),
                observers: ids(&quorum.observers),
            },
            nodes: Vec::new(),
            topics: responses.topics.len(),
            partitions: 0,
            leaderless: 0,
            under_replicated: 0,
            not_preferred: 0,
            troubled: Vec::new(),
            problems,
        };
        let mut nodes = nodes(responses);
        report.count(responses, &mut nodes);
        report.nodes = nodes.into_values().collect();
        report
    }

    fn count(&mut self, responses: &StatusResponses<'_>, nodes: &mut BTreeMap<i32, NodeRow>) {
        let moves = responses.reassignments.iter();
        let reassignments: BTreeMap<_, _> = moves.map(|moved| ((&*moved.topic, moved.partition), moved)).collect();
        for topic in responses.topics {
            let name = topic.name.as_str();
            for partition in &topic.partitions {
                self.partitions += 1;
                let leader = partition.leader.unwrap_or(-1);
                let replicas = &partition.replicas;
                let in_sync = &partition.isr;
                let leaderless = leader < 0;
                let is_under_replicated = in_sync.len() < replicas.len();
                self.leaderless += usize::from(leaderless);
                self.under_replicated += usize::from(is_under_replicated);
                self.not_preferred += usize::from(!leaderless && replicas.first() != Some(&leader));
                if let Some(leader) = nodes.get_mut(&leader) {
                    leader.leads += 1;
                }
                for replica in replicas {
                    if let Some(node) = nodes.get_mut(replica) {
                        node.replicas += 1;
                        node.in_sync += usize::from(in_sync.contains(replica));
                    }
                }
                let moves = reassignments.get(&(name, partition.partition));
                if leaderless || is_under_replicated || moves.is_some() {
                    self.troubled.push(PartitionRow {
                        topic: name.to_owned(),
                        partition: partition.partition,
                        leader,
                        replicas: replicas.clone(),
                        in_sync: in_sync.clone(),
                        adding: moves.map(|moves| moves.adding.clone()).unwrap_or_default(),
                        removing: moves.map(|moves| moves.removing.clone()).unwrap_or_default(),
                    });
                }
            }
        }
    }
}

fn nodes(responses: &StatusResponses<'_>) -> BTreeMap<i32, NodeRow> {
    let mut nodes: BTreeMap<i32, NodeRow> = BTreeMap::new();
    for broker in &responses.cluster.brokers {
        let row = NodeRow {
            id: broker.id,
            address: Some(format!("{}:{}", broker.host, broker.port)),
            rack: broker.rack.clone(),
            fenced: Some(broker.fenced),
            ..NodeRow::default()
        };
        nodes.insert(broker.id, row);
    }
    let quorum = responses.quorum;
    for (role, replicas) in [("voter", &quorum.voters), ("observer", &quorum.observers)] {
        for replica in replicas {
            let id = replica.id;
            let row = nodes.entry(id).or_insert_with(|| NodeRow { id, ..NodeRow::default() });
            row.quorum = Some(if id == quorum.leader { "leader" } else { role });
            row.metadata_lag = replica.lag;
        }
    }
    nodes
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Quorum { leader, epoch, voters, .. } = &self.quorum;
        writeln!(f, "cluster {}: {} nodes", self.cluster_id, self.nodes.len())?;
        for problem in &self.problems {
            writeln!(f, "PROBLEM: {problem}")?;
        }
        match leader {
            0.. => writeln!(f, "quorum: node {leader} leads in epoch {epoch}, nodes {} vote", list(voters))?,
            _ => writeln!(f, "quorum: no leader")?,
        }
        let partitions = self.partitions;
        let topics = self.topics;
        writeln!(
            f,
            "{topics} topics, {partitions} partitions: {} without leader, {} under-replicated, {} not led by \
             their preferred replica\n",
            self.leaderless, self.under_replicated, self.not_preferred
        )?;
        let width =
            self.nodes.iter().filter_map(|node| node.address.as_ref()).map(String::len).max().unwrap_or(0).max(7);
        let headers = ("node", "address", "rack", "state", "leads", "replicas", "in sync", "quorum", "lag");
        let (id, address, rack, state, leads, replicas, in_sync, quorum, lag) = headers;
        writeln!(
            f,
            "{id:>6}  {address:<width$}  {rack:<10}  {state:<6}  {leads:>7}  {replicas:>8}  {in_sync:>7}  {quorum:<8}  {lag:>5}"
        )?;
        for node in &self.nodes {
            let state = match node.fenced {
                Some(true) => "fenced",
                Some(false) => "up",
                None => "-",
            };
            let address = node.address.as_deref().unwrap_or("-");
            let rack = pad(node.rack.as_deref().unwrap_or("-"), 10);
            let (quorum, lag) =
                (node.quorum.unwrap_or("-"), node.metadata_lag.map_or("?".to_owned(), |lag| lag.to_string()));
            let id = node.id;
            let leads = node.leads;
            let replicas = node.replicas;
            let in_sync = node.in_sync;
            writeln!(
                f,
                "{id:>6}  {address:<width$}  {rack}  {state:<6}  {leads:>7}  {replicas:>8}  {in_sync:>7}  {quorum:<8}  {lag:>5}"
            )?;
        }
        for (index, row) in self.troubled.iter().take(MAX_LISTED_PARTITIONS).enumerate() {
            if index == 0 {
                writeln!(f, "\nPartitions that need attention:")?;
            }
            let leader = if row.leader < 0 { "none".to_owned() } else { row.leader.to_string() };
            let replicas = list(&row.replicas);
            let in_sync = list(&row.in_sync);
            write!(f, "  {}-{}  leader {leader}  replicas {replicas}  in sync {in_sync}", row.topic, row.partition)?;
            if !row.adding.is_empty() || !row.removing.is_empty() {
                write!(f, "  reassigning: adding {} removing {}", list(&row.adding), list(&row.removing))?;
            }
            writeln!(f)?;
        }
        match self.troubled.len().checked_sub(MAX_LISTED_PARTITIONS) {
            Some(more) if more > 0 => writeln!(f, "  and {more} more (use --json to list all)"),
            _ => Ok(()),
        }
    }
}
