//! A topic changes its durability under load.

use goatq_integration::client;
use goatq_integration::cluster::{Cluster, send_request, wait_until};
use goatq_integration::workload::Writer;
use goatq_protocol::message::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use crate::replication::support::{PARTITIONS, TOPIC, cluster, finish, metric};

fn set_durability(cluster: &Cluster, value: &str) {
    let configs = vec![AlterableConfig { name: "durability".into(), config_operation: 0, value: Some(value.into()) }];
    let resources = vec![AlterConfigsResource { resource_type: 2, resource_name: TOPIC.into(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    wait_until("the cluster accepts the durability", || {
        Ok((send_request(&cluster.nodes[0], &request, 1)?.responses[0].error_code == 0).then_some(()))
    })
    .unwrap();
}

fn majority_commits(cluster: &Cluster) -> u64 {
    cluster.nodes.iter().map(|node| metric(node, "goatq_replication_majority_commits_total")).sum()
}

#[test]
fn a_live_topic_changes_to_a_majority_of_syncs_and_back() {
    // Every response then looks like a backlog, so followers report records before even a fast disk has synced them.
    let cluster = cluster(&["replica.fetch.max.bytes=1", "log.durability=fsync"]);
    let writer = Writer::start(client::config_of(&cluster.nodes), TOPIC, PARTITIONS).unwrap();
    writer.wait_for_acks(100).unwrap();
    assert_eq!(majority_commits(&cluster), 0);

    set_durability(&cluster, "fsync-majority");
    wait_until("commits without the third sync", || Ok((majority_commits(&cluster) > 0).then_some(()))).unwrap();

    set_durability(&cluster, "fsync");
    wait_until("commits wait for every sync again", || {
        let before = majority_commits(&cluster);
        writer.wait_for_acks(300)?;
        Ok((majority_commits(&cluster) == before).then_some(()))
    })
    .unwrap();
    finish(cluster, writer);
}
