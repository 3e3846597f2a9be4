use proptest::prelude::*;

use super::*;
use goatq_protocol::Uuid;

fn every_kind() -> Vec<MetadataRecord> {
    let id = Uuid::from_u128(500);
    cluster_kinds(id).into_iter().chain(mirror_kinds(id)).chain(deletion_kinds(id)).chain(remote_kinds(id)).collect()
}

fn cluster_kinds(id: Uuid) -> Vec<MetadataRecord> {
    let endpoint = EndpointPart { listener: "PLAINTEXT".into(), host: "h".into(), port: 9092, security_protocol: 1 };
    let feature = FeaturePart { name: "metadata.version".into(), min: 7, max: 33 };
    vec![
        ClusterRecord { cluster_id: "c".into() }.into(),
        FeatureLevelRecord { name: "f".into(), level: 3 }.into(),
        RegisterBrokerRecord {
            broker_id: 1,
            incarnation_id: id,
            broker_epoch: 5,
            endpoints: vec![endpoint],
            features: vec![feature],
            rack: Some("r".into()),
            fenced: false,
            in_controlled_shutdown: true,
            log_dirs: vec![id],
            ..RegisterBrokerRecord::default()
        }
        .into(),
        BrokerChangeRecord {
            broker_id: 1,
            broker_epoch: 5,
            fenced: -1,
            in_controlled_shutdown: 1,
            log_dirs: Some(vec![id]),
            ..BrokerChangeRecord::default()
        }
        .into(),
        UnregisterBrokerRecord { broker_id: 1, broker_epoch: 5 }.into(),
        TopicRecord { name: "t".into(), topic_id: id }.into(),
        PartitionRecord {
            topic_id: id,
            partition_id: 3,
            replicas: vec![1, 2],
            isr: vec![1],
            leader: 1,
            elr: vec![2],
            ..PartitionRecord::default()
        }
        .into(),
        PartitionChangeRecord {
            topic_id: id,
            partition_id: 3,
            leader: -1,
            isr: Some(vec![]),
            ..PartitionChangeRecord::default()
        }
        .into(),
        PartitionChangeRecord { topic_id: id, ..PartitionChangeRecord::default() }.into(),
        RemoveTopicRecord { topic_id: id }.into(),
        ConfigRecord { resource_type: 2, resource_name: "t".into(), key: "k".into(), value: None }.into(),
        ConfigRecord { resource_type: 2, resource_name: "t".into(), key: "k".into(), value: Some("v".into()) }.into(),
        ProducerIdsRecord { broker_id: 1, broker_epoch: 5, next_producer_id: 1_000 }.into(),
        BrokerEpochRecord { next_broker_epoch: 6 }.into(),
        AclRecord {
            resource_type: 2,
            resource_name: "t".into(),
            pattern_type: 3,
            principal: "User:a".into(),
            host: "*".into(),
            operation: 4,
            allows: true,
            removed: false,
        }
        .into(),
        FormatLevelRecord { level: 2 }.into(),
        RemovalRecord { topic_id: id, partition_id: 3, broker_id: 1, partition_epoch: 7 }.into(),
        DelegationTokenRecord { token_id: "t".into(), renewers: vec!["User:a".into()], ..Default::default() }.into(),
        RemoveDelegationTokenRecord { token_id: "t".into() }.into(),
    ]
}

fn deletion_kinds(topic_id: Uuid) -> [MetadataRecord; 2] {
    let (current_name, former_names) = ("u".into(), vec!["t".into()]);
    [
        TopicDeletionRecord {
            topic_id,
            current_name,
            former_names,
            deleted_ms: 1,
            expires_ms: 2,
            incomplete_partitions: vec![3],
        }
        .into(),
        IncompletePartitionRecord { topic_id, partition_id: 3 }.into(),
    ]
}

fn mirror_kinds(id: Uuid) -> [MetadataRecord; 4] {
    let properties = vec![SourceProperty { key: "k".into(), value: "v".into() }];
    let stopped = vec![StoppedPartition { partition: 1, reason: "r".into() }];
    [
        MirrorRecord { name: "m".into(), id, source: "s".into(), properties, acls: true, ..Default::default() }.into(),
        MirrorTopicRecord { topic_id: id, name: "t".into(), stopped, leader_epochs: vec![2], ..Default::default() }
            .into(),
        MirrorAclRecord { mirror_id: id, acl: AclRecord::default() }.into(),
        MirrorProducerIdsRecord { allocated: 1_000 }.into(),
    ]
}

fn remote_kinds(topic_id: Uuid) -> [MetadataRecord; 2] {
    let entries = vec![RemoteEntry { id: topic_id, level: 1, end_offset: 9, checksum: 7, ..Default::default() }];
    let epochs = vec![RemoteEpoch { epoch: 2, start_offset: 3 }];
    [
        RemoteLogRecord { topic_id, revision: 4, entries, epochs, ..Default::default() }.into(),
        RemoveRemoteLogsRecord { topic_id }.into(),
    ]
}

fn encoded(records: &[MetadataRecord]) -> Bytes {
    let mut out = BytesMut::new();
    records.iter().for_each(|record| record.encode(&mut out).unwrap());
    out.freeze()
}

#[test]
fn records_of_every_kind_round_trip() {
    let records = every_kind();
    assert_eq!(MetadataRecord::decode_all(encoded(&records)).unwrap(), records);
    let kinds: std::collections::BTreeSet<u16> = records.iter().map(MetadataRecord::kind).collect();
    assert!(kinds.into_iter().eq((1..=23).chain(26..=27)), "every_kind() is missing a record type");
}

/// Pins the version 0 encoding of every record. It is stored on disk, so any change needs a new version.
#[test]
fn record_encoding_is_stable() {
    let mut out = String::new();
    for record in every_kind() {
        out += &format!("{}:", record.kind());
        encoded(std::slice::from_ref(&record)).iter().for_each(|byte| out += &format!("{byte:02x}"));
        out.push('\n');
    }
    assert_eq!(out, include_str!("../../testdata/records.hex"));
}

#[test]
fn truncated_list_is_detected() {
    let bytes = encoded(&every_kind());
    let mut whole = 0;
    for len in 0..bytes.len() {
        whole += usize::from(MetadataRecord::decode_all(bytes.slice(..len)).is_ok());
    }
    // Decoding succeeds only for empty input or at a record boundary.
    assert_eq!(whole, every_kind().len());
}

#[test]
fn unknown_type_or_version_is_an_error() {
    let mut unknown = encoded(&every_kind()[..1]).to_vec();
    unknown[1] = 200;
    assert_eq!(MetadataRecord::decode_all(unknown.into()), Err(RecordError::UnknownType(200)));
    let mut newer = encoded(&every_kind()[..1]).to_vec();
    newer[3] = 9;
    assert!(matches!(MetadataRecord::decode_all(newer.into()), Err(RecordError::Body { version: 9, .. })));
}

proptest! {
    #[test]
    fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), kind in 0..17u16) {
        let mut framed = BytesMut::new();
        framed.put_u16(kind);
        framed.put_i16(0);
        framed.put_u32(u32::try_from(bytes.len()).unwrap());
        framed.put_slice(&bytes);
        let _ = MetadataRecord::decode_all(framed.freeze());
        let _ = MetadataRecord::decode_all(bytes.into());
    }
}
