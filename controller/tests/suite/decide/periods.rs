//! The periods of delegation tokens and deleted topics, to the millisecond.

use goatq_controller::decide::tokens::{AlterToken, CreateToken, RemoveExpiredTokens, TokenError};
use goatq_controller::decide::topics::{DeleteTopics, TopicReference};
use goatq_controller::decide::undelete::{HideTopics, UndeleteTopic, UndeleteWithGrace, is_in_grace};
use goatq_controller::format::{FORMAT_FEATURE, LATEST_FORMAT_LEVEL};
use goatq_controller::record::{DelegationTokenRecord, FeatureLevelRecord, TopicRecord};
use goatq_controller::replay::replay;
use goatq_protocol::Uuid;

use super::script::Harness;

fn cluster() -> Harness {
    let mut harness = Harness::default();
    let level = FeatureLevelRecord { name: FORMAT_FEATURE.into(), level: LATEST_FORMAT_LEVEL };
    replay(&mut harness.image, &level.into()).unwrap();
    harness
}

#[test]
fn a_token_lasts_from_its_last_renewal_up_to_its_lifetime() {
    let mut cluster = cluster();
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
    let mut cluster = cluster();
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
