//! Long series of synthetic backups in a store in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use goatq_objects::{Bucket, Key, Seal, SegmentSummary};
use goatq_protocol::Uuid;
use goatq_rpc::restore::TopicDescription;
use object_store::memory::InMemory;

use super::copy::Job;
use super::cut::Transactions;
use super::draft::Draft;
use super::index::index_key;
use super::manifest::{Manifest, PartitionCopy, Segment, TopicCopy};
use super::new_id;
use super::prune::PruneOptions;
use super::references::Listing;
use super::repository::Repository;

const TOPIC: Uuid = Uuid([7; 16]);
const HOUR_MS: i64 = 3_600_000;
/// The offsets that a partition gains in an hour.
const HOURLY: i64 = 123_457;

async fn open(bucket: &Bucket) -> Repository {
    Repository::open(bucket, "cluster").await.unwrap()
}

async fn sizes(bucket: &Bucket) -> BTreeMap<Key, u64> {
    bucket.list(&Key::default()).map_ok(|object| (object.key, object.size)).try_collect().await.unwrap()
}

/// Returns the number and the bytes of the objects that were added since `before`, other than segments.
async fn added(bucket: &Bucket, before: &BTreeMap<Key, u64>) -> (usize, u64) {
    let mut added = sizes(bucket).await;
    added.retain(|key, _| !before.contains_key(key) && key.extension() != Some("segment"));
    (added.len(), added.values().sum())
}

fn segment(hour: i64, size: u64) -> Segment {
    let id = new_id().unwrap();
    let random = |shift: u32| (id.to_u128() >> shift) as u32;
    let summary = SegmentSummary {
        base_offset: hour * HOURLY,
        next_offset: (hour + 1) * HOURLY,
        max_timestamp: 1_900_000_000_000 + hour * HOUR_MS + i64::from(random(0) % 1000),
        seal: Seal { size, footer_bytes: 410, checksum: random(32) },
    };
    let transactions = Transactions::default();
    Segment { id, summary, last_epoch: 3, last_crc: Some(random(64)), transactions, compacted_by_ms: None }
}

/// Plans the backup at `time` of partitions that each have the records of `hours`.
fn plan(time: i64, partitions: usize, hours: &Range<i64>) -> (Manifest, Vec<Job>) {
    let (time_ms, start, end, name) = (time * HOUR_MS, hours.start * HOURLY, hours.end * HOURLY, "t".to_owned());
    let jobs = (0..).take(partitions).map(|partition| Job {
        is_queue: false,
        topic: 0,
        name: name.clone(),
        topic_id: TOPIC,
        partition,
        leader_epoch: 3,
        start,
        end,
        is_compacted: false,
        delete_retention_ms: 0,
    });
    let (jobs, leader_epochs) = (jobs.collect(), vec![3; partitions]);
    let description = TopicDescription {
        name,
        id: TOPIC,
        replication_factor: 1,
        leader_epochs,
        configs: [].into(),
        keeps_letters: false,
    };
    let topics = vec![TopicCopy { description, partitions: vec![PartitionCopy::empty(start, time_ms); partitions] }];
    (Manifest { cluster_id: "cluster".to_owned(), time_ms, topics, ..Manifest::default() }, jobs)
}

async fn publish(draft: &Draft<'_>) {
    let manifest = draft.manifest.borrow().clone();
    draft.publish(&manifest, draft.series().unwrap()).await.unwrap();
}

/// Backs up two partitions, and returns how many segments it uploaded.
async fn back_up(bucket: &Bucket, time: i64, hours: Range<i64>, is_indexed: bool, completes: bool) -> usize {
    let (repository, (manifest, mut jobs), mut uploads) = (open(bucket).await, plan(time, 2, &hours), 0);
    let draft = Draft::begin(&repository, (manifest, &mut jobs), is_indexed, 4).await.unwrap();
    for job in &jobs {
        draft.trim(job).await.unwrap();
        for hour in draft.copy(job).end_offset() / HOURLY..hours.end {
            let (mut copy, segment) = (draft.copy(job), segment(hour, 1));
            bucket.put(&repository.layout.segment(&segment.name(job.id())), Bytes::from("x")).await.unwrap();
            copy.segments.push(segment);
            draft.advance(job, copy).await.unwrap();
            uploads += 1;
        }
        draft.complete(job).await.unwrap();
    }
    draft.checkpoint().await.unwrap();
    if completes {
        publish(&draft).await;
    }
    uploads
}

