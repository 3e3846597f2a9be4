use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryStreamExt;
use goatq_protocol::Uuid;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_storage::log::AbortedTxn;
use object_store::memory::InMemory;

use super::options::{Cloud, Options, merge};
use super::settings::Secrets;
use super::*;

pub(super) fn batch(base_offset: i64, value_bytes: usize) -> Bytes {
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

pub(super) async fn upload(bucket: &Bucket, key: &Key, batches: &[Bytes]) -> Result<SegmentSummary> {
    let mut writer = SegmentWriter::new(bucket, key.clone()).with_depth(3);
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
async fn a_directory_closes_its_objects_to_other_users() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let open = |path: &std::path::Path| std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
    let others = |name: &str| dir.path().join(name).metadata().unwrap().permissions().mode() & 0o007;
    open(dir.path());
    let bucket = Bucket::open(&settings(&format!("file://{}", dir.path().display()), &[]).unwrap()).unwrap();
    bucket.put(&Key::from("document/a"), Bytes::new()).await.unwrap();
    upload(&bucket, &Key::from("small/a"), &[batch(0, 1)]).await.unwrap();
    upload(&bucket, &Key::from("large/a"), &Vec::from_iter((0..90).map(|n| batch(n, 200_000)))).await.unwrap();
    assert_eq!(["", "document", "small", "large"].map(others), [5, 0, 0, 0]);
    // Release 0.8 left its folders open.
    open(&dir.path().join("document"));
    bucket.put(&Key::from("document/b"), Bytes::new()).await.unwrap();
    assert_eq!(others("document"), 0);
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
async fn parallel_reads_find_damage_in_every_part() {
    let (bucket, key) = in_memory();
    let batches: Vec<_> = (0..18).map(|n| batch(n, 1_000_000)).collect();
    let seal = upload(&bucket, &key, &batches).await.unwrap().seal;
    let reader = SegmentReader::open(&bucket, key.clone(), seal).await.unwrap();
    reader.verify_with_depth(2).await.unwrap();
    let whole = bucket.get(&key, 20_000_000).await.unwrap();
    for part in 0..3 {
        let mut damaged = whole.to_vec();
        damaged[part * PART_BYTES] ^= 1;
        bucket.put(&key, damaged.into()).await.unwrap();
        assert!(matches!(reader.verify_with_depth(2).await, Err(ObjectError::Corrupt { .. })));
    }
}

#[tokio::test]
async fn any_change_to_a_segment_is_an_error() {
    let (bucket, key) = in_memory();
    let seal = upload(&bucket, &key, &[batch(1, 5), batch(2, 5)]).await.unwrap().seal;
    verify(&bucket, &key, seal).await.unwrap();
    for corrupt in corruptions(&bucket.get(&key, 1000).await.unwrap()) {
        bucket.put(&key, corrupt).await.unwrap();
        assert!(matches!(verify(&bucket, &key, seal).await, Err(ObjectError::Corrupt { .. })));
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
        ("s3://b", ("metadata.endpoint", "hunter2")),
        ("s3://b", ("bucket", "hunter2")),
        ("s3:/id:hunter2@b", ("region", "")),
        ("/dir", ("token", "hunter2")),
    ] {
        assert!(!settings(url, &[option]).unwrap_err().to_string().contains("hunter2"), "{url}");
    }
    let secrets = Secrets::of(&[("aws_session_token".to_owned(), "hunter2".to_owned())].into());
    let error = std::io::Error::other("GET https://host/key?sig=abc:\nbad hunter2</Message><Token>t</Token>");
    assert_eq!(secrets.describe(&error), "GET https://host/key bad [hidden]</Message>");
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test writes the file that it reads")]
fn a_service_account_in_unmarked_utf16_is_refused_with_the_remedy() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"{\0}\0").unwrap();
    let options = [("service_account", file.path().to_str().unwrap()), ("base_url", "http://127.0.0.1:1")];
    let error = Bucket::open(&settings("gs://b", &options).unwrap()).err().unwrap().to_string();
    assert!(error.contains("google_service_account") && error.contains("save it as UTF-8"), "{error}");
}

#[test]
fn a_mistyped_url_is_no_directory() {
    let mistyped = r#"s3:/b s3:b S3//b s3;//b s3:\\b s3:///b "s3:/b" gs:/b az:c gcs://b https:/host nas:/backups
        arn:aws:s3:::b file://mnt/backups file//mnt"#;
    for url in mistyped.split_whitespace() {
        assert!(settings(url, &[]).is_err(), "{url}");
    }
    for path in "s3 s3/b ./s3:/b /s3:/b a//b at-12:00:00/x file:///mnt file:/mnt file:mnt file://./mnt".split(' ') {
        assert!(settings(path, &[]).unwrap().directory().is_some(), "{path}");
    }
}

#[test]
fn the_environment_never_overrides_an_option() {
    // The options, the environment, and what counts of the environment.
    for (cloud, explicit, environment, kept) in [
        (Cloud::S3, "endpoint", "aws_endpoint_url_s3 aws_endpoint_url aws_region", "region"),
        (Cloud::S3, "default_region", "aws_region aws_access_key_id", "access_key_id"),
        (Cloud::S3, "access_key_id secret_access_key", "aws_session_token aws_skip_signature aws_role_arn", ""),
        (Cloud::S3, "access_key_id", "aws_secret_access_key aws_session_token", "secret_access_key token"),
        (Cloud::S3, "role_arn", "aws_web_identity_token_file aws_access_key_id", "web_identity_token_file"),
        (Cloud::S3, "role_arn", "aws_access_key_id aws_secret_access_key", "access_key_id secret_access_key"),
        (Cloud::Gcs, "service_account_key", "google_service_account google_bearer_token", ""),
        (Cloud::Gcs, "application_credentials", "google_service_account google_base_url", "base_url"),
        (Cloud::Azure, "sas_key", "azure_storage_account_key azure_credential_type account_name", "account_name"),
        (Cloud::Azure, "client_secret", "azure_federated_token_file azure_client_id", "client_id"),
        (Cloud::Azure, "endpoint", "azure_storage_use_emulator azure_storage_token", "token"),
    ] {
        let options = |names: &str, value: &str| -> Options {
            names.split_whitespace().map(|name| (cloud.option(name).unwrap(), value.to_owned())).collect()
        };
        let expected: Options = options(kept, "variable").into_iter().chain(options(explicit, "option")).collect();
        assert_eq!(merge(&options(explicit, "option"), options(environment, "variable")), expected);
    }
}

#[test]
fn a_folder_names_its_cluster() {
    for id in ["plain-id_1", "q3Zx/8kTQ0+uWb1mJc5dHg==", "/", "..", "50%2F", "a b#1?", "süd\n"] {
        let key = Layout::backup(id).segments();
        assert_eq!(Layout::cluster_id(key.parts().next().unwrap().as_ref()).as_deref(), Some(id));
    }
    assert_eq!(Layout::backup("a/b").segments().as_ref(), "a%2Fb/backup/segments");
    assert_eq!(["100%", "%61", "%FF"].map(Layout::cluster_id), [None, None, None]);
}

#[tokio::test]
async fn a_directory_lists_every_object_or_fails() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = Bucket::open(&settings(&dir.path().to_string_lossy(), &[]).unwrap()).unwrap();
    let (prefix, folder) = (Key::from_iter(["a/b"]), dir.path().join("a%2Fb"));
    let list = || bucket.list(&prefix).map_ok(|found| found.key).try_collect::<Vec<_>>();
    assert_eq!(list().await, Ok(vec![]));
    let key = prefix.clone().join("c d").join("object");
    bucket.put(&key, Bytes::new()).await.unwrap();
    for name in ["upload#1", "no\nkey"] {
        std::fs::hard_link(folder.join("c d/object"), folder.join(name)).unwrap();
    }
    assert_eq!(list().await, Ok(vec![key]));
    std::os::unix::fs::symlink("unmounted/manifest", folder.join("manifest")).unwrap();
    assert!(list().await.unwrap_err().to_string().contains("a%2Fb/manifest"));
}

#[test]
fn a_containers_credentials_do_not_turn_into_the_instances() {
    let check = |names: &str| {
        crate::options::check_container(&names.split(' ').map(|name| (format!("aws_{name}"), "1".into())).collect())
    };
    assert!(check("container_credentials_full_uri").unwrap_err().to_string().contains("TOKEN_FILE"));
    for other in ["container_authorization_token_file", "access_key_id secret_access_key", "skip_signature"] {
        assert_eq!(check(&format!("container_credentials_full_uri {other}")), Ok(()));
    }
}
