use super::*;
use crate::image::records;
use crate::record::{ConfigRecord, FormatLevelRecord, PartitionRecord, RemoveTopicRecord, TopicRecord};
use crate::replay::replay;

const TOPIC: Uuid = Uuid::from_u128(500);
const EPOCH: i32 = 3;

fn tiered_topic() -> MetadataImage {
    let (resource_type, value) = (ConfigKind::Topic.id(), Some("true".into()));
    let mut image = MetadataImage::default();
    for record in [
        MetadataRecord::from(FormatLevelRecord { level: 2 }),
        TopicRecord { name: "t".into(), topic_id: TOPIC }.into(),
        PartitionRecord { topic_id: TOPIC, leader_epoch: EPOCH, ..Default::default() }.into(),
        ConfigRecord { resource_type, resource_name: "t".into(), key: ENABLE.into(), value }.into(),
    ] {
        replay(&mut image, &record).unwrap();
    }
    image
}

fn upload(revision: i64, base_offset: i64, end_offset: i64) -> ChangeRemoteLog {
    let segment = RemoteEntry { base_offset, end_offset, ..Default::default() };
    let append = Some(RemoteAppend { revision, segment, epochs: Vec::new(), page: None });
    ChangeRemoteLog { topic_id: TOPIC, partition: 0, leader_epoch: EPOCH, start_offset: 0, append }
}

/// Applies a change, and returns the manifest's start offset, end offset and number of entries.
fn run(image: &mut MetadataImage, change: ChangeRemoteLog) -> Result<(i64, i64, usize), RemoteLogError> {
    if let Some(manifest) = change.apply(image)? {
        replay(image, &manifest.into()).unwrap();
    }
    let manifest = image.topics.remote_logs().get(TOPIC, 0).unwrap();
    Ok((manifest.start_offset, manifest.end_offset(), manifest.entries.len()))
}

#[test]
fn only_the_leader_extends_a_manifest_and_only_once() {
    let image = &mut tiered_topic();
    assert_eq!(run(image, upload(0, 5, 10)), Ok((5, 10, 1)));
    assert_eq!(run(image, upload(0, 5, 10)), Ok((5, 10, 1)), "a retry");
    assert_eq!(run(image, upload(0, 10, 20)), Err(RemoteLogError::Conflict), "clean-up may have deleted it");
    assert_eq!(run(image, upload(1, 9, 20)), Err(RemoteLogError::Conflict));
    let deposed = ChangeRemoteLog { leader_epoch: EPOCH - 1, start_offset: 10, ..upload(1, 10, 20) };
    assert_eq!(run(image, deposed), Err(RemoteLogError::Fenced));
    assert_eq!(run(image, ChangeRemoteLog { start_offset: 15, append: None, ..upload(1, 0, 0) }), Ok((15, 15, 0)));
    assert_eq!(run(image, upload(1, 10, 20)), Ok((15, 20, 1)), "deleted records stay deleted");
}

#[test]
fn a_snapshot_keeps_the_evidence_that_a_topic_was_removed() {
    let mut image = tiered_topic();
    run(&mut image, upload(0, 0, 10)).unwrap();
    replay(&mut image, &RemoveTopicRecord { topic_id: TOPIC }.into()).unwrap();
    let mut restored = MetadataImage::default();
    records(&image).for_each(|record| replay(&mut restored, &record).unwrap());
    assert!(restored.topics.remote_logs().get(TOPIC, 0).unwrap().topic_removed);
}