/// Checks that the store has exactly the objects of its backups, and that each has all its offsets.
async fn assert_exact(bucket: &Bucket) {
    let (repository, mut needed) = (open(bucket).await, BTreeSet::new());
    for id in repository.backups.keys() {
        let manifest = repository.manifest(id, 4).await.unwrap();
        let indexes = manifest.root.iter().flat_map(|root| root.shards.values().chain([&root.catalog]));
        needed.extend(indexes.map(|id| index_key(repository.index_folder(), *id)).chain([repository.manifest_key(id)]));
        for (id, copy) in manifest.copies() {
            let segments = repository.segments_of(id, copy).await.unwrap();
            let bases = segments.iter().map(|segment| segment.summary.base_offset);
            assert!(bases.eq((copy.start_offset..copy.end_offset()).step_by(HOURLY as usize)));
            let mut listing = Listing::default();
            listing.add_copy(0, copy.clone());
            assert!(listing.expand(&repository, id).await.is_empty());
            needed.extend(listing.pages.values().map(|(_, page)| repository.page_key(id, page)));
            needed.extend(segments.iter().map(|segment| repository.layout.segment(&segment.name(id))));
        }
    }
    assert_eq!(sizes(bucket).await.into_keys().collect::<BTreeSet<_>>(), needed);
}

#[tokio::test]
async fn pruning_without_a_sweep_deletes_exactly_what_no_backup_needs() {
    let bucket = &Bucket::new(Arc::new(InMemory::new()));
    for hour in 1..=100 {
        // The first backups have the format of level 2, and later ones are interrupted or skip hours.
        let (hours, is_indexed) = ((hour - 75).max(0)..hour, hour > 12);
        match hour {
            90..=95 => continue,
            96 => assert_eq!(back_up(bucket, 2 * hour, hours, is_indexed, true).await, 14),
            _ if hour % 11 == 0 => {
                assert_eq!(back_up(bucket, 2 * hour - 1, hours.clone(), is_indexed, false).await, 2);
                assert_eq!(back_up(bucket, 2 * hour, hours, is_indexed, true).await, 0);
            }
            _ => assert_eq!(back_up(bucket, 2 * hour, hours, is_indexed, true).await, 2),
        }
        if hour % 3 != 0 {
            let (repository, options) =
                (open(bucket).await, PruneOptions { keep: 4, parallel: 4, ..Default::default() });
            repository.prune(&repository.plan_prune(&options).await.unwrap(), 4).await.unwrap();
        }
        if hour % 7 == 0 || hour == 100 {
            assert_exact(bucket).await;
        }
    }
    let before = sizes(bucket).await;
    assert_eq!(back_up(bucket, 201, 25..100, true, true).await, 0);
    assert_eq!(added(bucket, &before).await.0, 1, "an idle cluster needs only a root");
}

#[tokio::test]
async fn the_index_of_hourly_backups_stays_small_after_30_days() {
    const DAYS_30: i64 = 720;
    const PARTITIONS: usize = 512;
    let (bucket, id) = (&Bucket::new(Arc::new(InMemory::new())), (TOPIC, 0));
    let (repository, mut copy, mut aged, mut before) =
        (open(bucket).await, PartitionCopy::default(), vec![], [].into());
    for hour in 0..DAYS_30 + PARTITIONS as i64 {
        if hour == DAYS_30 {
            before = sizes(bucket).await;
        }
        copy = copy.reused((hour - DAYS_30).max(0) * HOURLY..i64::MAX, false, true).unwrap_or_default();
        assert!(repository.trim(id, &mut copy).await.unwrap());
        copy.segments.push(segment(hour, 3_000_000 + u64::from(new_id().unwrap().0[0]) * 1001));
        repository.fold(id, &mut copy).await.unwrap();
        aged.extend((hour >= DAYS_30).then(|| copy.clone()));
    }
    let (pages, page_bytes) = added(bucket, &before).await;

    // Each partition is in another phase of that cycle, and shares no id with its neighbours.
    let (manifest, mut jobs) = plan(1, PARTITIONS, &(0..0));
    let draft = Draft::begin(&repository, (manifest, &mut jobs), true, 4).await.unwrap();
    for (number, job) in jobs.iter().enumerate() {
        let mut copy = aged[number * 97 % PARTITIONS].clone();
        copy.pages.iter_mut().for_each(|page| page.id = new_id().unwrap());
        *job.copy_mut(&mut draft.manifest.borrow_mut()) = copy;
    }
    before = sizes(bucket).await;
    draft.advance(&jobs[0], draft.copy(&jobs[0])).await.unwrap();
    draft.checkpoint().await.unwrap();
    let checkpoint_bytes = added(bucket, &before).await.1;
    publish(&draft).await;
    let index_bytes = added(bucket, &before).await.1;
    let figures = format!(
        "{PARTITIONS} partitions: {index_bytes} bytes of shards, {page_bytes} bytes in {pages} pages, \
         {checkpoint_bytes} bytes for the checkpoint of one partition"
    );
    println!("{figures}");
    assert!(index_bytes + page_bytes < 2000 * PARTITIONS as u64 && pages < 2 * PARTITIONS, "{figures}");
    assert!(checkpoint_bytes < 3000, "{figures}");
}
