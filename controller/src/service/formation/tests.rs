use std::{path::PathBuf, sync::Arc};

use goatq_metadata::decide::{ConfigValidator, InvalidConfig};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::Uuid;
use goatq_storage::commit::group_commit::GroupCommit;
use goatq_storage::config::CacheLimits;
use goatq_storage::health::{DirHealth, Reserve};
use goatq_storage::io::{Disk, sim::SimDisk};
use goatq_storage::log::LogResources;

use super::*;
use crate::raft::network::NoTransport;
use crate::service::{ClusterConfig, LocalNode, MetadataStorage};

#[derive(Debug)]
struct AnyConfig;

impl ConfigValidator for AnyConfig {
    fn validate(&self, _: &ConfigResource, _: &BTreeMap<String, String>, _: &[&str]) -> Result<(), InvalidConfig> {
        Ok(())
    }

    fn list_base(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }

    fn is_sensitive(&self, _: ConfigKind, _: &str) -> bool {
        false
    }
}

async fn only_voter() -> Controller {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let log_dir = PathBuf::from("/data");
    disk.create_dir_all(&log_dir).unwrap();
    let commit = GroupCommit::new(DirHealth::new(disk.clone(), &log_dir, Reserve::default()));
    let running = commit.clone();
    tokio::spawn(async move { running.run(()).await });
    let resources = LogResources::new(disk.clone(), CacheLimits::default());
    let storage = MetadataStorage { disk, log_dir, resources, commit, offload: false };
    let config = ClusterConfig::single(1, Uuid::from_u128(1_001), [1; 32]);
    let local = LocalNode { is_broker: true, is_controller: true, has_partitions: false };
    Controller::start(config, local, storage, Arc::new(AnyConfig), Arc::new(NoTransport)).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_come_to_lead_no_longer_waits_for_a_cluster() {
    let controller = only_voter().await;
    // What a probe finds if Raft's metrics do not show the new voters yet.
    assert!(controller.advance_join_state(JoinState::Blocked(FormationBlocker::ClusterExists(1))));
    assert!(controller.quorum_problem().is_some());
    controller.clone().find_quorum(BTreeMap::new()).await;
    assert_eq!(controller.quorum_problem(), None);
    controller.shutdown().await;
}
