use super::*;
use crate::record::FormatLevelRecord;
use crate::replay::replay;

const ID: &str = "AAAAAAAAAAAAAAAAAAAB9A";

fn image_with(annotations: &[(&str, &str, &str)]) -> MetadataImage {
    let mut image = MetadataImage::default();
    replay(&mut image, &FormatLevelRecord { level: 5 }.into()).unwrap();
    for (subject, key, value) in annotations {
        replay(&mut image, &annotation(subject, key, Some(value))).unwrap();
    }
    image
}

/// Checks that a subject reads a stored entry and writes it back unchanged. Returns its name and secrecy.
fn pin<K: Stored, V: Stored>(subject: Subject<K, V>, stored: [&str; 3]) -> (&'static str, bool) {
    let [name, key, value] = stored.map(|text| text.replace("$ID", ID));
    let image = image_with(&[(&name, &key, &value)]);
    let (read_key, read_value) = subject.readable(&image).next().unwrap_or_else(|| panic!("{name} is unreadable"));
    assert_eq!(subject.set(&read_key, Some(&read_value)), annotation(&name, &key, Some(&value)));
    (subject.row.name, holds_secrets(&name))
}

/// Releases have stored these strings. Add to them, and change none.
#[test]
fn stored_strings_stay_as_released() {
    let id = Uuid::from_u128(500);
    let acl = concat!(
        r#"{"resource_type":"Topic","resource_name":"t","pattern_type":"Literal","principal":"User:a","host":"*","#,
        r#""operation":"Read","allows":true}"#
    );
    let gaps = r#"{"deleted":[{"start":2,"end":6}],"compacted":{"start":0,"end":9},"began_ms":1}"#;
    let progress = r#"{"deleted":[],"compacted":null,"began_ms":1,"caught_up":{"time_ms":2,"end_offset":3}}"#;
    let origin = concat!(
        r#"{"mirror_id":"$ID","name":"t","source_topic_id":"$ID","promoted_ms":1,"is_forced":false,"#,
        r#""forks":[{"epoch":2,"copied":3}]}"#
    );
    let mirror = concat!(
        r#"{"name":"m","id":"$ID","source":"a:9092","source_cluster_id":"c","#,
        r#""properties":[{"key":"goatq.a","value":"b"}],"topics":".*","excluded_topics":"","groups":".*","#,
        r#""acls":true,"promoted":false,"removed":false}"#
    );
    let marks = r#"{"crashed":{"1":2},"lossy":{"2":"possible","3":"certain"},"changing":{"1":0},"changed_in":7}"#;
    let bounds = concat!(
        r#"{"min_replicas":3,"max_replicas":null,"min_insync_replicas":2,"max_partitions":12,"#,
        r#""max_total_partitions":99,"max_retention_ms":1,"max_retention_bytes":2,"#,
        r#""min_durability":"fsync-majority","forbids_unclean_elections":true}"#
    );
    let pinned = [
        pin(ACCESS_KEYS, ["access-key", "GQAK", "{}"]),
        pin(BACKUPS, ["backup", "$ID", r#"{"location":"s3://b","announced_ms":2,"completed_ms":1}"#]),
        pin(CLUSTER_SETTINGS, ["cluster-settings", "min.insync.replicas", "2"]),
        pin(COPIED_KEYS, ["copied-access-key", "GQAK", "$ID"]),
        pin(DEAD_LETTER_OWNER, ["dead-letter-owner", "jobs", "{}"]),
        pin(GUARDRAILS, ["guardrail", "", bounds]),
        pin(HISTORY, ["history", "origin", r#"{"time_ms":1,"directory_id":"$ID"}"#]),
        pin(LOG_STARTS, ["log-start", "$ID/3", r#"{"offset":7,"leader_epoch":1}"#]),
        pin(MIRROR_ACLS.of_mirror(id), ["mirror-acls/$ID", acl, ""]),
        pin(MIRROR_GAPS.of_mirror(id), ["mirror-gaps/$ID", "$ID/3", gaps]),
        pin(MIRROR_GUARDRAILS.of_mirror(id), ["mirror-guardrails/$ID", "pay.", bounds]),
        pin(MIRROR_OWNER, ["mirror-owner", "$ID", "{}"]),
        pin(MIRROR_SETTINGS.of_mirror(id), ["mirror-settings/$ID", r#"{"kind":"Group","name":"jobs"}"#, "ab12"]),
        pin(MOVE_TASKS, ["sqs-move-tasks", "$ID", "[]"]),
        pin(NODE_SETTINGS, ["node-settings", "1", r#"{"min.insync.replicas":"2"}"#]),
        pin(ORIGINS, ["mirror-origin", "$ID/0", origin]),
        pin(PROMOTED, ["promoted-mirror", "m", mirror]),
        pin(RECEIPT_KEY, ["sqs-receipt-key", "key", "ab12"]),
        pin(REPLICA_MARKS, ["replica-marks", "$ID/3", marks]),
        pin(REWINDS, ["mirror-rewind", "$ID/3", r#"{"leader_epoch":1,"offset":7}"#]),
        pin(SCHEMA_IDS, ["schema-ids", "floor", "1000"]),
        pin(TIERED_STORE, ["tiered-store", "disk.1", "{}"]),
        pin(UNDELETE_GRACE, ["undelete-grace", "$ID", "1700000000000"]),
    ];
    pin(MIRROR_GAPS.of_mirror(id), ["mirror-gaps/$ID", "$ID/3", progress]);
    assert!(pinned.iter().map(|(name, ..)| *name).eq(ALL.iter().map(|row| row.name)), "pin every subject");
    for (name, is_secret) in pinned {
        assert_eq!(is_secret, ["access-key", "sqs-receipt-key"].contains(&name), "{name}");
    }
}

#[test]
fn unreadable_keys_and_values_are_reported() {
    let claims = format!("mirror-acls/{ID}");
    let image = image_with(&[("backup", ID, "?"), ("copied-access-key", "GQAK", "?"), (&claims, "?", "")]);
    assert_eq!(
        unreadable_annotations(&image),
        [format!("backup/{ID}"), "copied-access-key/GQAK".to_owned(), format!("{claims}/?")]
    );
    assert!(BACKUPS.read(&image, &Uuid::from_u128(500)).is_err());
    assert!(matches!(BACKUPS.read(&image, &Uuid::from_u128(501)), Ok(None)));
}
