//! `goatq topic`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use goatq_integration::node::free_port;
use serde_json::json;

use super::*;

#[test]
fn topics_are_created_changed_and_deleted() {
    let (_node, cli) = start();
    let created = cli.json("topic create a b -p 2 -c cleanup.policy=[compact,delete] -c retention.ms=5000");
    assert_eq!(column(&created, "status"), json!(["created", "created"]));
    cli.fails("topic create a c", 6, "already exists");
    cli.ok("topic create a -p 9 --if-not-exists");
    cli.ok("topic create b -p 4 -c retention.ms=7000 --update");
    assert_eq!(column(&cli.json("topic list"), "partitions"), json!([2, 4, 1]));
    cli.shows("topic describe b", "cleanup.policy topic compact,delete retention.ms topic 7000");
    cli.ok("topic alter b -p 5 --delete-config retention.ms");
    cli.shows("topic describe b --all", "retention.ms default 604800000");
    cli.shows("topic list", "b 5 1 0 B ok");

    cli.fails("topic alter b -p 1", 1, "INVALID_PARTITIONS");
    cli.fails("topic alter b --delete-config retension.ms", 1, "no config retension.ms");
    cli.fails("topic alter b -r 2", 1, "too few brokers");
    cli.fails("topic create d -c retention.ms=-5", 1, "retention.ms");
    cli.fails("topic create d -c retention.ms=1y", 2, "write them as days");
    cli.fails("topic create d -c retention.ms=86,400s", 2, "write 86400s");
    cli.fails("topic consume a -p 2", 5, "no partition 2");
    cli.fails("topic consume typo", 5, "topic typo: not found");
    cli.fails("topic delete a", 2, "--yes");
    cli.fails("topic delete a typo --yes", 5, "typo");
    assert_eq!(column(&cli.json("topic delete a typo -y --if-exists"), "status"), json!(["deleted", "absent"]));
    assert_eq!(column(&cli.json("topic list"), "name"), json!(["b", "c"]));
}

#[test]
fn an_unreachable_cluster_fails_at_once_or_is_awaited() {
    let (mut node, cli) = start();
    let (bare, closed, http) = (Cli { flags: String::new() }, free_port().unwrap(), node.http());
    assert_eq!(bare.ok(&format!("--json -b 127.0.0.1:{closed},{http},{} topic list", node.bootstrap())), "[]\n");
    bare.fails(&format!("--bootstrap-server={http} cluster doctor"), 3, "not a Kafka listener");
    node.kill().unwrap();
    cli.fails("topic list", 3, "cannot connect to any broker");
    cli.fails("cluster status", 1, "cannot connect to any broker");
    let waiting = cli.command("topic create late --wait 2m").stdout(Stdio::piped()).spawn().unwrap();
    node.restart().unwrap();
    assert!(waiting.wait_with_output().unwrap().stdout.starts_with(b"Created topic late"));
}

#[test]
fn records_keep_their_bytes() {
    let (_node, cli) = start();
    cli.pipe("topic produce t -K : -H a=1 -H b:2 -Z", b"k:v:w\r\ngone:\n:\xff\x1b");
    assert_eq!(cli.output("topic consume t -e", b"").stdout, b"v:w\n\n\xff\x1b\n");
    assert_eq!(cli.ok(r"topic consume t -n 1 -f %t/%p@%o\t%k=%v;%h%%"), "t/0@0\tk=v:w;a=1,b=2%");
    let lines = cli.ok("topic consume t -e --json");
    let records: Value = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()).collect();
    assert_eq!(column(&records, "value"), json!(["v:w", null, { "base64": "/xs=" }]));
    assert_eq!(records[0]["headers"][1], json!({ "key": "b", "value": "2" }));
    cli.fails("topic produce t -K : --value k:v --value bare", 1, "line 2 has no key separator");
    assert_eq!(cli.json("topic produce t --value last"), json!({ "partition": 0, "offset": 4 }));
}

#[test]
fn positions_select_records_and_trim_deletes_them() {
    let (_node, cli) = start();
    cli.ok("topic create t -c max.message.bytes=2000");
    cli.pipe("topic produce t", numbers(0..1000));
    cli.fails(&format!("topic produce t --value {}", "x".repeat(2000)), 1, "max.message.bytes");
    let positions =
        [("start", 0), ("990", 990), ("-3", 997), ("end", 1000), ("5000", 1000), ("1h", 0), ("2999-01-01", 1000)];
    for (position, first) in positions {
        assert_eq!(cli.ok(&format!("topic consume t -e -o {position}")), numbers(first..1000), "{position}");
    }
    cli.fails("topic consume t -o -1 -n 2 --idle-timeout 100ms", 1, "after 1 of 2 records");
    cli.fails("topic trim t --before -10", 2, "990 records");
    assert_eq!(cli.json("topic trim t --before -10 -y"), json!([{ "partition": 0, "from": 0, "to": 990 }]));
    assert_eq!(cli.ok("topic consume t -e"), numbers(990..1000));
}

