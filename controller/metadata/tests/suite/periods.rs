//! The periods of delegation tokens and deleted topics, to the millisecond.

use goatq_metadata::decide::features::{FeatureUpdate, UpdateFeatures, UpgradeType};
use goatq_metadata::decide::tokens::{AlterToken, CreateToken, RemoveExpiredTokens, TokenError};
use goatq_metadata::decide::topics::{DeleteTopics, TopicReference};
use goatq_metadata::decide::undelete::{HideTopics, UndeleteTopic, UndeleteWithGrace, is_in_grace};
use goatq_metadata::format::{FORMAT_FEATURE, LATEST_FORMAT_LEVEL};
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::{DelegationTokenRecord, FormatLevelRecord, TopicRecord};
use goatq_metadata::replay::replay;
use goatq_protocol::Uuid;

use super::script::Harness;

#[test]
fn a_token_lasts_from_its_last_renewal_up_to_its_lifetime() {
    let mut cluster = Harness::default();
    let token = DelegationTokenRecord {
        token_id: "id".into(),
        fingerprint: "hash".into(),
        owner: "User:a".into(),
        expiry_timestamp_ms: 100,
        max_timestamp_ms: 250,
        ..DelegationTokenRecord::default()
    };
    cluster.submit(CreateToken(token)).unwrap();
    let renew = |now_ms| {
        let renewal = AlterToken {
            fingerprint: "hash".into(),
            principal: "User:a".into(),
            now_ms,
            period_ms: 100,
            is_renewal: true,
        };
        cluster.submit(renewal).map(|(_, expiry_ms)| expiry_ms)
    };
    assert_eq!([100, 200, 251].map(renew), [Ok(200), Ok(250), Err(TokenError::Expired)]);
    assert_eq!([250, 251].map(|now_ms| cluster.submit(RemoveExpiredTokens { now_ms })), [0, 1]);
}

#[test]
fn each_deletion_and_each_undelete_starts_its_own_period() {
    let mut cluster = Harness::default();
    let topic_id = Uuid::from_u128(77);
    replay(&mut cluster.image, &TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
    for now_ms in [1_000, 5_000] {
        let delete = DeleteTopics { topics: vec![TopicReference::name("t")] };
        let _ = cluster.submit(HideTopics { delete, now_ms, retention_ms: 100 });
        let deletion = cluster.image.topics.deletions().get(topic_id).unwrap();
        assert_eq!(deletion.expires_ms, now_ms + 100);
        let undelete = UndeleteTopic { deletion: deletion.into(), name: "t".into(), force: false };
        cluster.submit(UndeleteWithGrace { undelete, now_ms: now_ms + 90, grace_ms: 50 }).unwrap();
        assert_eq!([139, 140].map(|ms| is_in_grace(&cluster.image, topic_id, now_ms + ms)), [true, false]);
    }
}

#[test]
fn a_topic_that_was_undeleted_at_level_2_keeps_its_grace_when_the_level_rises() {
    let mut cluster = Harness::default();
    cluster.image = MetadataImage::default();
    replay(&mut cluster.image, &FormatLevelRecord { level: 2 }.into()).unwrap();
    let topic_id = Uuid::from_u128(77);
    replay(&mut cluster.image, &TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
    let delete = DeleteTopics { topics: vec![TopicReference::name("t")] };
    let _ = cluster.submit(HideTopics { delete, now_ms: 1_000, retention_ms: 100 });
    let deletion = cluster.image.topics.deletions().get(topic_id).unwrap().into();
    cluster.submit(UndeleteTopic { deletion, name: "t".into(), force: false }).unwrap();

    let update =
        FeatureUpdate { name: FORMAT_FEATURE.into(), level: LATEST_FORMAT_LEVEL, upgrade_type: UpgradeType::Upgrade };
    cluster.submit(UpdateFeatures { updates: vec![update], validate_only: false }).unwrap();
    assert_eq!([1_099, 1_100].map(|now_ms| is_in_grace(&cluster.image, topic_id, now_ms)), [true, false]);
}
