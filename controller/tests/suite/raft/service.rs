//! Tests a single-node controller: startup, commands, restarts, crashes and disk faults.

use std::{collections::BTreeMap, path::Path, time::Duration};

use crate::raft::support::{self, single, start_alone};
use goatq_controller::{
    Controller,
    service::{ClusterConfig, QuorumTiming, StartError},
};
use goatq_metadata::SubmitError;
use goatq_metadata::{
    decide::{
        brokers::RegisterBroker,
        configs::{AlterConfigs, AlterConfigsResponse},
        producer_ids::AllocateProducerIds,
        topics::{CreateTopicError, CreateTopics, DeleteTopics, NewTopic, TopicReference},
    },
    feature::SupportedFeatures,
    image::{ConfigResource, Endpoint, MetadataDelta, MetadataImage},
};
use goatq_protocol::Uuid;
use goatq_storage::health::POISON_MARKER;
use goatq_storage::io::Disk;
use goatq_storage::io::sim::{Fault, SimDisk};

async fn start(disk: &SimDisk, config: ClusterConfig) -> Result<Controller, StartError> {
    start_alone(disk, config).await
}

fn broker(incarnation: u128) -> RegisterBroker {
    let features = SupportedFeatures::current();
    RegisterBroker {
        id: 1,
        cluster_id: None,
        incarnation: Uuid::from_u128(incarnation),
        replaces: None,
        endpoints: vec![Endpoint { host: "localhost".into(), port: 9092, ..Endpoint::default() }],
        rack: None,
        features: features.iter().map(|(name, range)| (name.clone(), (range.min, range.max))).collect(),
        log_dirs: vec![support::directory_id(1)],
        before: Vec::new(),
        losses: Vec::new(),
        fenced: false,
    }
}

fn topic(name: &str) -> CreateTopics {
    CreateTopics { topics: vec![NewTopic { partitions: 3, ..NewTopic::named(name) }], validate_only: false }
}

async fn create(controller: &Controller, name: &str) -> Result<bool, SubmitError> {
    let mut response = controller.submit(topic(name)).await?;
    match response.topics.remove(0).1 {
        Ok(_) => Ok(true),
        Err(CreateTopicError::Exists(_)) => Ok(false),
        Err(error) => panic!("{error}"),
    }
}

/// Starts a controller and creates three topics.
async fn with_three_topics(disk: &SimDisk) -> Controller {
    let controller = start(disk, single(1)).await.unwrap();
    controller.submit(broker(1)).await.unwrap().unwrap();
    for name in ["a", "b", "c"] {
        assert!(create(&controller, name).await.unwrap());
    }
    controller
}

#[tokio::test]
async fn new_cluster_has_a_leader_immediately() {
    let disk = SimDisk::new(1);
    let controller = start(&disk, single(1)).await.unwrap();
    let image = controller.image();
    assert_eq!(image.cluster_id.len(), 22);
    assert_eq!(image.features.level("metadata.version"), 30);
    let status = controller.status();
    assert_eq!((status.leader, status.node_id, status.term), (Some(1), 1, 1));
    assert_eq!(status.voters.keys().copied().collect::<Vec<_>>(), [1]);
    assert_eq!(status.voters[&1].directory_id, support::directory_id(1));
    assert_eq!(status.applied_index, image.applied_index);
    assert_eq!(status.failure, None);
    controller.shutdown().await;
    controller.shutdown().await;
    assert_eq!(controller.submit(topic("late")).await.unwrap_err(), SubmitError::Stopped);
}

#[tokio::test]
async fn change_is_in_the_image_when_submit_returns() {
    let disk = SimDisk::new(1);
    let controller = with_three_topics(&disk).await;
    let mut watch = controller.watch();
    let before = watch.borrow_and_update().clone();
    assert!(create(&controller, "d").await.unwrap());
    assert!(!create(&controller, "d").await.unwrap());
    let after = controller.image();
    assert!(watch.has_changed().unwrap());
    let delta = MetadataDelta::between(&before, &after);
    let changed: Vec<_> = delta.topics.iter().map(|change| (&*change.name, change.partitions.as_slice())).collect();
    assert_eq!(changed, [("d", &[0, 1, 2][..])]);
    let block = controller.submit(AllocateProducerIds { broker_id: 1, broker_epoch: 0, count: 1_000 }).await.unwrap();
    assert_eq!(block.unwrap().first, 0);
}

