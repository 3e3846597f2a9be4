//! Producer ids on a broker that loses the quorum.

use goatq_metadata::decide::topics::{CreateTopics, NewTopic};

use super::clocks::{start_cluster, until};
use crate::server::assembly::RunningNode;

#[tokio::test(flavor = "multi_thread")]
async fn ids_are_fetched_ahead_and_outlast_the_quorum() {
    let mut nodes = start_cluster(&Default::default()).await;
    let survivor = nodes.remove(0);
    let node = survivor.node();
    assert_eq!(node.image().next_producer_id, 0, "a mirror could keep all of its source's ids");
    node.submit(CreateTopics { topics: vec![NewTopic::named("t")], validate_only: false }).await.unwrap();
    until("each broker has a block", || node.image().next_producer_id == 3_000).await;
    let mut ids = Vec::new();
    for _ in 0..600 {
        ids.push(node.producer_ids.next().await.unwrap());
    }
    until("the next block is reserved", || node.image().next_producer_id == 4_000).await;
    futures_util::future::join_all(nodes.into_iter().map(RunningNode::shutdown)).await;
    while let Ok(id) = node.producer_ids.next().await {
        ids.push(id);
    }
    assert_eq!(ids.len(), 2_000);
    assert!(ids.is_sorted_by(|earlier, later| earlier < later));
    survivor.shutdown().await;
}
