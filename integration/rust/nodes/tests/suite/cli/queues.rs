//! `goatq queue`. Records become dead letters here by expiring; `integration/suites/queues` has the consumers.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use goatq_integration::client;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::{Value, json};

use super::{Cli, column, numbers, start};

const PRODUCE_EXPIRED: &str = "topic produce jobs -H goatq-ttl-ms=0";

impl Cli {
    /// Waits for the depth of a queue on the topic `jobs`, and for its number of dead letters.
    #[track_caller]
    fn has_figures(&self, queue: &str, depth: usize, dead_lettered: usize) {
        self.shows("queue list", &format!("{queue} jobs 0 {depth} 0 0 {dead_lettered} "));
    }

    #[track_caller]
    fn redrives(&self, arguments: &str, sent: usize) {
        assert_eq!(self.json(&format!("queue redrive {arguments}")), json!({ "sent": sent, "unavailable": 0 }));
    }

    fn jobs_from(&self, offset: usize) -> String {
        self.ok(&format!("topic consume jobs -e -o {offset}"))
    }
}

#[test]
fn create_alter_and_describe() {
    let (_node, cli) = start();
    cli.shows("queue list", "No queues.");
    let created = cli.ok("queue create jobs -p 2 --backoff 1m30s --ttl 2w --single-active-consumer -c retention.ms=-1");
    assert_eq!(created, "Created queue jobs on the new topic jobs, with dead letters in dlq.jobs.\n");
    cli.pipe("topic produce jobs -p 0", numbers(0..4));
    cli.pipe("topic produce jobs -p 1 -H goatq-delay-ms=86400000", numbers(0..3));
    cli.pipe(&format!("{PRODUCE_EXPIRED} -p 1"), numbers(0..2));
    cli.shows("queue list", "jobs jobs 0 7 0 3 2 ");
    cli.shows("queue describe jobs", "jobs 1 3 0 3 2 - ");
    assert!(cli.json("queue describe jobs")["oldest_age_ms"].is_u64());
    cli.shows("queue describe jobs", "queue.retry.backoff.ms group 90000 queue.single.active.consumer group true");
    cli.shows("queue describe jobs", "queue.topics group jobs queue.ttl.ms group 1209600000");
    cli.shows("queue describe jobs", "retention.ms topic jobs -1");

    cli.ok("queue alter jobs --no-dead-letters --deduplication-window 5s --delete-config retention.ms");
    let described = cli.ok("queue describe jobs");
    assert!(described.contains(" 5000") && !described.contains("retention") && !described.contains("dlq."));
    assert_eq!(cli.json("queue create jobs --if-not-exists")["status"], "exists");
    cli.ok("queue create audit --topic jobs --from end");
    cli.pipe("topic produce jobs", "new");
    cli.has_figures("audit", 1, 0);
}

#[test]
fn mistakes_name_their_remedy() {
    let (_node, cli) = start();
    cli.ok("queue create jobs --no-dead-letters");
    cli.ok("group reset-offsets readers --topic jobs --to start -y");
    for (line, message) in [
        ("queue create jobs", "goatq queue alter"),
        ("queue create readers", "only a share group"),
        ("queue create other --filter a==1", "is not a condition"),
        ("queue create other --dead-letter-topic failed", "must start with \"dlq.\""),
        ("queue create other --ordering key -c retention.ms=-5", "retention.ms"),
        ("queue create dlq.loop --dead-letter-topic dlq.loop", "would return to the queue"),
        ("queue create other --max-deliveries 0", "from 1 to 32766, or none"),
        ("queue create other --lock-duration 13h", "is 46800000, but must be a number from 1000 to 43200000"),
        ("queue create jobs --topic other --if-not-exists", "already exists on topic jobs"),
        ("queue delete other -y", "there is no queue other"),
        ("topic produce jobs --value a -H goatq-delay=5", "Header goatq-delay is unknown"),
        ("queue alter jobs", "name a setting"),
        ("queue describe other", "not found"),
        ("queue redrive jobs", "has no dead-letter topic"),
        ("queue redrive jobs --rate 0", "--rate"),
        ("topic produce jobs --value a -H goatq-priority=high", "goatq-priority"),
    ] {
        let output = cli.output(line, b"");
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    }
    // A refused command leaves nothing behind.
    cli.fails("topic describe dlq.other", 5, "not found");
    cli.ok("cluster config set --group other queue.ordering=key");
    assert!(cli.ok("queue create other").starts_with("Keeping the group config queue.ordering=key.\nCreated"));
}

