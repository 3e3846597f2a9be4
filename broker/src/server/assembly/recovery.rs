//! Rebuilds a lost metadata quorum from this node's directories while the node is stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use goatq_cluster::dialer::NodeDialer;
use goatq_cluster::quorum::transport::Peers;
use goatq_config::LiveConfig;
use goatq_controller::recovery::{LocalReplica, PartitionOutcome, PeerState, RecoveryPlan, Survivor};
use goatq_metadata::decide::TopicDefaults;
use goatq_metadata::durability::{ALL_SYNCS, Marks};
use goatq_metadata::entropy::Entropy;
use goatq_metadata::image::{ConfigResource, MetadataImage, TopicImage};
use goatq_partition::directories::recovery_thread_count;
use goatq_partition::replication::log_end::is_eligible;
use goatq_protocol::Uuid;
use goatq_runtime::threads::commit::run_commits;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::log_dir::{CLUSTER_METADATA_DIR, LastShutdown, LogRequest};
use tokio_util::task::TaskTracker;

use super::cluster::{cluster_config, identity, metadata_storage};
use super::storage::{OpenDirs, open_dirs};
use super::{NodeOptions, preflight};

type LocalReplicas = BTreeMap<(Uuid, i32), LocalReplica>;

/// What is left of the cluster's replicas.
struct Remains<'a> {
    survivor: i32,
    lost: &'a BTreeSet<i32>,
    local: &'a LocalReplicas,
    /// The survivor's log directories that were not shut down cleanly.
    crashed_dirs: Vec<Uuid>,
    /// Apply if the metadata names no durability.
    defaults: TopicDefaults,
}

/// Plans a recovery with this node as the survivor, and passes `confirm` a report of what may be lost. Rebuilds the
/// quorum if `confirm` returns true. Goes on although the brokers in `absent` do not respond.
///
/// # Errors
/// The node is running or has no metadata log, the quorum is not lost, or another node has or may have newer metadata
/// that this node cannot copy.
pub async fn recover_quorum(
    options: NodeOptions,
    absent: &[i32],
    confirm: impl FnOnce(&str) -> bool,
) -> anyhow::Result<()> {
    let live = Arc::new(LiveConfig::new(options.settings.clone(), options.machine.clone())?);
    let config = live.current();
    ensure!(
        options.disk.exists(&config.log.metadata_dir.join(CLUSTER_METADATA_DIR))?,
        "{} has no metadata log. Run this command on a surviving node, with that node's configuration",
        config.log.metadata_dir.display()
    );
    ensure!(
        config.quorum.is_controller,
        "the survivor becomes a voter: add controller to process.roles and give the node a controller listener"
    );
    preflight::check(&*options.disk, &config)?;
    let dirs = open_dirs(
        &options.disk,
        &live,
        recovery_thread_count(&config, options.offload),
        &mut Entropy::from_seed(options.seed),
    )
    .context("cannot open the log directories; the node must be stopped")?;
    let commits = TaskTracker::new();
    run_commits(&dirs.all(), &options.workers, &commits);
    let recovered = recover(&options, &live, &dirs, absent, confirm).await;
    for dir in dirs.all() {
        // The next start must see the shutdown as it really was.
        let now_ms = options.clock.wall_ms();
        match dir.last_shutdown() {
            LastShutdown::Clean { broker_epoch } => {
                options.offload.run(move || dir.close_clean(broker_epoch.unwrap_or(-1), now_ms)).await?;
            }
            LastShutdown::Unclean => dir.commit().close(),
        }
    }
    commits.close();
    commits.wait().await;
    recovered
}