#[tokio::test]
async fn concurrent_commands_see_each_other() {
    let disk = SimDisk::new(1);
    let controller = with_three_topics(&disk).await;
    let before = controller.status().last_index;
    let requests = (0..100).map(|number| {
        let controller = controller.clone();
        // Each name is requested twice.
        tokio::spawn(async move { create(&controller, &format!("t{}", number / 2)).await.unwrap() })
    });
    let mut created = 0;
    for request in requests.collect::<Vec<_>>() {
        created += u32::from(request.await.unwrap());
    }
    assert_eq!(created, 50);
    assert_eq!(controller.image().topics.len(), 53);
    let entries = controller.status().last_index - before;
    assert!(entries < 50, "100 commands took {entries} entries: they were not batched");
}

#[tokio::test]
async fn restart_restores_all_metadata() {
    let disk = SimDisk::new(1);
    let controller = with_three_topics(&disk).await;
    let alter = AlterConfigs {
        resources: vec![(ConfigResource::topic("a"), vec![("retention.ms".into(), Some("5".into()))])],
        validate_only: false,
    };
    let AlterConfigsResponse { resources, .. } = controller.submit(alter).await.unwrap();
    assert_eq!(resources[0].1, Ok(()));
    let deleted = controller.submit(DeleteTopics { topics: vec![TopicReference::name("b")] }).await.unwrap();
    assert_eq!(deleted.topics[0].1, Ok(()));
    let before = controller.image();
    controller.shutdown().await;
    for incarnation in 2..5 {
        let disk = disk.restart();
        let controller = start(&disk, single(incarnation)).await.unwrap();
        assert!(controller.image().same_content(&before), "incarnation {incarnation}");
        assert_eq!(controller.status().term, i32::from(incarnation));
        controller.shutdown().await;
    }
}

#[tokio::test]
async fn a_restarted_broker_leads_under_a_new_epoch() {
    let disk = SimDisk::new(1);
    with_three_topics(&disk).await.shutdown().await;
    let disk = disk.restart();
    let controller = start(&disk, single(2)).await.unwrap();
    assert_eq!(controller.submit(broker(2)).await.unwrap(), Ok(1));
    for topic in controller.image().topics.iter() {
        assert!(topic.partitions.iter().all(|partition| (partition.leader, partition.leader_epoch) == (1, 1)));
    }
}

/// After a power loss at any stage, acknowledged changes are intact and unacknowledged ones are all or nothing.
#[tokio::test]
async fn power_loss_loses_no_acknowledged_change() {
    for seed in 0..60 {
        let disk = SimDisk::new(seed);
        let controller = start(&disk, single(1)).await.unwrap();
        controller.submit(broker(1)).await.unwrap().unwrap();
        let (mut disk, mut controller) = (disk, controller);
        let mut acknowledged: BTreeMap<String, Uuid> = BTreeMap::new();
        for round in 0..4u8 {
            for number in 0..=seed % 5 {
                let name = format!("t{round}.{number}");
                assert!(create(&controller, &name).await.unwrap());
                acknowledged.insert(name.clone(), controller.image().topics.id_of(&name).unwrap());
            }
            // One more request is in flight when the power fails.
            let pending = {
                let controller = controller.clone();
                tokio::spawn(async move { create(&controller, "last").await })
            };
            for _ in 0..seed % 13 {
                tokio::task::yield_now().await;
            }
            let image = disk.crash();
            pending.abort();
            controller.shutdown().await;
            disk = image;
            controller = start(&disk, single(round + 2)).await.unwrap();
            let found = controller.image();
            for (name, id) in &acknowledged {
                assert_eq!(found.topics.id_of(name), Some(*id), "seed {seed}, round {round}: {name} is lost");
            }
            if let Some(last) = found.topics.by_name("last") {
                assert_eq!(last.partitions.len(), 3, "seed {seed}, round {round}");
                acknowledged.insert("last".to_owned(), last.id);
            }
            assert_eq!(found.topics.len(), acknowledged.len(), "seed {seed}, round {round}");
        }
    }
}