#[test]
fn a_change_that_would_discard_jobs_says_how_many_and_asks() {
    let (_node, cli) = start();
    cli.ok("queue create jobs");
    cli.ok("queue create audit --topic jobs");
    cli.pipe("topic produce jobs -H region=eu", numbers(0..3));
    cli.pipe("topic produce jobs -H region=us", numbers(0..2));
    cli.fails("queue alter jobs --filter region=EU", 2, "5 of the 5 jobs in queue jobs");
    cli.fails("queue alter jobs -c queue.message.ttl.ms=0", 2, "5 of the 5 jobs in queue audit, and 5 of");
    cli.fails("queue alter jobs -c queue.topics=typo", 5, "not found");
    cli.ok("queue alter audit --delay 1h --ttl 0s");
    cli.fails("queue alter audit --delay 0s", 2, "5 of the 5 jobs in queue audit");
    cli.ok("queue alter audit --delete-config queue.ttl.ms,queue.delay.ms");
    cli.ok("queue alter jobs --filter region --ttl 1h");
    cli.ok("queue alter jobs --filter region=eu -y");
    cli.has_figures("jobs", 3, 0);
    cli.ok("queue alter jobs --ttl 0s -y");
    cli.has_figures("jobs", 0, 3);
    cli.has_figures("audit", 5, 0);
}

#[test]
fn a_queue_is_created_and_deleted_as_one_thing() {
    let (_node, cli) = start();
    cli.pipe("topic produce jobs", "early");
    cli.ok("queue create jobs --max-deliveries none");
    cli.ok("topic alter jobs --partitions 2");
    cli.pipe("topic produce jobs -p 1", "added");
    cli.has_figures("jobs", 2, 0);

    // A producer creates the topic again, as the queue's.
    cli.ok("topic delete jobs -y");
    cli.ok("topic produce jobs --value later -H goatq-delay-ms=86400000");
    cli.shows("queue list", "jobs jobs 0 1 0 1 0 ");

    cli.ok("queue create audit --topic jobs");
    cli.ok("queue create dlq.audit --dead-letter-topic dlq.back");
    cli.fails("queue create dlq.back --dead-letter-topic dlq.audit", 1, "would return to the queue");
    assert_eq!(cli.json("queue delete dlq.audit -y")["kept_topics"], json!(["dlq.audit", "dlq.back"]));
    assert_eq!(cli.json("queue delete jobs -y")["kept_topics"], json!(["jobs", "dlq.jobs"]));
    assert_eq!(cli.json("queue delete audit -y")["deleted_topics"], json!(["jobs"]));
    assert_eq!(cli.json("queue delete jobs --if-exists")["status"], "absent");
    assert!(cli.ok("queue create jobs").starts_with("Created queue jobs on the new topic"));
    cli.has_figures("jobs", 0, 0);
}

#[test]
fn a_purge_reaches_past_an_open_transaction() {
    let (node, cli) = start();
    cli.ok("queue create jobs");
    let _open = super::open_transaction(&node, "jobs", "open");
    cli.pipe("topic produce jobs", numbers(0..3));
    assert_eq!(cli.json("queue purge jobs -y")["purged"], 4);
    cli.has_figures("jobs", 0, 0);
}

#[test]
fn a_redrive_sends_records_that_the_queue_would_refuse_as_they_are() {
    let (node, cli) = start();
    cli.ok("topic create jobs -c max.message.bytes=2000");
    cli.ok("topic produce jobs --value old -H goatq-priority=high");
    let producer: BaseProducer = client::config(&node).set("compression.type", "lz4").create().unwrap();
    producer.send(BaseRecord::<(), _>::to("jobs").payload(&"x".repeat(10_000))).unwrap();
    producer.flush(client::CLIENT_TIMEOUT).unwrap();
    cli.ok("queue create jobs --ttl 0s");
    cli.has_figures("jobs", 0, 2);
    cli.ok("queue alter jobs --delete-config queue.message.ttl.ms");
    cli.redrives("jobs", 2);
    cli.has_figures("jobs", 2, 2);
    assert_eq!(cli.json("topic consume jobs -o 2 -n 1")["headers"][0]["key"], "invalid-goatq-priority");
}