async fn recover(
    options: &NodeOptions,
    live: &Arc<LiveConfig>,
    dirs: &OpenDirs,
    absent: &[i32],
    confirm: impl FnOnce(&str) -> bool,
) -> anyhow::Result<()> {
    let config = live.current();
    let own = identity(&config, dirs);
    let id = config.identity.node_id;
    let cluster = cluster_config(&config, &own, &BTreeMap::new(), (options.seed, None));
    let mut survivor = Survivor::open(cluster, &metadata_storage(options.disk.clone(), dirs, options.offload)).await?;
    let dialer = NodeDialer::new(options.transport.clone(), Arc::clone(live));
    let transport = Peers::new(own, dialer, config.quorum.request_timeout, options.seed);
    let (epoch, offset) = survivor.log_end();
    let cluster_id = &survivor.image().cluster_id;
    let mut report = format!(
        "Survivor: node {id} of cluster {cluster_id}; its metadata log ends at epoch {epoch}, offset {offset}.\n"
    );
    if let Some(damage) = survivor.damage() {
        writeln!(report, "Its later metadata changes are lost unless another node has them: {damage}.")?;
    }
    let peers = catch_up(&mut survivor, &transport, &mut report).await?;
    check_silent_brokers(&survivor, &peers, absent)?;
    let voters = survivor.voters();
    // A broker that is only stopped keeps its place in the ISR.
    let is_lost = |id: &i32| voters.contains(id) && matches!(peers[id], PeerState::Unreachable | PeerState::Empty);
    let lost: BTreeSet<i32> = peers.keys().copied().filter(is_lost).collect();
    let local = local_replicas(survivor.image(), live, dirs, options.clock.wall_ms())?;
    let plan = RecoveryPlan::new(survivor.image(), id, &lost, &local);

    let crashed = dirs.data.iter().filter(|dir| dir.last_shutdown() == LastShutdown::Unclean);
    let is_synced = live.topic(None).log.durability == goatq_storage::config::Durability::Fsync;
    let remains = Remains {
        survivor: id,
        lost: &lost,
        local: &local,
        crashed_dirs: crashed.map(|dir| dir.directory_id()).collect(),
        defaults: TopicDefaults { synced: is_synced, ..TopicDefaults::default() },
    };
    report += &describe_nodes(&peers, &lost)?;
    report += &describe_partitions(survivor.image(), &plan, &remains)?;
    let unknown = dirs.data.iter().map(|dir| dir.found().len()).sum::<usize>() - local.len();
    if unknown > 0 {
        writeln!(report, "  - {unknown} partition folders here are not in this metadata and will not be served.")?;
    }
    if confirm(&report) {
        report_unsynced_ends(survivor.image(), &plan, &remains, dirs);
        survivor.rebuild(&plan).await.context("cannot write the metadata log")?;
    }
    Ok(())
}

/// Probes the other nodes, and copies metadata from the brokers until none has more. Returns the last probes.
async fn catch_up(
    survivor: &mut Survivor,
    transport: &Peers,
    report: &mut String,
) -> anyhow::Result<BTreeMap<i32, PeerState>> {
    let mut sources = BTreeSet::new();
    loop {
        let peers = survivor.probe_peers(transport).await;
        let voters = survivor.voters();
        ensure!(
            !survivor.has_quorum(&peers),
            "the quorum is not lost: a majority of the voters have their metadata logs. Start this node instead, or stop \
             the other voters first if you mean to abandon their history"
        );
        if let Some(leader) = survivor.working_leader(transport, &peers).await {
            bail!(
                "the quorum is not lost: node {leader} leads it and has a majority. Check the network between this node \
                 and the other voters, and start this node instead"
            );
        }
        let mut ahead = peers.iter().filter(|(_, state)| **state == PeerState::Ahead).map(|(id, _)| *id);
        if let Some(voter) = ahead.clone().find(|id| voters.contains(id)) {
            bail!("node {voter} has a newer metadata log. Stop it and run this command there");
        }
        let Some(broker) = ahead.next() else { return Ok(peers) };
        ensure!(sources.insert(broker), "node {broker} keeps receiving newer metadata, so the quorum is not lost");
        survivor.catch_up(transport, broker).await.with_context(|| {
            format!(
                "node {broker} has newer metadata, which this node cannot copy. Stop node {broker}, give it the controller \
                 role and a controller listener, and run this command there"
            )
        })?;
        let (epoch, offset) = survivor.log_end();
        writeln!(
            report,
            "Recovery continues from the newer metadata of node {broker}: epoch {epoch}, offset {offset}."
        )?;
    }
}

/// Refuses to go on without a broker whose metadata is unknown, unless the operator has named it.
fn check_silent_brokers(survivor: &Survivor, peers: &BTreeMap<i32, PeerState>, absent: &[i32]) -> anyhow::Result<()> {
    let voters = survivor.voters();
    let brokers = survivor.image().brokers.iter().map(|broker| broker.id);
    let silent = brokers.filter(|id| peers.get(id) == Some(&PeerState::Unreachable) && !voters.contains(id));
    let silent = silent.filter(|id| !absent.contains(id)).map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    ensure!(
        silent.is_empty(),
        "broker {silent} does not respond and may have newer metadata than this node, whose log ends at offset {}. The \
         recovered cluster would refuse such a broker. Start it and repeat this command. If it is lost or cannot be \
         probed, see docs/operate/recovery.md and add --without {silent}",
        survivor.log_end().1
    );
    Ok(())
}

