//! `goatq topic consume` of several topics, a range or as a member, and `produce` from its JSON.

use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Stdio};

use super::security::Secured;
use super::*;

#[test]
fn several_topics_a_pattern_and_a_range_are_consumed() {
    let (_node, cli) = start();
    for topic in ["a.1", "a.2", "xa.1"] {
        cli.pipe(&format!("topic produce {topic}"), numbers(0..5));
    }
    assert_eq!(cli.ok("topic consume a.1 xa.1 -o -1 -e -f %t:%v;"), "a.1:4;xa.1:4;");
    assert_eq!(cli.ok("topic consume -r a.* -o 1 --until 3 -f %t:%v;"), "a.1:1;a.1:2;a.2:1;a.2:2;");
    assert_eq!(cli.ok("topic consume a.1 -o 3 --until 2"), "");
    assert_eq!(cli.ok("topic consume a.1 -g g --until -3"), numbers(0..2));
    assert_eq!(cli.ok("topic consume a.1 -g g --until 99"), numbers(2..5));
    assert_eq!(cli.json("topic consume a.2 xa.1 -n 1")["topic"], "a.2");
    assert_eq!(cli.json("topic consume a.2 -n 1").get("topic"), None);
    cli.fails("topic consume -r a -e", 5, "whole name");
    cli.fails("topic consume -r (", 2, "invalid regular expression");

    let reader = cli.spawn("topic consume -r b.*|a.1 -o -1 -n 2", &[]);
    reader.prints("4");
    cli.pipe("topic produce b.1", "new");
    assert_eq!(reader.ends_with(0), "4\nnew\n");
}

#[test]
fn later_topics_and_partitions_are_read_from_their_start() {
    let (_node, cli) = start();
    cli.pipe("topic produce t1", "old");
    let readers = ["", "-g alone", "-g joined --join"]
        .map(|flags| cli.spawn(&format!("topic consume -r t.* -o -1 {flags}"), &[]));
    let all_print = |text| readers.iter().for_each(|reader| reader.prints(text));
    all_print("old\n");
    cli.pipe("topic produce t2", "a\nb");
    all_print("a\nb\n");
    cli.ok("topic alter t1 -p 2 -y");
    cli.pipe("topic produce t1 -p 1", "c\nd");
    all_print("c\nd\n");
    cli.ok("topic delete t2 -y");
    cli.pipe("topic produce t2", "e\nf\ng");
    all_print("e\nf\ng\n");
}

#[test]
fn members_share_partitions_and_print_each_record_once() {
    let (_node, cli) = start();
    cli.ok("cluster config set --group g consumer.heartbeat.interval.ms=5000");
    cli.ok("topic create t -p 2");
    cli.pipe("topic produce t -p 0", "a");
    cli.pipe("topic produce t -p 1", "b");
    let first = cli.spawn("topic consume t -g g --join", &[]);
    first.prints("a\nb\n");
    let second = cli.spawn("topic consume t -g g --join", &[]);
    let shared = wait_until("each member has a partition", || {
        let members = column(&cli.json("group describe g")["offsets"], "member");
        Ok((members[0].is_string() && members[1].is_string() && members[0] != members[1]).then_some(()))
    });
    shared.unwrap();
    cli.fails("topic consume t -g g", 1, "--join");
    (0..2).for_each(|partition| drop(cli.pipe(&format!("topic produce t -p {partition}"), "c")));
    for (member, all) in [(first, "a\nb\nc\n"), (second, "c\n")] {
        member.prints("c");
        member.interrupt();
        assert_eq!(member.ends_with(0), all);
    }
    assert_eq!(cli.ok("topic consume t -g g -e"), "");
}

/// Starts a command, and reads the first line of its output. The rest waits in the pipe.
pub(super) fn paused(cli: &Cli, line: &str) -> (Running, BufReader<ChildStdout>, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut process = cli.command(line).stdout(Stdio::piped()).stderr(file.reopen().unwrap()).spawn().unwrap();
    let (mut pipe, mut first) = (BufReader::new(process.stdout.take().unwrap()), String::new());
    pipe.read_line(&mut first).unwrap();
    (Running { process, file }, pipe, first)
}

/// Returns lines of 200 bytes. A pipe holds about 300 of them.
fn long_lines(range: std::ops::Range<i32>) -> String {
    range.map(|number| format!("{number:0199}\n")).collect()
}