#[test]
fn overlapping_redrives_send_each_dead_letter_once() {
    let (_node, cli) = start();
    cli.ok("queue create jobs");
    cli.ok("queue create audit --topic jobs --dead-letter-topic dlq.jobs");
    for (id, (key, tenant)) in [("x", "a"), ("y", "b"), ("y", "a"), ("x", "b"), ("x", "a")].into_iter().enumerate() {
        cli.ok(&format!("{PRODUCE_EXPIRED} --value {id} -k {key} -H tenant={tenant} -H goatq-message-id=m{id}"));
    }
    cli.has_figures("jobs", 0, 5);
    cli.has_figures("audit", 0, 5);
    cli.redrives("jobs --dry-run", 5);
    cli.redrives("jobs --since 2100-01-01", 0);
    cli.redrives("jobs --filter tenant=a -n 2", 2);
    cli.redrives("jobs --key y --since 1h", 1);
    cli.redrives("jobs --filter tenant=a", 1);
    cli.redrives("jobs", 1);
    cli.redrives("jobs --filter tenant=b", 0);
    cli.redrives("jobs", 0);
    assert_eq!(cli.jobs_from(5), "0\n2\n1\n4\n3\n");
    cli.has_figures("jobs", 5, 5);
    cli.has_figures("audit", 0, 5);
    cli.redrives("audit --dry-run", 5);
    let record: Value = cli.json("topic consume jobs -o 5 -n 1");
    let kept = [json!({ "key": "tenant", "value": "a" }), json!({ "key": "goatq-original-message-id", "value": "m0" })];
    assert_eq!((&record["key"], &record["headers"].as_array().unwrap()[..2]), (&json!("x"), &kept[..]));

    // As after a crash before the position was saved.
    cli.ok("topic delete dlq.jobs.redrives -y");
    cli.redrives("jobs", 5);
    assert_eq!(cli.jobs_from(5).lines().count(), 5);
}

#[test]
fn an_interrupted_redrive_continues_and_keeps_its_rate() {
    let (_node, cli) = start();
    cli.ok("queue create jobs --deduplication-window 0");
    cli.pipe(PRODUCE_EXPIRED, numbers(0..2500));
    cli.has_figures("jobs", 0, 2500);
    let slow = cli.command("queue redrive jobs --rate 5").stderr(Stdio::piped()).spawn().unwrap();
    cli.ok("topic consume jobs -o 2500 -n 2");
    assert!(Command::new("kill").arg(slow.id().to_string()).status().unwrap().success());
    assert!(String::from_utf8_lossy(&slow.wait_with_output().unwrap().stderr).contains("interrupted after"));
    let started = Instant::now();
    cli.redrives("jobs --rate 100 -n 100", 100);
    assert!(started.elapsed() >= Duration::from_secs(1));
    cli.ok("queue redrive jobs");
    assert_eq!(cli.jobs_from(2500), numbers(0..2500));
}

#[test]
fn a_redrive_ends_although_its_records_fail_again() {
    let (_node, cli) = start();
    cli.ok("queue create jobs --ttl 1ms");
    cli.pipe("topic produce jobs", numbers(0..5));
    for round in 1..=2 {
        cli.has_figures("jobs", 0, 5 * round);
        cli.redrives("jobs --rate 10", 5);
    }
    assert_eq!(cli.jobs_from(0), numbers(0..5).repeat(3));
}

#[test]
fn a_dead_letter_without_a_copy_is_read_from_its_source() {
    let (node, cli) = start();
    cli.ok("queue create jobs -c errors.deadletterqueue.copy.record.enable=false");
    cli.pipe(&format!("{PRODUCE_EXPIRED} -K :"), "a:0\nb:1\nc:2\n");
    cli.has_figures("jobs", 0, 3);
    cli.ok("topic trim jobs --before 1 -y");
    cli.redrives("jobs --key c", 1);
    cli.fails("queue redrive jobs", 1, "skipped 1 dead letter without a copy");
    assert_eq!(cli.jobs_from(3), "2\n1\n");

    // The dead letter of an earlier topic with this name is much older than the record that has its offset now.
    let context = [("group", "jobs"), ("topic", "jobs"), ("partition", "0"), ("offset", "2")].into_iter();
    let headers = context.fold(OwnedHeaders::new(), |all, (name, value)| {
        all.insert(Header { key: &format!("__dlq.errors.{name}"), value: Some(value) })
    });
    let producer: BaseProducer = client::config(&node).create().unwrap();
    producer.send(BaseRecord::<(), ()>::to("dlq.jobs").headers(headers).timestamp(1_000)).unwrap();
    producer.flush(client::CLIENT_TIMEOUT).unwrap();
    cli.fails("queue redrive jobs", 1, "skipped 1 dead letter without a copy");
}