/// Opens the partition logs that the metadata knows, as a start would.
fn local_replicas(
    image: &MetadataImage,
    live: &LiveConfig,
    dirs: &OpenDirs,
    now_ms: i64,
) -> anyhow::Result<LocalReplicas> {
    let mut replicas = LocalReplicas::new();
    for dir in &dirs.data {
        for found in dir.found() {
            let topic = found.topic_id.and_then(|id| image.topics.any_by_id(&id));
            let topic =
                topic.filter(|topic| topic.name == found.topic || image.topics.deletions().get(topic.id).is_some());
            let Some(topic) = topic.filter(|topic| topic.partition(found.partition).is_some()) else { continue };
            let request = LogRequest {
                topic: found.topic.clone(),
                partition: found.partition,
                topic_id: found.topic_id,
                config: live.topic(image.config(&ConfigResource::topic(&*topic.name))).log.clone(),
                listener: Arc::new(NoListener),
            };
            let log = dir.open_log(request, now_ms).with_context(|| {
                format!(
                    "cannot open {}-{}; move its folder to a safe place to recover without it",
                    found.topic, found.partition
                )
            })?;
            let end_offset = log.log_end_offset();
            let last_epoch = log.latest_epoch().unwrap_or(-1);
            replicas.insert(
                (topic.id, found.partition),
                LocalReplica { directory: dir.directory_id(), end_offset, last_epoch },
            );
        }
    }
    Ok(replicas)
}

fn describe_nodes(peers: &BTreeMap<i32, PeerState>, lost: &BTreeSet<i32>) -> anyhow::Result<String> {
    let mut text = String::new();
    for (peer, state) in peers {
        let state = match state {
            PeerState::Unreachable => "does not respond",
            PeerState::Empty => "runs without a metadata log",
            PeerState::Intact => "runs and has its metadata log",
            PeerState::Ahead => "has newer metadata than the survivor",
        };
        let consequence = if lost.contains(peer) { "; its replicas count as lost" } else { "" };
        writeln!(text, "Node {peer} {state}{consequence}.")?;
    }
    Ok(text)
}

/// Says what the surviving in-sync and eligible replicas may lack. They had every acknowledged record, but only `fsync`
/// makes each of them sync it first.
fn unsynced_risk(image: &MetadataImage, topic: &TopicImage, index: i32, remains: &Remains<'_>) -> Option<String> {
    let partition = topic.partition(index)?;
    let log = remains.local.get(&(topic.id, index));
    let survives = |id: i32| if id == remains.survivor { log.is_some() } else { !remains.lost.contains(&id) };
    let absent = partition.replicas.iter().filter(|id| !survives(**id)).count();
    let needed_syncs = remains.defaults.policy(image, &topic.name).needed_syncs(partition);
    let marks = Marks::of(image, (topic.id, index));
    let has_crashed = log.is_some_and(|log| remains.crashed_dirs.contains(&log.directory));
    let may_lack = |id: i32| {
        // Without a quorum, the metadata does not show that another broker has crashed.
        let may_have_crashed = has_crashed || id != remains.survivor;
        let syncs = needed_syncs.min(marks.former_syncs(id).unwrap_or(ALL_SYNCS));
        (may_have_crashed && absent >= syncs) || !marks.has_quorum(partition, id, survives)
    };
    let eligible: Vec<i32> = partition.isr.iter().chain(&partition.elr).copied().filter(|id| survives(*id)).collect();
    if !eligible.iter().copied().all(may_lack) {
        return None;
    }
    if eligible == [remains.survivor] {
        return Some(format!(
            "records from offset {} on; the survivor crashed and may not have synced them",
            log?.end_offset
        ));
    }
    (absent > 0).then(|| format!("records that brokers {eligible:?} had not synced, if each of them has crashed"))
}

/// Has the doctor report each eligible log of the survivor that may lack acknowledged records. A log that was out of
/// sync reports itself, at its unclean election.
fn report_unsynced_ends(image: &MetadataImage, plan: &RecoveryPlan, remains: &Remains<'_>, dirs: &OpenDirs) {
    for (topic_id, index) in plan.partitions.keys() {
        let Some(topic) = image.topics.any_by_id(topic_id) else { continue };
        let is_eligible = topic.partition(*index).is_some_and(|partition| is_eligible(partition, remains.survivor));
        if is_eligible && unsynced_risk(image, topic, *index, remains).is_some() {
            let logs = dirs.data.iter().filter_map(|dir| dir.log(&topic.name, *index));
            logs.for_each(|log| log.report_uncertain_end());
        }
    }
}

