//! Large metadata: its limits, and the responses that list it.

use std::sync::Arc;

use goatq_admin::Target;
use goatq_cli::connect::ClientArgs;
use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::decide::configs::AlterConfigs;
use goatq_metadata::decide::topics::{CreateTopics, DeleteTopics, NewTopic, TopicReference};
use goatq_metadata::image::ConfigResource;
use goatq_protocol::message::metadata::{MetadataRequest, MetadataRequestTopic};
use goatq_storage::io::sim::SimDisk;

use crate::server::assembly::testing::started;

const SETTINGS: [(&str, &str); 2] = [("log.dirs", "/a"), ("listeners", "PLAINTEXT://127.0.0.1:0")];

#[tokio::test]
async fn the_capacity_stops_only_growth_by_clients() {
    for (key, limit) in [("max.replicas.per.broker", "4"), ("max.metadata.bytes", "3000")] {
        let settings = [SETTINGS, [(key, limit), ("offsets.topic.num.partitions", "2")]].concat();
        let running = started(&settings, Arc::new(SimDisk::new(1))).await;
        let node = running.node();
        let create = |name: &str| {
            let topics = vec![NewTopic { partitions: 3, ..NewTopic::named(name) }];
            node.submit(CreateTopics { topics, validate_only: false })
        };
        create("a").await.unwrap();
        let refusal = create("b").await.unwrap_err().to_string();
        assert!(refusal.contains(&format!("{key}={limit}")), "{refusal}");
        node.submit(DeleteTopics { topics: vec![TopicReference::name("a")] }).await.unwrap();
        create("b").await.unwrap();
        node.auto_create.internal(InternalTopic::ConsumerOffsets).await.unwrap();
        let resources = vec![(ConfigResource::all_brokers(), vec![(key.into(), Some("-1".into()))])];
        node.submit(AlterConfigs { resources, validate_only: false }).await.unwrap();
        create("c").await.unwrap();
        assert_eq!(node.image().topics.len(), 3);
        running.shutdown().await;
    }
}

#[tokio::test]
async fn only_large_listings_wait_for_a_slot() {
    let running = started(&SETTINGS, Arc::new(SimDisk::new(1))).await;
    let node = running.node();
    let list = async |name: &str, repeats| {
        let admin = ClientArgs::local(running.addresses()["PLAINTEXT"].port()).connect().await.unwrap();
        let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }; repeats]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
        admin.send(Target::Any, &request, 12).await.unwrap().topics.len()
    };
    let slots = node.listing_slots.forget_permits(usize::MAX);
    let small = async {
        assert_eq!([list("small", 1).await, list("other", 1).await], [1, 1]);
        assert!(node.image().topics.by_name("large").is_none());
        node.listing_slots.add_permits(slots);
    };
    assert_eq!(tokio::join!(list("large", 2_000), small).0, 1);
    running.shutdown().await;
}