#[test]
fn a_redrive_writes_only_to_the_topics_of_its_queue() {
    let (_node, cli) = start();
    cli.ok("queue create jobs");
    cli.ok("topic create other");
    let context =
        ["group=jobs", "topic=other", "partition=0", "offset=0"].map(|pair| format!(" -H __dlq.errors.{pair}"));
    cli.ok("topic produce dlq.jobs --value unrelated");
    cli.ok(&format!("topic produce dlq.jobs --value stray{}", context.concat()));
    cli.fails("queue redrive jobs", 1, "which the queue does not read");
    cli.redrives("jobs --topic jobs", 0);
    cli.redrives("jobs --topic other", 1);
    assert_eq!(cli.ok("topic consume other -e"), "stray\n");
}

#[test]
fn a_restore_neither_repeats_a_redrive_nor_feeds_the_live_queue() {
    let ((_old, cli), (_new, restored), folder) = (start(), start(), tempfile::tempdir().unwrap());
    let at = folder.path().display();
    cli.ok("queue create jobs");
    cli.pipe(PRODUCE_EXPIRED, numbers(0..3));
    cli.has_figures("jobs", 0, 3);
    cli.redrives("jobs", 3);
    cli.ok(&format!("backup create {at} --wait 1m"));
    let beside = cli.ok(&format!("backup restore {at} --topic jobs --rename-to jobs-old --wait 1m"));
    assert!(beside.contains("queue jobs still has its topic"), "{beside}");

    // The queue gets its configs although only some topics are restored.
    restored.ok(&format!("backup restore {at} --topics jobs,dlq.* --wait 1m"));
    restored.redrives("jobs", 0);
    restored.pipe(PRODUCE_EXPIRED, numbers(0..1));
    restored.ok("topic consume dlq.jobs -o 3 -n 1");
    restored.redrives("jobs", 1);
}

#[test]
fn a_queue_cannot_be_deleted_as_a_group() {
    let (node, cli) = start();
    cli.ok("queue create jobs -p 2");
    cli.pipe("topic produce jobs -p 0", numbers(0..3));
    cli.ok("queue create audit --topic jobs --from end");
    cli.pipe("topic produce jobs -p 1 -H goatq-delay-ms=86400000", "delayed");
    cli.ok("group reset-offsets readers --topic jobs --to start -y");
    cli.shows("queue list", "audit jobs 0 1 ");
    cli.shows("queue list", "jobs jobs 0 4 ");
    let jobs = "group jobs is a queue with 4 waiting jobs\n";
    let audit = "group audit is a queue with 1 waiting job\n";
    cli.fails("group delete jobs", 2, jobs);
    let warnings = cli.both("group delete -r .* --dry-run").1;
    assert_eq!(warnings, format!("goatq: warning: {audit}goatq: warning: {jobs}"));
    cli.fails("group delete audit -y", 1, "use `goatq queue delete`");
    cli.fails("group delete audit missing --if-exists -y", 1, audit);
    let request = goatq_protocol::message::DeleteGroupsRequest { groups_names: vec!["jobs".into()] };
    let result = goatq_integration::cluster::send_request(&node, &request, 3).unwrap().results.remove(0);
    assert_eq!(result.error_code, goatq_protocol::ErrorCode::NonEmptyGroup.code());
    assert!(result.error_message.unwrap().contains("goatq queue delete"));
    cli.shows("queue list", "jobs jobs 0 4 ");
    let (deleted, warnings) = cli.both("group delete readers missing --if-exists -y");
    assert_eq!(deleted, "Deleted group readers.\nGroup missing does not exist.\n");
    assert!(!warnings.contains("queue"), "{warnings}");
    // The first keeps the topic, which the second reads.
    cli.ok("queue delete audit -y");
    assert_eq!(column(&cli.json("group list"), "name"), json!(["jobs"]));
    cli.ok("queue delete jobs -y");
    assert_eq!(cli.json("group list"), json!([]));
}