fn describe_partitions(image: &MetadataImage, plan: &RecoveryPlan, remains: &Remains<'_>) -> anyhow::Result<String> {
    let mut at_risk = Vec::new();
    for (key @ (topic_id, index), outcome) in &plan.partitions {
        let topic = image.topics.any_by_id(topic_id).context("the plan names an unknown topic")?;
        let risk = match (outcome, remains.local.get(key)) {
            (PartitionOutcome::InSync(_), _) => {
                let Some(risk) = unsynced_risk(image, topic, *index, remains) else { continue };
                risk
            }
            (PartitionOutcome::OutOfSync, Some(log)) => {
                format!("records from offset {} on; the survivor was out of sync", log.end_offset)
            }
            _ => "all records; no in-sync replica survives and the survivor has no copy".to_owned(),
        };
        at_risk.push((&topic.name, index, risk));
    }
    at_risk.sort();
    let in_sync = plan.partitions.values().filter(|outcome| matches!(outcome, PartitionOutcome::InSync(_))).count();
    let mut text = String::new();
    writeln!(text, "{in_sync} of {} partitions have a surviving in-sync replica.", plan.partitions.len())?;
    writeln!(text, "\nWhat may be lost:")?;
    writeln!(text, "  - Records and metadata changes that the cluster accepted after this node lost contact with it.")?;
    for (topic, index, risk) in at_risk {
        writeln!(text, "  - {topic}-{index}: {risk}.")?;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use goatq_metadata::durability::Durability;
    use goatq_metadata::image::ConfigKind;
    use goatq_metadata::record::ConfigRecord;
    use goatq_metadata::record::{PartitionRecord, TopicRecord};
    use goatq_metadata::replay::replay;

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(1 << 80);
    const DIRECTORY: Uuid = Uuid::from_u128(2 << 80);

    /// Returns what node 1 reports for a partition that is in sync on brokers 1 to 3.
    fn risk(durability: Durability, has_crashed: bool, lost: &[i32]) -> Option<String> {
        let mut image = MetadataImage::default();
        replay(&mut image, &TopicRecord { name: "orders".into(), topic_id: TOPIC }.into()).unwrap();
        let config = ConfigRecord {
            resource_type: ConfigKind::Topic.id(),
            resource_name: "orders".into(),
            key: "durability".into(),
            value: Some(durability.name().into()),
        };
        replay(&mut image, &config.into()).unwrap();
        let partition = PartitionRecord {
            topic_id: TOPIC,
            replicas: vec![1, 2, 3],
            directories: vec![Uuid::ZERO; 3],
            isr: vec![1, 2, 3],
            leader: 2,
            ..Default::default()
        };
        replay(&mut image, &partition.into()).unwrap();
        let lost: BTreeSet<i32> = lost.iter().copied().collect();
        let local =
            LocalReplicas::from([((TOPIC, 0), LocalReplica { directory: DIRECTORY, end_offset: 36, last_epoch: 0 })]);
        let crashed_dirs = if has_crashed { vec![DIRECTORY] } else { Vec::new() };
        let remains =
            Remains { survivor: 1, lost: &lost, local: &local, crashed_dirs, defaults: TopicDefaults::default() };
        let text = describe_partitions(&image, &RecoveryPlan::new(&image, 1, &lost, &local), &remains).unwrap();
        assert!(text.starts_with("1 of 1 partitions"), "{text}");
        text.lines().find_map(|line| line.strip_prefix("  - orders-0: ")).map(str::to_owned)
    }

    #[test]
    fn the_plan_lists_what_a_crashed_survivor_may_not_have_synced() {
        for durability in [Durability::FsyncMajority, Durability::PageCache] {
            let expected = "records from offset 36 on; the survivor crashed and may not have synced them.";
            assert_eq!(risk(durability, true, &[2, 3]).as_deref(), Some(expected));
            assert_eq!(risk(durability, false, &[2, 3]), None, "a clean shutdown syncs the log");
            assert_eq!(risk(durability, true, &[]), None, "no replica is lost");
        }
        assert_eq!(risk(Durability::Fsync, true, &[2, 3]), None);
        assert_eq!(risk(Durability::FsyncMajority, true, &[2]), None, "one of the two syncs survives");
        let expected = "records that brokers [1, 3] had not synced, if each of them has crashed.";
        assert_eq!(risk(Durability::PageCache, true, &[2]).as_deref(), Some(expected));
    }
}
