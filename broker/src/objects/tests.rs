use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use goatq_protocol::Uuid;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_storage::log::AbortedTxn;
use object_store::memory::InMemory;

use super::settings::Secrets;
use super::*;

fn batch(base_offset: i64, value_bytes: usize) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..BatchOptions::default() });
    let value = vec![base_offset as u8; value_bytes];
    builder.push(NewRecord { timestamp: base_offset * 10, value: Some(&value), ..NewRecord::default() }).unwrap();
    builder.build().unwrap()
}

fn state() -> SegmentState {
    SegmentState {
        aborted: vec![AbortedTxn { producer_id: 7, first_offset: 1, last_offset: 2, last_stable_offset: 3 }],
        producer_snapshot: Bytes::from_static(b"snapshot"),
        leader_epochs: vec![(0, 0), (4, 2)],
    }
}

async fn upload(bucket: &Bucket, key: &Key, batches: &[Bytes]) -> Result<SegmentSummary> {
    let mut writer = SegmentWriter::new(bucket, key.clone());
    for batch in batches {
        writer.append(batch.clone()).await?;
    }
    writer.finish(state()).await
}

async fn verify(bucket: &Bucket, key: &Key, seal: Seal) -> Result<()> {
    SegmentReader::open(bucket, key.clone(), seal).await?.verify().await
}

fn in_memory() -> (Bucket, Key) {
    (Bucket::new(Arc::new(InMemory::new())), Key::from("object"))
}

/// Returns every truncation of `bytes`, and a change to each byte.
fn corruptions(bytes: &Bytes) -> impl Iterator<Item = Bytes> {
    (0..bytes.len())
        .flat_map(|at| [bytes.slice(..at), [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat().into()])
}

fn settings(url: &str, options: &[(&str, &str)]) -> Result<StoreSettings> {
    StoreSettings::new(url, options.iter().map(|(name, value)| (name.to_string(), value.to_string())))
}

#[tokio::test]
async fn a_multipart_segment_reads_back_by_offset_and_time() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(&settings(&format!("file://{}/new dir/x", dir.path().display()), &[]).unwrap()).unwrap();
    let key = Key::from("a/b");
    let batches: Vec<_> = (0..90).map(|n| batch(n * 2, 200_000)).collect();
    let summary = upload(&bucket, &key, &batches).await.unwrap();
    assert_eq!((summary.base_offset, summary.next_offset, summary.max_timestamp), (0, 179, 1780));
    let listed: Vec<_> = bucket.list(&Key::from("a")).map_ok(|found| found.size).try_collect().await.unwrap();
    assert_eq!(listed, [summary.seal.size]);

    let reader = SegmentReader::open(&bucket, key, summary.seal).await.unwrap();
    assert_eq!(reader.state(), &state());
    assert_eq!([2, 3, 178, 179].map(|offset| reader.block_at_offset(offset)), [Some(0), Some(1), Some(44), None]);
    assert_eq!([(21, 0), (21, 8), (1781, 0)].map(|(t, from)| reader.block_at_time(t, from)), [Some(1), Some(2), None]);
    assert!(reader.read(reader.span(1, 1)).await.unwrap() == batches[2..4].concat());
    assert!(reader.read(reader.span(0, u64::MAX)).await.unwrap() == batches.concat());
}

#[tokio::test]
async fn any_change_to_a_segment_is_an_error() {
    let (bucket, key) = in_memory();
    let seal = upload(&bucket, &key, &[batch(1, 5), batch(2, 5)]).await.unwrap().seal;
    verify(&bucket, &key, seal).await.unwrap();
    for corrupt in corruptions(&bucket.get(&key, 1000).await.unwrap()) {
        bucket.put(&key, corrupt).await.unwrap();
        verify(&bucket, &key, seal).await.unwrap_err();
    }
    let other = upload(&bucket, &key, &[batch(1, 5), batch(3, 5)]).await.unwrap().seal;
    assert_eq!(other.size, seal.size);
    assert!(matches!(verify(&bucket, &key, seal).await, Err(ObjectError::Corrupt { .. })));
}

#[tokio::test]
async fn any_change_to_a_document_is_an_error() {
    let (bucket, key) = in_memory();
    bucket.put_document(&key, &[10, 20]).await.unwrap();
    assert_eq!(bucket.get_document(&key).await, Ok([10, 20]));
    for corrupt in corruptions(&bucket.get(&key, 1000).await.unwrap()) {
        bucket.put(&key, corrupt).await.unwrap();
        assert!(matches!(bucket.get_document::<Vec<i32>>(&key).await, Err(ObjectError::Corrupt { .. })));
    }
}

#[tokio::test]
async fn invalid_batches_never_become_an_object() {
    let (bucket, key) = in_memory();
    for invalid in [batch(4, 5), batch(6, 5).slice(..70), corruptions(&batch(6, 5)).last().unwrap()] {
        let mut writer = SegmentWriter::new(&bucket, key.clone());
        writer.append(batch(5, 5)).await.unwrap();
        writer.append(invalid).await.unwrap_err();
        writer.finish(state()).await.unwrap_err();
        assert!(matches!(bucket.get(&key, 1000).await, Err(ObjectError::NotFound { .. })));
    }
}

#[test]
fn a_layout_parses_only_its_own_keys() {
    let name = SegmentName { topic_id: Uuid::from_u128(9), partition: 3, base_offset: 70, id: Uuid([0xfb; 16]) };
    let key = Layout::tiered("a").segment(&name);
    assert_eq!(Layout::tiered("a").parse(&key), Some(name));
    assert_eq!(Layout::tiered("b").parse(&key), None);
    assert_eq!(Layout::backup("a").parse(&key), None);
    assert_eq!(Layout::tiered("a").parse(&Key::from(format!("a/tiered/segments/{key}"))), None);
}

#[test]
fn settings_and_errors_show_no_secret() {
    let valid =
        settings("s3://b/p/", &[("secret.access.key", "hunter2\n"), ("Endpoint", "http://127.0.0.1:1")]).unwrap();
    assert!(!format!("{valid} {valid:?}").contains("hunter2"));
    for (url, option) in [
        ("s3://id:hunter2@b", ("region", "r")),
        ("az://c/p?sig=hunter2", ("account.name", "a")),
        ("https://id:hunter2@host/b", ("region", "r")),
        ("s3://b", ("secret.acess.key", "hunter2")),
        ("s3://b", ("endpoint", "hunter2:9000")),
        ("s3://b", ("endpoint", "http://host:hunter2")),
        ("s3://b", ("token", "hunter2\nx")),
        ("/dir", ("token", "hunter2")),
    ] {
        assert!(!settings(url, &[option]).unwrap_err().to_string().contains("hunter2"), "{url}");
    }
    let secrets = Secrets::of(&[("aws_session_token".to_owned(), "hunter2".to_owned())].into());
    let error = std::io::Error::other("GET https://host/key?sig=abc:\nbad hunter2</Message><Token>t</Token>");
    assert_eq!(secrets.describe(&error), "GET https://host/key bad [hidden]</Message>");
}