/// Snapshots are taken, the log they cover is purged, and a restart loads them.
#[tokio::test]
async fn snapshots_shorten_the_log() {
    let disk = SimDisk::new(1);
    let config =
        |seed| ClusterConfig { timing: QuorumTiming { snapshot_every: 20, ..QuorumTiming::default() }, ..single(seed) };
    let controller = start(&disk, config(1)).await.unwrap();
    controller.submit(broker(1)).await.unwrap().unwrap();
    let alter = |value: u32| AlterConfigs {
        resources: vec![(ConfigResource::all_brokers(), vec![("k".into(), Some(value.to_string().into()))])],
        validate_only: false,
    };
    for value in 0..200 {
        controller.submit(alter(value)).await.unwrap();
    }
    let before = controller.image();
    // Snapshots are made in the background.
    while controller.status().snapshot_index < 150 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    controller.shutdown().await;
    let files = disk.list(std::path::Path::new("/data/__cluster_metadata-0")).unwrap();
    let snapshots: Vec<_> = files.iter().filter(|file| file.name.ends_with(".checkpoint")).collect();
    assert_eq!(snapshots.len(), 2, "{files:?}");
    let disk = disk.restart();
    let controller = start(&disk, config(2)).await.unwrap();
    assert!(controller.image().same_content(&before));
    controller.shutdown().await;

    // With the newest snapshot corrupt, the previous one plus the log gives the same image.
    let newest = std::path::Path::new("/data/__cluster_metadata-0").join(&snapshots[1].name);
    let disk = disk.restart();
    disk.flip_bit(&newest, snapshots[1].len / 2, 3).unwrap();
    let controller = start(&disk, config(3)).await.unwrap();
    assert!(controller.image().same_content(&before));
    controller.shutdown().await;

    // With both corrupt, startup fails with an error.
    let disk = disk.restart();
    for file in disk.list(std::path::Path::new("/data/__cluster_metadata-0")).unwrap() {
        if file.name.ends_with(".checkpoint") {
            disk.flip_bit(&std::path::Path::new("/data/__cluster_metadata-0").join(&file.name), 30, 1).unwrap();
        }
    }
    let error = start(&disk, config(4)).await.unwrap_err();
    assert!(matches!(&error, StartError::Storage(reason) if reason.contains("snapshot")), "{error}");
}

#[tokio::test]
async fn corrupt_entry_fails_startup() {
    let disk = SimDisk::new(1);
    with_three_topics(&disk).await.shutdown().await;
    let log = std::path::Path::new("/data/__cluster_metadata-0/00000000000000000000.log");
    let len = disk.list(log.parent().unwrap()).unwrap().iter().find(|file| file.name.ends_with(".log")).unwrap().len;
    let disk = disk.restart();
    disk.flip_bit(log, len / 2, 5).unwrap();
    let error = start(&disk, single(2)).await.unwrap_err();
    assert!(matches!(error, StartError::Storage(_) | StartError::Raft(_)), "{error}");
}

#[tokio::test]
async fn another_cluster_and_another_node_are_refused() {
    let disk = SimDisk::new(1);
    let id = with_three_topics(&disk).await.image().cluster_id.clone();
    let disk = disk.restart();
    let same = ClusterConfig { cluster_id: Some(id), ..single(2) };
    start(&disk, same).await.unwrap().shutdown().await;
    let disk = disk.restart();
    let another = ClusterConfig { cluster_id: Some("another-another-anothe".into()), ..single(2) };
    assert!(matches!(start(&disk, another).await.unwrap_err(), StartError::WrongCluster(_)));
    let disk = disk.restart();
    let swapped = ClusterConfig { node_id: 2, ..single(2) };
    assert!(matches!(start(&disk, swapped).await.unwrap_err(), StartError::Storage(_)));
}

