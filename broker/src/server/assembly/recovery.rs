//! Rebuilds a lost metadata quorum from this node's directories while the node is stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use goatq_controller::entropy::Entropy;
use goatq_controller::image::{ConfigResource, MetadataImage};
use goatq_controller::recovery::{LocalReplica, PartitionOutcome, PeerState, RecoveryPlan, Survivor};
use goatq_protocol::Uuid;
use goatq_storage::commit::group_commit::NoListener;
use goatq_storage::log_dir::{CLUSTER_METADATA_DIR, LastShutdown, LogRequest};
use tokio_util::task::TaskTracker;

use super::cluster::{cluster_config, identity, metadata_storage};
use super::storage::{OpenDirs, open_dirs};
use super::{NodeOptions, preflight};
use crate::cluster::dialer::NodeDialer;
use crate::cluster::quorum::transport::Peers;
use crate::config::LiveConfig;
use crate::partition::directories::recovery_thread_count;
use crate::runtime::threads::commit::run_commits;

type LocalReplicas = BTreeMap<(Uuid, i32), LocalReplica>;

/// Plans a recovery with this node as the survivor, and passes `confirm` a report of what may be lost. Rebuilds the
/// quorum if `confirm` returns true.
///
/// # Errors
/// The node is running or has no metadata log, the quorum is not lost, or a running voter has a newer log.
pub async fn recover_quorum(options: NodeOptions, confirm: impl FnOnce(&str) -> bool) -> anyhow::Result<()> {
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
        &config,
        recovery_thread_count(&config, options.offload),
        &mut Entropy::from_seed(options.seed),
    )
    .context("cannot open the log directories; the node must be stopped")?;
    let commits = TaskTracker::new();
    run_commits(&dirs.all(), &options.workers, &commits);
    let recovered = recover(&options, &live, &dirs, confirm).await;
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
    confirm: impl FnOnce(&str) -> bool,
) -> anyhow::Result<()> {
    let config = live.current();
    let (own, id) = (identity(&config, dirs), config.identity.node_id);
    let cluster = cluster_config(&config, &own, &BTreeMap::new(), (options.seed, None));
    let survivor = Survivor::open(cluster, &metadata_storage(options.disk.clone(), dirs, options.offload)).await?;
    let dialer = NodeDialer::new(options.transport.clone(), Arc::clone(live));
    let transport = Peers::new(own, dialer, config.quorum.request_timeout, options.seed);
    let (peers, voters) = (survivor.probe_peers(&transport).await, survivor.voters());
    ensure!(
        !survivor.has_quorum(&peers),
        "the quorum is not lost: a majority of the voters have their metadata logs. Start this node instead, or stop \
         the other voters first if you mean to abandon their history"
    );
    if let Some(ahead) = voters.iter().find(|voter| peers.get(voter) == Some(&PeerState::Ahead)) {
        bail!("node {ahead} has a newer metadata log. Stop it and run this command there");
    }
    // A broker that is only stopped keeps its place in the ISR.
    let is_lost = |id: &i32| voters.contains(id) && matches!(peers[id], PeerState::Unreachable | PeerState::Empty);
    let lost: BTreeSet<i32> = peers.keys().copied().filter(is_lost).collect();
    let local = local_replicas(survivor.image(), live, dirs, options.clock.wall_ms())?;
    let plan = RecoveryPlan::new(survivor.image(), id, &lost, &local);

    let mut report = describe_nodes(&survivor, id, &peers, &lost)?;
    report += &describe_partitions(survivor.image(), &plan, &local)?;
    let unknown = dirs.data.iter().map(|dir| dir.found().len()).sum::<usize>() - local.len();
    if unknown > 0 {
        writeln!(report, "  - {unknown} partition folders here are not in this metadata and will not be served.")?;
    }
    if confirm(&report) {
        survivor.rebuild(&plan).await.context("cannot write the metadata log")?;
    }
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
                format!("cannot open {}-{}; move its folder aside to recover without it", found.topic, found.partition)
            })?;
            let (end_offset, last_epoch) = (log.log_end_offset(), log.latest_epoch().unwrap_or(-1));
            replicas.insert(
                (topic.id, found.partition),
                LocalReplica { directory: dir.directory_id(), end_offset, last_epoch },
            );
        }
    }
    Ok(replicas)
}

fn describe_nodes(
    survivor: &Survivor,
    id: i32,
    peers: &BTreeMap<i32, PeerState>,
    lost: &BTreeSet<i32>,
) -> anyhow::Result<String> {
    let ((epoch, offset), cluster) = (survivor.log_end(), &survivor.image().cluster_id);
    let mut text =
        format!("Survivor: node {id} of cluster {cluster}; its metadata log ends at epoch {epoch}, offset {offset}.\n");
    for (peer, state) in peers {
        let state = match state {
            PeerState::Unreachable => "does not respond",
            PeerState::Empty => "runs without a metadata log",
            PeerState::Intact => "runs and has its metadata log",
            PeerState::Ahead => "has newer metadata than the survivor and will be refused",
        };
        let consequence = if lost.contains(peer) { "; its replicas count as lost" } else { "" };
        writeln!(text, "Node {peer} {state}{consequence}.")?;
    }
    Ok(text)
}

fn describe_partitions(image: &MetadataImage, plan: &RecoveryPlan, local: &LocalReplicas) -> anyhow::Result<String> {
    let mut at_risk = Vec::new();
    for (key @ (topic_id, index), outcome) in &plan.partitions {
        let topic = image.topics.any_by_id(topic_id).context("the plan names an unknown topic")?;
        let risk = match (outcome, local.get(key)) {
            (PartitionOutcome::InSync(_), _) => continue,
            (PartitionOutcome::OutOfSync, Some(log)) => {
                format!("records from offset {} on; the survivor was out of sync", log.end_offset)
            }
            _ => "all records; no in-sync replica survives and the survivor has no copy".to_owned(),
        };
        at_risk.push((&topic.name, index, risk));
    }
    at_risk.sort();
    let (total, mut text) = (plan.partitions.len(), String::new());
    writeln!(text, "{} of {total} partitions have a surviving in-sync replica.", total - at_risk.len())?;
    writeln!(text, "\nWhat may be lost:")?;
    writeln!(text, "  - Records and metadata changes that the cluster accepted after this node lost contact with it.")?;
    for (topic, index, risk) in at_risk {
        writeln!(text, "  - {topic}-{index}: {risk}.")?;
    }
    Ok(text)
}
