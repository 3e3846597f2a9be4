//! Every path on which a broker copies, moves, reveals or revives records for a user, with the rights that it needs.
//! docs/reference/permissions.md has the same list.
//!
//! A new private request, topic config or group config fails this test until it is in [`PATHS`] or [`NO_RECORDS`].

mod actions;
mod bed;

use std::collections::BTreeSet;
use std::process::Command;

use goatq_integration::node::{Node, binary};

use actions::*;
use bed::{Attempt, Bed, Cluster};

/// In all texts, `@` stands for the name, which is also that of the path's user, topic and group.
struct Path {
    name: &'static str,
    /// The private requests and the configs, that lead onto this path.
    covers: &'static str,
    /// Rights that the user always has.
    given: &'static [&'static str],
    /// Commands of a super user. The user runs those after `user: `, and the other cluster those after `source: `.
    setup: &'static [&'static str],
    /// The test revokes each of these in turn, after the setup.
    needs: &'static [&'static str],
    attempt: fn(&Bed) -> Attempt,
}

const QUEUE: &str = "queue create @ --max-deliveries 2 --backoff 0";
const CLAIM: &str = "user: cluster config set --group @ errors.deadletterqueue.topic.name=dlq.@";
const CONFIGURE: &[&str] = &["AlterConfigs --group @"];
const BOTH_ENDS: &[&str] = &["Read --topic @", "Write --topic dlq.@"];
const RECORD: &str = "topic produce @ --value v";
const SOURCE_RECORD: &str = "source: topic produce @ --value v";
const MIRROR: &str = "mirror create @ --source SOURCE --topics @.* --no-acls";
const MIRROR_AS_USER: &str = "user: mirror create @ --source SOURCE --topics @.* --no-acls";