#[test]
fn a_paused_reader_stays_a_member_and_hands_over_what_it_has_not_written() {
    let heartbeats = ["group.consumer.min.heartbeat.interval.ms=200", "group.consumer.heartbeat.interval.ms=200"];
    let node = Node::start(&[&SMALL[..], &heartbeats].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("topic create t -p 2 --wait 1m");
    cli.pipe("topic produce t -p 0", long_lines(0..2000));
    cli.pipe("topic produce t -p 1", long_lines(2000..4000));
    let (slow, pipe, first) = paused(&cli, "topic consume t -g g --join --exit");
    // The second member waits for its partition, which the first gives up while it is blocked.
    let second = cli.spawn("topic consume t -g g --join --exit", &[]).ends_with(0);
    assert!((1000..=2000).contains(&second.lines().count()), "{}", second.lines().count());
    let all = first + &std::io::read_to_string(pipe).unwrap() + &second;
    assert_eq!(slow.ends_with(0), "");
    let mut lines = Vec::from_iter(all.lines());
    lines.sort_unstable();
    assert!(lines.iter().copied().eq(long_lines(0..4000).lines()), "{} lines", lines.len());
    assert_eq!(cli.ok("topic consume t -g g --join --exit"), "");
}

#[test]
fn a_closed_pipe_or_a_signal_skips_no_record() {
    let (_node, cli) = start();
    let all = long_lines(0..2000);
    cli.pipe("topic produce t", &all);
    for flags in ["-g alone", "-g joined --join"] {
        let (reader, pipe, _) = paused(&cli, &format!("topic consume t {flags}"));
        drop(pipe);
        reader.ends_with(0);
        assert!(cli.ok(&format!("topic consume t -e {flags}")) == all, "{flags}");
    }
    let (reader, pipe, first) = paused(&cli, "topic consume t -g signalled --join");
    reader.interrupt();
    reader.ends_with(0);
    assert!(first + &std::io::read_to_string(pipe).unwrap() + &cli.ok("topic consume t -g signalled -e") == all);
}

#[test]
fn a_signal_neither_cuts_nor_repeats_the_records_of_a_slow_reader() {
    let (_node, cli) = start();
    let all: String = (0..6).map(|number| format!("{number}{}\n", "x".repeat(100_000))).collect();
    cli.ok("queue create t --backoff 0");
    cli.pipe("queue send t", &all);
    for line in ["topic consume t -g g --join --exit", "queue receive t -n 6 --idle-timeout 1s"] {
        let (reader, pipe, first) = paused(&cli, line);
        reader.interrupt();
        // The reader is slower than the second that a signal leaves for the batch.
        std::thread::sleep(std::time::Duration::from_secs(2));
        let taken = first + &std::io::read_to_string(pipe).unwrap();
        reader.ends_with(0);
        let rest = String::from_utf8(cli.output(line, b"").stdout).unwrap();
        assert!(taken + &rest == all, "{line}");
    }
}

#[test]
fn a_pipe_copies_records_exactly_with_every_codec() {
    let (node, cli) = start();
    let records = [
        r#"{"partition":1,"offset":0,"timestamp":4000000000000,"key":{"base64":"/wA="},"value":{"base64":"gAoN"},"headers":[{"key":"h","value":null},{"key":"h","value":{"base64":"/w=="}}]}"#,
        r#"{"partition":1,"offset":1,"timestamp":4000000000001,"key":"","value":null,"headers":[]}"#,
        r#"{"partition":1,"offset":2,"timestamp":4000000000002,"key":null,"value":"","headers":[]}"#,
        r#"{"partition":1,"offset":3,"timestamp":4000000000003,"key":"k","value":"two\nlines\u0000","headers":[]}"#,
    ];
    let records = records
        .join("\n")
        .replace("40000000000", &std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().to_string()[..11])
        + "\n";
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        cli.ok(&format!("topic create {codec} -p 2"));
        cli.pipe(&format!("topic produce {codec} --from-json --keep-partitions -z {codec}"), &records);
        assert_eq!(cli.ok(&format!("topic consume {codec} -e --json")), records);
        let segment = node.data().join(format!("{codec}-1/00000000000000000000.log"));
        let attributes = wait_until("the batch is in its segment", || Ok(std::fs::read(&segment)?.get(22).copied()));
        assert_eq!(["none", "gzip", "snappy", "lz4", "zstd"][usize::from(attributes.unwrap() & 7)], codec);
    }
    for (line, message) in
        [(r#"{"total":12}"#, "no field \"value\""), ("text", "one JSON object"), (r#"{"value":1}"#, "must be null")]
    {
        let output = cli.output("topic produce none --from-json", line.as_bytes());
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    }
}

#[test]
fn a_restricted_user_reads_and_writes_only_their_topics() {
    let secured = Secured::start();
    let (root, app) = (secured.login("root", "secret"), secured.add_user("app"));
    root.pipe("topic produce own", "mine");
    root.pipe("topic produce other", "theirs");
    root.ok("acl create --allow-principal app --operation read --topic own");
    assert_eq!(app.ok("topic consume -r .* -e"), "mine\n");
    app.fails("topic consume own other --until 1", 4, "topic other");
    app.fails("topic consume own -g g --join", 4, "ACL on the group");
    app.fails(r#"topic produce own --from-json -z lz4 --value {"value":"v"}"#, 4, "ACL on the topic");
    root.ok("acl create --allow-principal app --operation read --group g");
    assert_eq!(app.ok("topic consume own -g g --join -n 1"), "mine\n");
}
