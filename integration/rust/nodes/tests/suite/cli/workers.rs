//! `goatq queue send`, `peek`, `receive` and `work`.

use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::cluster::start_cluster;
use super::records::paused;
use super::security::Secured;
use super::*;

#[test]
fn jobs_are_sent_peeked_and_received() {
    let (_node, cli) = start();
    cli.fails("queue send jobs a", 5, "goatq queue create jobs");
    cli.ok("queue create jobs --backoff 0 --filter !draft");
    assert_eq!(cli.ok("queue send jobs a b"), "Sent 2 jobs to queue jobs.\n");
    cli.ok("queue send jobs later --delay 1d");
    cli.ok("queue send jobs hidden -H draft=yes");
    cli.pipe("queue send jobs --file - --priority 9 -k key", "two\nlines");
    assert_eq!(cli.ok("queue peek jobs -f %v;"), "a;b;later;two\nlines;");
    assert_eq!(cli.ok("queue peek jobs -n 1"), "a\n");

    let urgent = cli.json("queue receive jobs --outcome release");
    assert_eq!(
        [&urgent["key"], &urgent["value"], &urgent["delivery_count"]],
        [&json!("key"), &json!("two\nlines"), &json!(1)]
    );
    assert_eq!(cli.json("queue receive jobs --outcome reject")["delivery_count"], 2);
    assert_eq!(cli.ok("topic consume dlq.jobs -n 1"), "two\nlines\n");
    assert_eq!(cli.ok("queue receive jobs -n 5 --idle-timeout 500ms"), "a\nb\n");
    cli.fails("queue receive jobs --idle-timeout 0", 5, "delivered no job");
    assert_eq!(cli.ok("queue peek jobs"), "later\n");
}

#[test]
fn a_message_id_is_dropped_in_any_partition_and_a_job_can_be_for_one_queue() {
    let (_node, cli) = start();
    cli.ok("queue create jobs -p 8");
    cli.ok("queue create audit --topic jobs");
    cli.fails("queue send jobs a b --message-id m", 2, "one job");
    (0..3).for_each(|_| drop(cli.ok("queue send jobs once --message-id m")));
    cli.ok("queue send audit own --only-this-queue");
    assert_eq!(cli.ok("queue peek jobs"), "once\n");
    assert_eq!(cli.ok("queue peek audit"), "once\nown\n");
}