const PATHS: &[Path] = &[
    Path {
        name: "rejection",
        covers: "",
        given: CONFIGURE,
        setup: &[QUEUE, CLAIM],
        needs: BOTH_ENDS,
        attempt: |bed| dead_letter(bed, &[REJECT]),
    },
    Path {
        name: "delivery-limit",
        covers: "share.delivery.count.limit share.record.lock.duration.ms",
        given: CONFIGURE,
        setup: &[QUEUE, CLAIM],
        needs: BOTH_ENDS,
        attempt: |bed| dead_letter(bed, &[RELEASE, RELEASE]),
    },
    Path {
        name: "expiry",
        covers: "queue.enable queue.message.ttl.ms queue.ttl.ms queue.max.depth queue.overflow",
        given: CONFIGURE,
        setup: &[QUEUE, CLAIM],
        needs: BOTH_ENDS,
        attempt: |bed| dead_letter(bed, &[]),
    },
    Path {
        name: "created-dead-letter-topic",
        covers: "",
        given: &["AlterConfigs --group @", "Read --topic @", "Write --topic dlq.@"],
        setup: &["queue create @ --no-dead-letters", CLAIM],
        needs: &["Create --topic dlq.@"],
        attempt: |bed| dead_letter(bed, &[]),
    },
    Path {
        name: "member-who-reads-dead-letters",
        covers: "",
        given: &["Read --group @", "Read --topic dlq.@"],
        setup: &[QUEUE],
        needs: &["Read --topic @"],
        attempt: |bed| dead_letter(bed, &[]),
    },
    Path {
        name: "topic-admin-who-reads-dead-letters",
        covers: "",
        given: &["AlterConfigs --topic @", "Read --topic dlq.@"],
        setup: &[QUEUE],
        needs: &["Read --topic @"],
        attempt: |bed| dead_letter(bed, &[]),
    },
    Path {
        name: "naming-a-dead-letter-topic",
        covers: "errors.deadletterqueue.topic.name errors.deadletterqueue.group.enable",
        given: &[],
        setup: &[QUEUE],
        needs: &["AlterConfigs --group @", "Write --topic dlq.@"],
        attempt: |bed| bed.user("cluster config set --group @ errors.deadletterqueue.topic.name=dlq.@"),
    },
    Path {
        name: "replacing-a-group-config",
        covers: "",
        given: CONFIGURE,
        setup: &[],
        needs: &["Write --topic dlq.@"],
        attempt: replace_group_config,
    },
    Path {
        name: "turning-on-copies",
        covers: "errors.deadletterqueue.copy.record.enable",
        given: CONFIGURE,
        setup: &["cluster config set --group @ errors.deadletterqueue.topic.name=dlq.@"],
        needs: &["Write --topic dlq.@"],
        attempt: |bed| bed.user("cluster config set --group @ errors.deadletterqueue.copy.record.enable=true"),
    },
    Path {
        name: "subscription",
        covers: "share.auto.offset.reset queue.filter DescribeQueues",
        given: &["Read --group @", "Describe --topic @"],
        setup: &[RECORD, "cluster config set --group @ share.auto.offset.reset=earliest queue.filter=!draft"],
        needs: &["Read --topic @"],
        attempt: subscribe,
    },
    Path {
        name: "registration",
        covers: "queue.topics",
        given: CONFIGURE,
        setup: &[RECORD],
        needs: &["Read --group @", "Read --topic @"],
        attempt: |bed| bed.user("cluster config set --group @ queue.topics=@"),
    },
    Path {
        name: "purge",
        covers: "QueueBacklog",
        given: &["Describe --group @", "Describe --topic @"],
        setup: &[QUEUE, RECORD],
        needs: &["Read --group @", "Read --topic @"],
        attempt: |bed| bed.user("queue purge @"),
    },
    Path {
        name: "redrive",
        covers: "",
        given: &["Describe --group @", "DescribeConfigs --group @", "Read --topic @", "All --topic dlq.@.redrives"],
        setup: &[QUEUE],
        needs: &["Read --topic dlq.@", "Write --topic @"],
        attempt: redrive,
    },
    Path {
        name: "undelete",
        covers: "Undelete",
        given: &["Describe --topic @"],
        setup: &[RECORD, "topic delete @"],
        needs: &["Delete --topic @", "Create --topic @", "Write --topic @"],
        attempt: |bed| bed.user("topic undelete @"),
    },
    Path {
        name: "undelete-as",
        covers: "",
        given: &["Describe --topic @"],
        setup: &[RECORD, "topic delete @"],
        needs: &["Delete --topic @", "Read --topic @", "Create --topic @.new", "Write --topic @.new"],
        attempt: |bed| bed.user("topic undelete @ --as @.new"),
    },
    Path {
        name: "backup",
        covers: "Backup",
        given: &["Describe --topic @", "Read --topic __consumer_offsets", "Describe --group *"],
        setup: &[RECORD],
        needs: &["Alter --cluster", "Read --topic @"],
        attempt: |bed| bed.user("backup create FOLDER --topics @"),
    },
    Path {
        name: "restore",
        covers: "",
        given: &["Read --topic @"],
        setup: &[SOURCE_RECORD, "source: backup create FOLDER --topics @"],
        needs: &["Alter --cluster", "Create --topic @", "Write --topic @"],
        attempt: |bed| bed.user("backup restore FOLDER"),
    },
    Path {
        name: "mirror-creation",
        covers: "Mirror",
        given: &[],
        setup: &[SOURCE_RECORD],
        needs: &["Alter --cluster", "Create --topic @", "Write --topic @"],
        attempt: |bed| bed.user(MIRROR),
    },
    Path {
        name: "mirrored-records",
        covers: "",
        given: &["Alter --cluster", "Create --cluster"],
        setup: &[SOURCE_RECORD, MIRROR_AS_USER],
        needs: &["Write --topic @"],
        attempt: |bed| mirror_record(bed, "@"),
    },
    Path {
        name: "later-mirrored-topic",
        covers: "",
        given: &["Alter --cluster", "Write --topic @.new"],
        setup: &[MIRROR_AS_USER],
        needs: &["Create --topic @.new"],
        attempt: |bed| mirror_record(bed, "@.new"),
    },
    Path {
        name: "promotion",
        covers: "",
        given: &["Describe --cluster"],
        setup: &[SOURCE_RECORD, MIRROR],
        needs: &["Alter --cluster", "Write --topic @"],
        attempt: |bed| mirror_record(bed, "@").and_then(|()| bed.user("mirror promote @ --force")),
    },
    Path {
        name: "mirror-deletion",
        covers: "",
        given: &["Alter --cluster"],
        setup: &[SOURCE_RECORD, MIRROR],
        needs: &["Delete --topic @"],
        attempt: |bed| mirror_record(bed, "@").and_then(|()| bed.user("mirror delete @ --delete-topics")),
    },
    Path {
        name: "tiering",
        covers: "remote.storage.enable remote.log.copy.disable remote.log.delete.on.disable",
        given: &["Describe --topic @"],
        setup: &[RECORD],
        needs: &["AlterConfigs --topic @", "Read --topic @"],
        attempt: tier_and_read,
    },
    Path {
        name: "console",
        covers: "Forward",
        given: &["Describe --topic @"],
        setup: &[RECORD],
        needs: &["Read --topic @"],
        attempt: forward_fetch,
    },
    Path {
        name: "sqs",
        covers: "QueueMessages",
        given: &["Describe --topic @", "Describe --group @"],
        setup: &[QUEUE, RECORD],
        needs: &["Read --topic @", "Read --group @"],
        attempt: receive_without_session,
    },
    Path {
        name: "access-key",
        covers: "AccessKeys",
        given: &["Describe --cluster"],
        setup: &[],
        needs: &["Alter --cluster"],
        attempt: |bed| bed.user("user create-key admin"),
    },
    Path {
        name: "replication",
        covers: "FetchAhead",
        given: &["Read --topic @"],
        setup: &[RECORD],
        needs: &["ClusterAction --cluster"],
        attempt: fetch_ahead,
    },
    Path {
        name: "repair",
        covers: "ReadReplica",
        given: &["Read --topic @"],
        setup: &[RECORD],
        needs: &["ClusterAction --cluster"],
        attempt: read_replica,
    },
    Path {
        name: "dead-letters-of-a-broker",
        covers: "WriteDeadLetters",
        given: &["Write --topic dlq.@"],
        setup: &[QUEUE],
        needs: &["ClusterAction --cluster"],
        attempt: write_dead_letters,
    },
];

