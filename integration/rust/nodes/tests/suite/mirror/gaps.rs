//! Records that the source deletes before they are copied, and lags that are unknown.

use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::FindCoordinatorRequest;
use serde_json::Value;

use super::{KEEP, ONE_SHARD, create, fails, goatq, start, succeeds, wait_for, write};
use crate::data_safety::support::{metric, while_stopped};
use crate::transactions::producer::{Producer, TOPIC};

fn status(node: &Node) -> Value {
    serde_json::from_str::<Value>(&goatq(node, "mirror status m --json").1).unwrap()[0].clone()
}

#[test]
fn a_gap_is_named_until_it_is_consumed_or_accepted() {
    let topics = ["consumed", "unread", "behind", "was-empty", "older"];
    let (mut source, mut node) = (start(&[KEEP, ONE_SHARD], &topics), start(&[ONE_SHARD], &[]));
    for topic in ["consumed", "unread", "behind", "older"] {
        write(&source, topic, "v").unwrap();
    }
    succeeds(&source, "topic trim older --before 1");
    succeeds(&node, &create(&source));
    topics.iter().for_each(|topic| drop(wait_for(&node, topic, "mirroring", (*topic != "was-empty").into())));
    // The log start offset follows one fetch later.
    wait_until("older has no gap", || Ok(goatq(&node, "mirror promote m --dry-run").0.then_some(()))).unwrap();
    while_stopped(&mut node, || {
        for topic in &topics[..4] {
            while write(&source, topic, "v").unwrap() < 4 {}
        }
        succeeds(&source, "group reset-offsets g --to 4 --topic consumed");
        succeeds(&source, "group reset-offsets g --to 5 --topic behind");
        succeeds(&source, "group reset-offsets slow --to 2 --topic behind");
        topics[..4].iter().for_each(|topic| drop(succeeds(&source, &format!("topic trim {topic} --before 4"))));
    });
    topics[..4].iter().for_each(|topic| drop(wait_for(&node, topic, "mirroring", 5)));
    assert!(node.log().contains("the source deleted offsets before the mirror copied them"));
    while_stopped(&mut node, || ());

    let (promoted, output) = goatq(&node, "mirror promote m");
    assert!(!promoted && !output.contains("consumed-0") && !output.contains("older-0"), "{output}");
    for gap in [
        "unread-0: the source deleted offset(s) 1 to 3",
        "behind-0",
        "was-empty-0: the source deleted offset(s) 0 to 3",
    ] {
        assert!(output.contains(gap), "{gap}: {output}");
        fails(&node, "mirror status", gap);
    }
    fails(&node, "cluster doctor", "offset(s) 1 to 3");
    assert!(metric(&node, "goatq_mirror_problems") >= 3);
    assert!(succeeds(&node, "mirror accept-gaps m --topics unread,was-empty").contains("unread-0"));
    assert!(succeeds(&node, "mirror promote m --topics behind --accept-gaps").contains("offset(s) 1 to 3"));
    assert_eq!(node.log().matches("accepted gap").count(), 3);
    wait_until("the consumed gap is forgotten", || Ok(goatq(&node, "mirror status").0.then_some(()))).unwrap();

    assert_eq!(status(&node)["lag"], 0);
    source.kill().unwrap();
    wait_for(&node, "unread", "retrying", 5);
    let status = status(&node);
    assert!(status["lag"].as_i64() > Some(0), "{status}");
    assert!(status["partitions"].as_array().unwrap().iter().all(|partition| partition["lag"] != 0), "{status}");
}

#[test]
fn a_purge_that_passes_the_mirror_by_one_marker_stops_nothing() {
    let source = start(&[KEEP, "transaction.state.log.num.partitions=1"], &[TOPIC]);
    let mut node = start(&[], &[]);
    let find = FindCoordinatorRequest { key: "one".into(), key_type: 1, ..Default::default() };
    send_request(&source, &find, 1).unwrap();
    let [mut one, mut two] = ["one", "two"].map(|id| Producer::new(source.address(), id));
    let write = |producer: &Producer, sequence| {
        assert_eq!([producer.add(3, &[0]), producer.produce(9, 0, sequence, true)], ["NONE", "NONE"]);
    };
    for producer in [&mut one, &mut two] {
        producer.init(false);
        write(producer, 0);
    }
    succeeds(&node, &create(&source));
    wait_for(&node, TOPIC, "mirroring", 2);
    while_stopped(&mut node, || {
        assert_eq!(one.end(3, true), "NONE");
        write(&one, 1);
        succeeds(&source, &format!("topic trim {TOPIC} --before 3"));
        assert_eq!([two.end(3, false), one.end(3, true)], ["NONE", "NONE"]);
    });
    wait_for(&node, TOPIC, "mirroring", 6);
    assert!(succeeds(&node, "mirror promote m --accept-gaps").contains("aborted 0 open"));
    assert_eq!(succeeds(&node, &format!("topic consume {TOPIC} -o start -e")), "v\n");
}