#[test]
fn the_exit_status_settles_a_job_and_its_content_stays_data() {
    let (_node, cli) = start();
    let folder = tempfile::tempdir().unwrap();
    let code = format!("$(touch {}/ran)", folder.path().display());
    cli.ok("queue create jobs --backoff 0 --max-deliveries 2");
    cli.pipe("queue send jobs -K |", format!("{code}|{code}\nk|invalid\nk|flaky\nk|slow\n"));
    let script = r#"job=$(cat); echo "$GOATQ_JOB_KEY=$job"
        case $job/$GOATQ_JOB_DELIVERY_COUNT in invalid/*) exit 65 ;; flaky/1) exit 1 ;; slow/*) sleep 600 ;; esac"#;
    let text = cli.spawn("queue work jobs -n 6 --timeout 2s", &["sh", "-c", script]).ends_with(0);
    for line in [
        &format!("{code}={code}\njob jobs-0@0 accepted"),
        "job jobs-0@1 rejected (exit status: 65, delivery 1)",
        "job jobs-0@2 released (exit status: 1, delivery 1)",
        "job jobs-0@2 accepted (exit status: 0, delivery 2)",
        "job jobs-0@3 released (timed out, delivery 2)",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
    assert!(!folder.path().join("ran").exists());
    cli.ok("queue send jobs killed");
    cli.spawn("queue work jobs -n 2", &["sh", "-c", "kill -9 $$"]).ends_with(0);
    assert_eq!(cli.ok("topic consume dlq.jobs -n 3"), "invalid\nslow\nkilled\n");
    for row in [
        "0 0 1 no Offset rejected by client (exit status: 65). invalid",
        "0 1 2 no Offset delivery count exceeded the threshold (timed out). slow",
        "0 2 2 no Offset delivery count exceeded the threshold (signal: 9). killed",
    ] {
        cli.shows("queue dead-letters jobs", row);
    }

    cli.ok("queue send jobs kept");
    assert!(cli.spawn("queue work jobs", &["/missing"]).ends_with(1).contains("cannot run /missing"));
    let text = cli.spawn("queue work jobs -n 1 --json-input", &["cat"]).ends_with(0);
    assert!(text.contains(r#""value":"kept","headers":[],"delivery_count":1}"#), "{text}");
}

#[test]
fn a_read_loop_gets_whole_lines_and_other_commands_get_exact_bytes() {
    let (_node, cli) = start();
    cli.ok("queue create jobs");
    let expect = |job: &[u8], flags: &str, command: &[&str], output: &str, warns: bool| {
        cli.pipe("queue send jobs --file -", job);
        let text = cli.spawn(&format!("queue work jobs -n 1{flags}"), command).ends_with(0);
        let mut text = text.as_str();
        if flags.is_empty() {
            let (choice, rest) = text.split_once('\n').unwrap();
            let expected = if command == ["cat"] { "Jobs keep their exact bytes" } else { "Text jobs get a line feed" };
            assert!(choice.starts_with(expected), "{command:?}: {text}");
            text = rest;
        }
        assert!(text.starts_with(&format!("{output}job jobs-0@")), "{command:?}: {text}");
        assert_eq!(text.contains("--line-feed"), warns, "{command:?}: {text}");
    };
    let lines = "while read -r job; do echo got $job; done";
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("script");
    std::fs::write(&script, lines).unwrap();
    expect(b"a\nb", "", &["sh", "-ec", lines], "got a\ngot b\n", false);
    expect(b"a\n", "", &["sh", "-c", lines], "got a\n", false);
    expect(b"a", "", &["sh", script.to_str().unwrap()], "got a\n", false);
    expect(b"\xff", "", &["sh", "-c", lines], "", true);
    expect(b"a", "", &["env", "sh", "-c", lines], "got a\n", false);
    expect(b"a", "", &["sh", "-c", &format!("cd /; . {}", script.display())], "got a\n", false);
    expect(b"a", " --line-feed", &["env", "sh", "-c", lines], "got a\n", false);
    expect(b"one", "", &["cat"], "one", true);
    expect(b"a\0b", " --raw", &["cat"], "a\0b", false);
    cli.ok("queue send jobs a");
    let report = cli.spawn("queue work jobs -n 1 --json", &["sh", "-c", "while read job; do :; done"]).ends_with(0);
    assert_eq!(serde_json::from_str::<Value>(&report).unwrap()["line_feed_added"], true);
}

#[test]
fn a_long_job_keeps_its_lock_across_a_failover_and_a_signal() {
    let (mut cluster, cli) = start_cluster(&[]);
    let folder = tempfile::tempdir().unwrap();
    cli.ok("queue create jobs -r 3 --lock-duration 6s");
    cli.ok("cluster move jobs --to 2,3,1");
    cli.ok("cluster elect-leaders");
    cli.ok("queue send jobs long");
    let script =
        format!("echo began; sleep 15; while [ ! -e {}/go ]; do sleep 0.1; done; echo ended", folder.path().display());
    let worker = cli.spawn("queue work jobs --raw", &["sh", "-c", &script]);
    worker.prints("began");
    cluster.node(2).kill().unwrap();
    worker.interrupt();
    cli.fails("queue receive jobs --idle-timeout 14s", 5, "delivered no job");
    std::fs::write(folder.path().join("go"), "").unwrap();
    assert_eq!(worker.ends_with(0), "began\nended\njob jobs-0@0 accepted (exit status: 0, delivery 1)\n");
    assert_eq!(cli.ok("queue peek jobs"), "");
}

#[test]
fn a_job_keeps_its_lock_when_its_leader_freezes() {
    let (mut cluster, cli) = start_cluster(&[]);
    let other = Cli::of(cluster.node(2));
    cli.ok("queue create jobs -r 3 --lock-duration 9s");
    cli.ok("cluster move jobs --to 1,2,3");
    cli.ok("cluster elect-leaders");
    cli.ok("queue send jobs long");
    let worker = cli.spawn("queue work jobs -n 1 --raw", &["sh", "-c", "echo began; sleep 20"]);
    worker.prints("began");
    cluster.node(1).signal(Signal::STOP).unwrap();
    wait_until("a new leader", || {
        let leader = goatq_integration::cluster::partition(&cluster.nodes[1], "jobs", 0)?.map(|found| found.leader_id);
        Ok(leader.filter(|id| *id > 1))
    })
    .unwrap();
    assert_eq!(worker.ends_with(0), "began\njob jobs-0@0 accepted (exit status: 0, delivery 1)\n");
    assert_eq!(other.ok("queue peek jobs"), "");
}

#[test]
fn a_command_and_its_children_end_with_their_worker() {
    let (_node, cli) = start();
    cli.ok("queue create jobs --lock-duration 1s");
    cli.ok("queue send jobs a");
    // Only SIGKILL counts as a delivery, so each worker gets the first one.
    for signals in [&[Signal::HUP][..], &[Signal::TERM, Signal::INT], &[Signal::KILL]] {
        // The worker tells its guard just after the command has started.
        let script = "sleep 600 & sleep 0.3; echo $GOATQ_JOB_DELIVERY_COUNT; wait";
        let mut worker = Command::new("env");
        worker.arg("--default-signal=HUP").arg(binary().unwrap()).args(["queue", "work", "jobs"]);
        worker.args(cli.flags.split(' ')).args(["--", "sh", "-c", script]);
        let mut worker = worker.stdout(Stdio::piped()).spawn().unwrap();
        let mut pipe = worker.stdout.take().unwrap();
        let mut deliveries = [0; 2];
        pipe.read_exact(&mut deliveries).unwrap();
        signals.iter().for_each(|signal| kill_process(Pid::from_child(&worker), *signal).unwrap());
        // The pipe ends when no process has it any more.
        let reader = std::thread::Builder::new().spawn(move || pipe.read_to_end(&mut Vec::new())).unwrap();
        wait_until("the command and its child end", || Ok(reader.is_finished().then_some(()))).unwrap();
        assert!(!worker.wait().unwrap().success());
        assert_eq!(&deliveries, b"1\n", "before {signals:?}");
    }
}

#[test]
fn a_worker_under_nohup_ignores_a_hangup_and_leaves_the_children_of_a_finished_job() {
    let (_node, cli) = start();
    cli.ok("queue create jobs");
    cli.ok("queue send jobs a");
    let script = "kill -HUP $PPID; sleep 0.3; (while kill -0 $PPID; do sleep 0.1; done; echo outlived) &";
    let mut worker = Command::new("nohup");
    worker.arg(binary().unwrap()).args(["queue", "work", "jobs", "-n", "1"]).args(cli.flags.split(' '));
    let mut worker = worker.args(["--", "sh", "-c", script]).stdout(Stdio::piped()).spawn().unwrap();
    assert!(worker.wait().unwrap().success());
    assert_eq!(std::io::read_to_string(worker.stdout.unwrap()).unwrap(), "outlived\n");
}

#[test]
fn a_fault_of_the_worker_counts_no_delivery() {
    let (_node, cli) = start();
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("script");
    cli.ok("queue create jobs --backoff 0 --max-deliveries 1");
    cli.ok("queue send jobs a");
    for (text, message) in [("#!/missing\n", "returns to the queue"), ("#!/usr/bin/env missing\n", "first line")] {
        std::fs::write(&script, text).unwrap();
        std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
        for _ in 0..2 {
            let text = cli.spawn("queue work jobs", &[script.to_str().unwrap()]).ends_with(1);
            assert!(text.contains(message), "{text}");
        }
    }
    for _ in 0..2 {
        let closed = || std::io::pipe().unwrap().1;
        let output = cli.command("queue work jobs").args(["--", "/bin/cat"]).stdout(closed()).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains("output is closed"), "{output:?}");
        assert_eq!(cli.command("queue receive jobs").stdout(closed()).output().unwrap().status.code(), Some(5));
    }
    assert_eq!(cli.json("queue receive jobs")["delivery_count"], 1);
}

#[test]
fn a_paused_reader_keeps_its_jobs() {
    let (_node, cli) = start();
    cli.ok("queue create jobs --backoff 0 --lock-duration 2s");
    let all: String = (0..50).map(|number| format!("{number:03000}\n")).collect();
    cli.pipe("queue send jobs", &all);
    let (slow, pipe, first) = paused(&cli, "queue receive jobs -n 50");
    cli.fails("queue receive jobs --idle-timeout 3s", 5, "delivered no job");
    assert!(first + &std::io::read_to_string(pipe).unwrap() == all);
    assert_eq!(slow.ends_with(0), "");
    assert_eq!(cli.ok("queue peek jobs"), "");
}

#[test]
fn a_release_takes_each_job_once_and_a_shorter_lock_is_renewed_sooner() {
    let (_node, cli) = start();
    cli.ok("queue create jobs --backoff 0 --lock-duration 15s");
    cli.ok("queue send jobs a");
    assert_eq!(cli.ok("queue receive jobs -n 9 --outcome release --idle-timeout 1s"), "a\n");
    let worker = cli.spawn("queue work jobs -j 2 --idle-timeout 1s --raw", &["sh", "-c", "cat; echo; sleep 11"]);
    worker.prints("a\n");
    cli.ok("queue alter jobs --lock-duration 4s");
    assert_eq!(worker.ends_with(0), "a\njob jobs-0@0 accepted (exit status: 0, delivery 2)\n");
}

#[test]
fn concurrent_workers_run_each_job_of_every_leader_once() {
    let (_cluster, cli) = start_cluster(&[]);
    cli.ok("queue create jobs -p 6 -r 3");
    cli.pipe("queue send jobs -K :", (0..60).map(|number| format!("{number}:\n")).collect::<String>());
    let text = cli.spawn("queue work jobs -j 4 -n 60", &["printenv", "GOATQ_JOB_KEY"]).ends_with(0);
    let mut done: Vec<i32> = text.lines().filter_map(|line| line.parse().ok()).collect();
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter(0..60));
}

#[test]
fn each_command_needs_its_own_rights() {
    let secured = Secured::start();
    let (root, sender, worker) =
        (secured.login("root", "secret"), secured.add_user("sender"), secured.add_user("worker"));
    root.ok("queue create jobs");
    sender.fails("queue send jobs a -t jobs", 4, "ACL on the topic");
    root.ok("acl create --allow-principal sender --producer --topic jobs");
    sender.fails("queue send jobs a", 4, "name it with --topic");
    sender.ok("queue send jobs a b -t jobs");
    sender.fails("queue peek jobs", 4, "ACL on the group");
    sender.fails("queue receive jobs", 4, "ACL on the group");
    sender.spawn("queue work jobs", &["true"]).ends_with(4);
    root.ok("acl create --allow-principal worker --operation read --group jobs");
    root.ok("acl create --allow-principal worker --operation describe --topic jobs");
    worker.fails("queue peek jobs", 4, "ACL on the group");
    root.ok("acl create --allow-principal worker --operation describe-configs --group jobs");
    worker.fails("queue peek jobs", 4, "ACL on the topic");
    worker.fails("queue receive jobs", 4, "ACL on the topic");
    root.ok("acl create --allow-principal worker --operation read --topic jobs");
    assert_eq!(worker.ok("queue peek jobs"), "a\nb\n");
    assert_eq!(worker.ok("queue receive jobs"), "a\n");
    assert!(worker.spawn("queue work jobs -n 1 --raw", &["cat"]).ends_with(0).starts_with("bjob jobs-0@1 accepted"));
}