/// The private requests and configs that neither send records to another place nor show their content.
const NO_RECORDS: &str = "
    Access AuditEvents Clients
    DescribeActivity DescribeTiering ListSharePartitions QueueState SchemaLeader SchemaRegistry Scrub TieredStore
    ResetGroup
    Guardrails

    cleanup.policy compression.gzip.level compression.lz4.level compression.type compression.zstd.level
    delete.retention.ms durability file.delete.delay.ms flush.messages flush.ms follower.replication.throttled.replicas
    index.interval.bytes leader.replication.throttled.replicas local.retention.bytes local.retention.ms
    max.compaction.lag.ms max.decompressed.message.bytes max.message.bytes message.timestamp.after.max.ms
    message.timestamp.before.max.ms message.timestamp.type min.cleanable.dirty.ratio min.compaction.lag.ms
    min.insync.replicas preallocate queue.deduplication.max.records queue.deduplication.window.ms
    preferred.leader.rack queue.delivery.delay.ms queue.strict.headers remote.copy.lag.bytes remote.copy.lag.ms
    retention.bytes retention.ms segment.bytes segment.index.bytes segment.jitter.ms segment.ms
    unclean.leader.election.enable
    key.schema.validation key.subject.name.strategy value.schema.validation value.subject.name.strategy

    consumer.heartbeat.interval.ms consumer.session.timeout.ms queue.fairness.header queue.lookahead.records
    queue.delay.ms queue.sqs.created.ms queue.sqs.deduplication.by.content queue.sqs.deduplication.scope
    queue.sqs.hide.received queue.sqs.max.message.bytes queue.sqs.modified.ms queue.sqs.receive.wait.ms
    queue.sqs.redrive.allow.policy queue.sqs.tags queue.sqs.throughput.limit
    queue.ordering queue.paused queue.retry.backoff.jitter queue.retry.backoff.max.ms queue.retry.backoff.ms
    queue.retry.backoff.multiplier queue.single.active.consumer share.heartbeat.interval.ms share.isolation.level
    share.partition.max.record.locks share.renew.acknowledge.enable share.session.timeout.ms
    consumer.assignment.interval.ms share.assignment.interval.ms
    streams.assignment.interval.ms streams.heartbeat.interval.ms streams.initial.rebalance.delay.ms
    streams.num.standby.replicas streams.rack.aware.assignment.tags streams.session.timeout.ms
    streams.task.offset.interval.ms";

fn walk(cluster: &Cluster, path: &Path) {
    let bed = Bed::new(cluster, path.name);
    path.given.iter().chain(path.needs).for_each(|right| bed.grant(right));
    path.setup.iter().for_each(|line| bed.prepare(line));
    for right in path.needs {
        bed.revoke(right);
        let refusal = (path.attempt)(&bed).expect_err(&format!("{} works without {right}", path.name));
        let is_denial = ["permission", "lacks", "AUTHORIZATION_FAILED"].iter().any(|word| refusal.contains(word));
        assert!(is_denial, "{} without {right}: {refusal}", path.name);
        bed.grant(right);
    }
    assert_eq!((path.attempt)(&bed), Ok(()), "{}", path.name);
}

#[test]
fn each_path_needs_its_rights_and_no_others() {
    let cluster = &Cluster::start(PATHS.iter().map(|path| path.name));
    std::thread::scope(|scope| {
        for path in PATHS {
            scope.spawn(move || walk(cluster, path));
        }
    });
}