#[test]
fn a_tombstone_that_compaction_removed_during_an_outage_is_reported() {
    let (source, mut node) = (start(&["log.cleaner.backoff.ms=50"], &[]), start(&[], &[]));
    let compact = "-c cleanup.policy=compact -c min.cleanable.dirty.ratio=0 -c segment.ms=1";
    let topics = [("short", 0), ("long", 86_400_000)];
    let put = |topic: &str, key: &str| succeeds(&source, &format!("topic produce {topic} --key {key} --value {key}"));
    for (topic, retention_ms) in topics {
        succeeds(&source, &format!("topic create {topic} {compact} -c delete.retention.ms={retention_ms}"));
        put(topic, "copied");
    }
    succeeds(&node, &create(&source));
    topics.iter().for_each(|(topic, _)| drop(wait_for(&node, topic, "mirroring", 1)));
    while_stopped(&mut node, || {
        for (topic, _) in topics {
            ["twice", "twice", "last"].iter().for_each(|key| drop(put(topic, key)));
            let records = || succeeds(&source, &format!("topic consume {topic} -o start -e")).lines().count();
            wait_until("the source compacts", || Ok((records() == 3).then_some(()))).unwrap();
        }
    });
    topics.iter().for_each(|(topic, _)| drop(wait_for(&node, topic, "mirroring", 4)));
    fails(&node, "mirror promote m", "short-0: the source may have removed tombstones at offset(s) 1 before");
    assert!(!goatq(&node, "mirror status").1.contains("long-0"));
    succeeds(&node, "topic delete short");
    succeeds(&node, "mirror promote m");
}

/// The topics have been quiet since 1970, which only the stored progress tells from an outage.
#[test]
fn a_restart_reports_tombstones_only_if_the_stored_progress_is_too_old() {
    let topics = ["long", "short"];
    let source = start(&[KEEP, "log.cleaner.backoff.ms=50"], &topics);
    let mut node = start(&[], &[]);
    topics.iter().for_each(|topic| assert_eq!(write(&source, topic, "copied"), Ok(0)));
    succeeds(&node, &create(&source));
    topics.iter().for_each(|topic| drop(wait_for(&node, topic, "mirroring", 1)));
    succeeds(&source, "topic alter long short -c cleanup.policy=compact -c min.cleanable.dirty.ratio=0");
    let is_stored = |index: usize| status(&node)["partitions"][index]["gaps"]["caught_up"]["end_offset"] == 1;
    wait_until("the progress is stored", || Ok((is_stored(0) && is_stored(1)).then_some(()))).unwrap();
    succeeds(&source, "topic alter short -c delete.retention.ms=1");
    let has_retention = || succeeds(&node, "topic describe short").contains("delete.retention.ms");
    wait_until("the retention is copied", || Ok(has_retention().then_some(()))).unwrap();
    while_stopped(&mut node, || {
        for topic in topics {
            succeeds(&source, &format!("topic alter {topic} -c segment.ms=1"));
            for record in ["twice --value old", "twice --value new", "last --value new"] {
                succeeds(&source, &format!("topic produce {topic} --key {record}"));
            }
            let is_compacted = || !succeeds(&source, &format!("topic consume {topic} -o start -e")).contains("old");
            wait_until("the source compacts", || Ok(is_compacted().then_some(()))).unwrap();
        }
    });
    topics.iter().for_each(|topic| drop(wait_for(&node, topic, "mirroring", 4)));
    fails(&node, "mirror promote m", "short-0: the source may have removed tombstones at offset(s) 1 before");
    succeeds(&node, "mirror promote m --topics long");
}
