//! The harness must notice differences; a passing run alone cannot show that.

use goatq_protocol::message::metadata::MetadataResponseTopic;
use goatq_protocol::message::{CreateAclsResponse, MetadataResponse, create_acls::AclCreationResult};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::{Response, VersionRange};
use goatq_protocol::{ApiKey, Uuid};

use crate::compare::{Difference, compare};
use crate::ids::IdMap;
use crate::intended::{self, Intended};
use crate::report::Report;
use crate::value::Value;

fn differences<R: Response>(ids: &mut IdMap, kafka: &R, goatq: &R) -> Vec<Difference> {
    let version = R::VERSIONS.max;
    let [kafka, goatq] =
        [kafka, goatq].map(|response| Value::decode::<R>(response.to_bytes(version).unwrap(), version).unwrap());
    compare(R::KEY, ids, &kafka, &goatq)
}

/// Builds a response from the name, id and error code of each topic.
fn metadata(topics: &[(&str, u128, i16)]) -> MetadataResponse {
    let topics = topics.iter().map(|&(name, id, error_code)| MetadataResponseTopic {
        name: Some(name.into()),
        topic_id: Uuid::from_u128(id << 64),
        error_code,
        ..Default::default()
    });
    MetadataResponse { topics: topics.collect(), ..Default::default() }
}

fn batch(producer_id: i64, value: &[u8]) -> Value {
    let mut builder =
        BatchBuilder::new(BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..Default::default() });
    builder.push(NewRecord { timestamp: 1, key: None, value: Some(value), headers: &[] }).unwrap();
    Value::Records(builder.build().unwrap())
}

#[test]
fn ids_may_differ_but_must_correspond_one_to_one() {
    let ids = &mut IdMap::default();
    assert_eq!(differences(ids, &metadata(&[("a", 1, 0), ("b", 2, 0)]), &metadata(&[("b", 12, 0), ("a", 11, 0)])), []);
    for (kafka, goatq) in [(1, 12), (1, 13), (3, 11), (3, 0)] {
        let found = differences(ids, &metadata(&[("a", kafka, 0)]), &metadata(&[("a", goatq, 0)]));
        assert_eq!(found[0].path, "topics.topic_id");
    }
}

#[test]
fn error_codes_and_missing_or_extra_elements_are_differences() {
    let (kafka, goatq) = (metadata(&[("a", 0, 29), ("b", 2, 0)]), metadata(&[("a", 1, 0), ("c", 3, 0)]));
    let [code, missing, extra] = differences(&mut IdMap::default(), &kafka, &goatq).try_into().unwrap();
    assert_eq!(code, Difference::new("topics.error_code", "TOPIC_AUTHORIZATION_FAILED", "NONE"));
    assert_eq!([missing.goatq, extra.kafka], ["absent"; 2]);
}

#[test]
fn positional_results_keep_their_order() {
    let response = |codes: [i16; 2]| CreateAclsResponse {
        throttle_time_ms: 0,
        results: codes.map(|error_code| AclCreationResult { error_code, error_message: None }).into(),
    };
    assert_eq!(differences(&mut IdMap::default(), &response([0, 42]), &response([42, 0])).len(), 2);
}

#[test]
fn batches_are_compared_by_content_and_get_goatqs_producer_id() {
    let ids = &mut IdMap::default();
    let found = compare(ApiKey::Fetch, ids, &batch(5, b"a"), &batch(9, b"b"));
    assert_eq!(found, [Difference::new("records.value", r#"b"a""#, r#"b"b""#)]);
    let mut records = batch(5, b"c");
    ids.translate("records", &mut records);
    assert_eq!(records, batch(9, b"c"));
}

#[test]
fn a_row_covers_only_what_it_names() {
    let row = &Intended::parse_all("| Fetch | 4-5 | label | `*.code` | `A` `B` | `C` | Reason. |").unwrap()[0];
    let listed = Difference::new("topics.code", "B", "C");
    assert!(row.covers(ApiKey::Fetch, 5, &["label"], &listed));
    assert!(!row.covers(ApiKey::Produce, 5, &["label"], &listed));
    assert!(!row.covers(ApiKey::Fetch, 6, &["label"], &listed));
    assert!(!row.covers(ApiKey::Fetch, 5, &[], &listed));
    for (path, kafka, goatq) in [("topics.codes", "B", "C"), ("topics.code", "C", "C"), ("topics.code", "B", "A")] {
        assert!(!row.covers(ApiKey::Fetch, 5, &["label"], &Difference::new(path, kafka, goatq)));
    }
}

#[test]
fn the_list_parses_and_rows_need_a_reason() {
    assert!(!Intended::parse_all(&std::fs::read_to_string(intended::PATH).unwrap()).unwrap().is_empty());
    assert!(Intended::parse_all("| Fetch | all | | `a` | `b` | `c` | |").is_err());
}

#[test]
fn unsent_versions_are_reported() {
    let mut report = Report::default();
    report.count_request("scenario", ApiKey::Fetch, 4, &[]);
    let advertised = [(ApiKey::Fetch, VersionRange::new(4, 5)), (ApiKey::Metadata, VersionRange::new(0, 0))];
    assert_eq!(report.never_sent(&advertised.into()), ["Fetch v5", "Metadata v0"]);
}