#[test]
fn every_private_request_and_every_topic_or_group_config_is_listed() {
    // A test of the requests' table keeps this page complete.
    let table = include_str!("../../../../../../docs/reference/private-requests.md");
    let requests = table.lines().filter(|row| row.starts_with("| 10")).map(|row| row.split(" | ").nth(1).unwrap());
    let output = Command::new(binary().unwrap()).args(["config", "list", "--markdown"]).output().unwrap();
    let page = String::from_utf8(output.stdout).unwrap();
    let is_supported = |section: &&str| ["Topic configs\n", "Group configs\n"].iter().any(|it| section.starts_with(it));
    let rows = page.split("## ").filter(is_supported).flat_map(str::lines);
    let configs = rows.filter_map(|row| row.strip_prefix("| `")?.split('`').next());
    let existing: BTreeSet<_> = requests.chain(configs).collect();
    let texts = PATHS.iter().map(|path| path.covers).chain([NO_RECORDS]);
    let listed: BTreeSet<_> = texts.flat_map(str::split_whitespace).collect();
    let unlisted = Vec::from_iter(existing.difference(&listed));
    assert!(unlisted.is_empty(), "add a row to PATHS for {unlisted:?}, or list them in NO_RECORDS");
    assert_eq!(listed, existing);
}

#[test]
fn a_user_who_cannot_see_every_reader_deletes_a_queue_without_its_topic() {
    let cluster = Cluster::start(["jobs"].into_iter());
    let bed = Bed::new(&cluster, "jobs");
    ["All --group @", "All --topic @"].into_iter().for_each(|right| bed.grant(right));
    ["queue create @", "queue create hidden --topic @"].into_iter().for_each(|line| bed.prepare(line));
    assert_eq!(bed.user("queue delete @"), Ok(()));
    assert_eq!(bed.json("topic describe @").unwrap()["name"], "jobs");
}

#[test]
fn no_user_reads_a_topic_through_its_queue_by_the_sum_of_its_roles() {
    let cluster = Cluster::start(["jobs"].into_iter());
    let bed = Bed::new(&cluster, "jobs");
    bed.prepare("queue create @");
    bed.prepare("acl create --allow-principal Role:support --operation Read --topic dlq.@");
    bed.prepare("acl create --allow-principal Role:tuners --operation AlterConfigs --group @");
    bed.prepare("role add support ada");
    bed.prepare("role add tuners eve");
    assert_eq!(dead_letter(&bed, &[]), Ok(()));

    let cause = "User:eve may join or configure the queue";
    let warnings = bed.json("role add support eve").unwrap()["warnings"].to_string();
    assert!(warnings.contains(&format!("Queue jobs stops writing dead letters: {cause}")), "{warnings}");
    bed.await_finding(cause);
}

#[test]
fn removing_an_owner_from_its_role_names_the_mirror_that_stops() {
    let cluster = Cluster::start(["copy"].into_iter());
    let bed = Bed::new(&cluster, "copy");
    bed.prepare("acl create --allow-principal Role:movers --operation All --topic @ --cluster");
    for line in ["role add movers @", SOURCE_RECORD, MIRROR_AS_USER] {
        bed.prepare(line);
    }
    let names_mirror = || {
        let warnings = bed.json("role remove movers @ --dry-run")?["warnings"].to_string();
        Ok(warnings.contains("Mirror copy stops copying: User:copy, who created the mirror, lacks Write").then_some(()))
    };
    goatq_integration::cluster::wait_until("the warning", names_mirror).unwrap();
}

/// As after an upgrade, at format level 2, or after a restore.
#[test]
fn without_an_owner_everyone_who_may_configure_the_group_needs_the_rights() {
    use crate::mirror::succeeds;
    let settings = ["super.users=User:ANONYMOUS", "offsets.topic.num.partitions=1", bed::ONE_SHARE_SHARD];
    let mut node = Node::start(&settings).unwrap();
    succeeds(&node, "cluster wait");
    succeeds(&node, "queue create jobs --ttl 0s");
    node.terminate().unwrap();
    node.restart_with(bed::AUTHORIZER).unwrap();
    let cluster = Cluster::of(node);
    let bed = Bed::new(&cluster, "jobs");
    for right in ["AlterConfigs --group @ --host 10.0.0.0/8", "Read --topic @"] {
        bed.grant(right);
    }
    let cause = "User:jobs at 10.0.0.0 may alter the group's configs, but lacks Write on topic dlq.jobs";
    assert!(dead_letter(&bed, &[]).unwrap_err().contains(cause));
    bed.await_finding(cause);
    bed.prepare("queue alter @ --dead-letter-topic dlq.@");
    assert_eq!(dead_letter(&bed, &[]), Ok(()));

    bed.prepare("acl create --allow-principal * --operation Read --group @ --topic dlq.@");
    assert!(dead_letter(&bed, &[]).unwrap_err().contains("User:* may join or configure the queue"));
    bed.prepare("acl create --allow-principal * --operation Read --topic @");
    bed.prepare("acl create --deny-principal eve --operation Read --topic @");
    assert!(dead_letter(&bed, &[]).unwrap_err().contains("User:eve may join or configure the queue"));
}