#[tokio::test]
async fn a_failed_sync_stops_the_controller() {
    let disk = SimDisk::new(1);
    let controller = with_three_topics(&disk).await;
    disk.inject(Fault::FailSync("__cluster_metadata".to_owned()));
    assert_eq!(create(&controller, "d").await.unwrap_err(), SubmitError::Stopped);
    assert_eq!(create(&controller, "e").await.unwrap_err(), SubmitError::Stopped);
    assert!(controller.image().topics.by_name("d").is_none());
    assert!(controller.status().failure.is_some());
    controller.shutdown().await;
    // Acknowledged changes survive.
    let controller = start(&disk.crash(), single(2)).await.unwrap();
    assert!(controller.image().topics.len() >= 3);
}

#[tokio::test]
async fn full_disk_stops_the_controller_until_space_is_freed() {
    let disk = SimDisk::new(1);
    let controller = with_three_topics(&disk).await;
    disk.set_capacity(disk.used());
    let mut created = 0;
    while create(&controller, &format!("d{created}")).await.is_ok() {
        created += 1;
        assert!(created < 10_000, "the disk never filled up");
    }
    assert!(controller.status().failure.is_some());
    // A full disk is not a failed disk. Once space is freed, even before this process exits, the next start needs no
    // manual cleanup.
    disk.set_capacity(1 << 40);
    controller.shutdown().await;
    assert!(!disk.exists(&Path::new("/data").join(POISON_MARKER)).unwrap());
    let controller = start(&disk.restart(), single(2)).await.unwrap();
    assert!(controller.image().topics.len() >= 3 + created);
    assert!(create(&controller, "e").await.unwrap());
}

/// Syncs dominate the cost of startup and of each change, so their number is bounded.
#[tokio::test]
async fn syncs_are_counted() {
    let disk = SimDisk::new(1);
    let count = |disk: &SimDisk| disk.counters().syncs + disk.counters().dir_syncs;
    let controller = start(&disk, single(1)).await.unwrap();
    let started = count(&disk);
    assert!(started <= 12, "the first start took {started} syncs");
    controller.submit(broker(1)).await.unwrap().unwrap();
    assert_eq!(count(&disk) - started, 1, "one change must take one sync");
    controller.shutdown().await;
    let disk = disk.restart();
    let before = count(&disk);
    start(&disk, single(2)).await.unwrap();
    let again = count(&disk) - before;
    assert!(again <= 8, "the second start took {again} syncs");
}

#[tokio::test]
async fn the_same_seed_makes_the_same_metadata() {
    let run = |seed: u8| async move {
        let disk = SimDisk::new(9);
        let controller = start(&disk, single(seed)).await.unwrap();
        controller.submit(broker(1)).await.unwrap().unwrap();
        create(&controller, "a").await.unwrap();
        MetadataImage::clone(&controller.image())
    };
    assert_eq!(run(1).await, run(1).await);
    assert_ne!(run(1).await, run(2).await);
}

#[tokio::test]
async fn a_registration_overtakes_a_full_queue_of_client_commands() {
    let controller = with_three_topics(&SimDisk::new(1)).await;
    let mut flood = tokio::task::JoinSet::new();
    for number in 0..2_000 {
        let controller = controller.clone();
        flood.spawn(async move { create(&controller, &format!("t{number}")).await });
    }
    // A task, so that it starts after the others.
    let urgent = async move {
        controller
            .submit(RegisterBroker { id: 2, log_dirs: vec![support::directory_id(2)], ..broker(2) })
            .await
            .unwrap()
            .unwrap();
        controller.image().topics.len()
    };
    let created_before = tokio::spawn(urgent).await.unwrap();
    assert!(created_before < 1_000, "{created_before}");
}
