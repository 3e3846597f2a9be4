//! A log directory for the controller on any disk, with its group commit running.

use std::{path::PathBuf, sync::Arc};

use goatq_controller::{
    raft::network::NoTransport,
    service::{ClusterConfig, Controller, LocalNode, MetadataStorage, StartError},
};
use goatq_metadata::{
    decide::{ConfigValidator, InvalidConfig},
    image::{ConfigKind, ConfigResource},
};
use goatq_protocol::Uuid;
use goatq_storage::commit::group_commit::GroupCommit;
use goatq_storage::config::CacheLimits;
use goatq_storage::health::{DirHealth, Reserve};
use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::LogResources;

/// A validator that accepts any config.
#[derive(Debug)]
pub(crate) struct AnyConfig;

impl ConfigValidator for AnyConfig {
    fn validate(
        &self,
        _resource: &ConfigResource,
        _values: &std::collections::BTreeMap<String, String>,
        _changed: &[&str],
    ) -> Result<(), InvalidConfig> {
        Ok(())
    }

    fn list_base(&self, _resource: &ConfigResource, _key: &str) -> Option<String> {
        None
    }

    fn is_sensitive(&self, _kind: ConfigKind, _key: &str) -> bool {
        false
    }
}

/// Storage in a directory of a disk; its group commit runs until the runtime ends.
pub(crate) fn storage(disk: Arc<dyn Disk>, log_dir: PathBuf) -> MetadataStorage {
    disk.create_dir_all(&log_dir).unwrap();
    if let Some(parent) = log_dir.parent() {
        disk.sync_dir(parent).unwrap();
    }
    let health = DirHealth::new(disk.clone(), &log_dir, Reserve::default());
    let commit = GroupCommit::new(health);
    let running = commit.clone();
    tokio::spawn(async move { running.run(()).await });
    let resources = LogResources::new(disk.clone(), CacheLimits::default());
    MetadataStorage { disk, log_dir, resources, commit, offload: false }
}

/// Storage on a simulated disk.
pub(crate) fn sim_storage(disk: &SimDisk) -> MetadataStorage {
    storage(Arc::new(disk.clone()), PathBuf::from("/data"))
}

pub(crate) fn directory_id(node: i32) -> Uuid {
    Uuid::from_u128(1_000 + u128::from(node.unsigned_abs()))
}

/// Returns the config of a single-node quorum with node 1.
pub(crate) fn single(seed: u8) -> ClusterConfig {
    ClusterConfig::single(1, directory_id(1), [seed; 32])
}

/// A node with both roles and no partitions.
pub(crate) const COMBINED: LocalNode = LocalNode { is_broker: true, is_controller: true, has_partitions: false };

/// Starts a controller that reaches no other node.
pub(crate) async fn start_alone(disk: &SimDisk, config: ClusterConfig) -> Result<Controller, StartError> {
    Controller::start(config, COMBINED, sim_storage(disk), Arc::new(AnyConfig), Arc::new(NoTransport)).await
}
