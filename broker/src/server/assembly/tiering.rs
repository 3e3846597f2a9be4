//! Builds the node's part in tiered storage.

use std::sync::Arc;

use goatq_cluster::metadata::applied::AppliedMetadata;
use goatq_cluster::tiering::{DiskIdentity, Tiering, TieringState};
use goatq_config::LiveConfig;
use goatq_controller::Controller;
use goatq_metadata::entropy::Entropy;
use goatq_objects::Bucket;
use goatq_partition::PartitionRegistry;
use goatq_partition::directories::Directories;
use goatq_partition::remote::RemoteStore;
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::outside;
use goatq_storage::io::lanes;

use super::start::StartupContext;

/// `bucket` replaces the configured store.
pub(super) fn store(
    config: &LiveConfig,
    bucket: Option<Bucket>,
    background: Background,
    offload: Offload,
) -> Arc<RemoteStore> {
    let threads = lanes(config.machine().cores);
    let config = config.tiering();
    let has_thread = config.store.is_ok() && offload == Offload::Threads;
    let background = if has_thread {
        background.with_stop_timeout(outside::TIMEOUT).on_threads("tiering", threads)
    } else {
        background
    };
    Arc::new(RemoteStore::new(config, bucket, background))
}

pub(super) fn start(
    starting: &mut StartupContext,
    (controller, applied): (&Controller, &AppliedMetadata),
    (partitions, directories): (&Arc<PartitionRegistry>, &Directories),
) -> Arc<Tiering> {
    let config = starting.config.current();
    let tiering = Arc::new(Tiering {
        node_id: config.identity.node_id,
        store: starting.remote_store.clone(),
        state: TieringState::new(starting.config.tiering().task_interval),
        config: starting.config.clone(),
        clock: starting.clock.clone(),
        offload: starting.offload,
        health: starting.health.clone(),
        // A simulated disk has no creation times.
        disk: directories
            .open()
            .first()
            .filter(|_| starting.offload == Offload::Threads)
            .and_then(|dir| DiskIdentity::of(dir)),
        planted: starting.injected_bug,
        entropy: Entropy::from_seed(starting.seed()).into(),
        controller: controller.clone(),
        applied: applied.clone(),
        partitions: partitions.clone(),
    });
    if config.quorum.is_broker {
        tiering.start();
    }
    tiering
}