#[test]
fn keys_map_to_the_same_partitions_as_in_other_clients() {
    let (node, cli) = start();
    cli.ok("topic create ours theirs -p 7");
    let keys: Vec<_> = (0..60).map(|n| format!("{n}{}", "é-".repeat(n % 9))).collect();
    for (codec, keys) in ["gzip", "snappy", "lz4", "zstd"].into_iter().zip(keys.chunks(15)) {
        let mut config = client::config(&node);
        let producer: BaseProducer =
            config.set("partitioner", "murmur2").set("compression.type", codec).create().unwrap();
        keys.iter().for_each(|key| producer.send(BaseRecord::to("theirs").key(key).payload(&[b'v'; 200])).unwrap());
        producer.flush(CLIENT_TIMEOUT).unwrap();
    }
    cli.pipe("topic produce ours -K :", keys.join(":v\n") + ":v");
    let [ours, theirs] = ["ours", "theirs"].map(|topic| cli.ok(&format!(r"topic consume {topic} -e -f %k:%p\n")));
    assert_eq!(ours.lines().count(), keys.len());
    assert_eq!(BTreeSet::from_iter(ours.lines()), BTreeSet::from_iter(theirs.lines()));
}

#[test]
fn consume_skips_aborted_transactions_and_waits_for_open_ones() {
    let (node, cli) = start();
    cli.ok("topic create t -c retention.ms=-1");
    open_transaction(&node, "t", "aborted").abort_transaction(CLIENT_TIMEOUT).unwrap();
    open_transaction(&node, "t", "committed").commit_transaction(CLIENT_TIMEOUT).unwrap();
    cli.shows("topic consume t -e --read-committed", "committed");
    let open = open_transaction(&node, "t", "open");
    cli.ok("topic produce t --value later");
    assert_eq!(cli.ok("topic consume t -e --read-uncommitted"), "aborted\ncommitted\nopen\nlater\n");
    for flags in ["-e", "--until 6", "-e -o 5", "-e -o end", "-e --idle-timeout 100ms", "-e -g billing --join"] {
        cli.fails(&format!("topic consume t {flags} --wait 1s"), 1, "offset 4 of t-0 is still open");
    }
    let waiting =
        ["-e --wait 10m", "-n 3", "-e -o 5 --wait 10m"].map(|it| cli.spawn(&format!("topic consume t {it}"), &[]));
    waiting.iter().for_each(|it| it.prints("waiting for the open transaction at offset 4 of t-0"));
    open.commit_transaction(CLIENT_TIMEOUT).unwrap();
    let records = waiting.map(|it| it.ends_with(0).lines().filter(|it| !it.contains("warning")).collect::<String>());
    assert_eq!(records, ["committedopenlater", "committedopenlater", "later"]);
}

#[test]
fn consume_follows_new_partitions_and_ends_with_its_reader() {
    let (_node, cli) = start();
    cli.ok("topic produce t --value first");
    let mut consumer = cli.command("topic consume t --idle-timeout 2m").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "first");
    cli.ok("topic alter t -p 2");
    cli.ok("topic produce t -p 1 --value second");
    assert_eq!(lines.next().unwrap().unwrap(), "second");
    drop(lines);
    wait_until("the consumer exits", || Ok(consumer.try_wait()?)).unwrap();
    assert!(consumer.wait().unwrap().success());
}

#[test]
fn produce_applies_a_byte_order_mark_unless_the_input_is_raw() {
    let (_node, cli) = start();
    let text = "\u{feff}a,é\r\n";
    cli.pipe("topic produce t -K ,", text);
    cli.pipe("topic produce t -K ,", Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)));
    cli.pipe("topic produce t -K , --raw", text);
    assert_eq!(cli.ok(r"topic consume t --exit --format %k=%v\n"), "a=é\na=é\n\u{feff}a=é\n");
}

#[test]
fn a_note_says_when_the_durability_raises_the_minimum_isr() {
    let (_cluster, cli) = super::cluster::start_cluster(&["min.insync.replicas=1"]);
    let note =
        "durability=fsync-majority raises the minimum ISR to 2 of 3 replicas, although min.insync.replicas is 1.";
    let has_note = |line: &str| {
        let output = cli.output(line, b"");
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).contains(note)
    };
    cli.ok("topic create t u -r 3");
    assert!(!has_note("topic describe t"));
    assert!(has_note("topic alter t -c durability=fsync-majority"));
    assert!(has_note("topic describe t") && has_note("topic describe t u"));
    assert_eq!(cli.ok("topic alter t -c min.insync.replicas=1"), "Updated topic t.\n");
    cli.shows("topic describe t", "min.insync.replicas topic 1");
    assert_eq!(cli.json("topic describe t")["min_isr_note"], note);
    assert!(!has_note("topic alter t -c min.insync.replicas=2"));
    assert_eq!(cli.json("topic describe t").get("min_isr_note"), None);
}
