//! Queues with jobs that cannot be read. They allow one delivery, so a job that has used it up never arrives.

use super::*;

fn create_queue(cli: &Cli, name: &str, ordering: &str) {
    cli.ok(&format!("queue create {name} --topic t --max-deliveries 1 --ordering {ordering}"));
}

/// A job's key is its first letter. Jobs at different times get different segments.
fn send(cli: &Cli, job: &str, time: i32) {
    let record = serde_json::json!({ "key": job[..1], "value": job, "timestamp": timestamp(time) });
    cli.pipe("topic produce t --from-json", format!("{record}\n"));
}

/// Leaves `a1` and `b1` in objects of their own, and `a2` and `c1` on the disk. Returns the object of `a1`.
fn send_jobs(node: &Node, cli: &Cli, store: &Path) -> PathBuf {
    cli.ok("cluster config set remote.log.check.bytes.per.second=0");
    send(cli, "a1", 0);
    send(cli, "b1", 1);
    wait_for_local_start(node, 2);
    cli.ok("topic alter t -c local.retention.bytes=-2");
    send(cli, "a2", 2);
    send(cli, "c1", 2);
    files(store, "segment").remove(0)
}

#[track_caller]
fn assert_receives(cli: &Cli, queue: &str, expected: &[&str]) {
    let output = cli.ok(&format!("queue receive {queue} -n {} --idle-timeout 1m", expected.len()));
    let mut jobs: Vec<_> = output.lines().collect();
    jobs.sort_by_key(|job| &job[..1]);
    assert_eq!(jobs, expected);
}

#[track_caller]
fn await_report(cli: &Cli, queue: &str) {
    cli.shows("cluster doctor", &format!("queue {queue}: partition t-0 has jobs that its leader cannot read"));
}

#[test]
fn a_job_whose_read_hangs_holds_back_only_its_key() {
    let (node, cli, store) = start();
    create_queue(&cli, "ordered", "key");
    cli.shows("queue describe ordered --json", "\"partition\": 0");
    let object = send_jobs(&node, &cli, &store);
    let saved = object.with_extension("saved");
    std::fs::rename(&object, &saved).unwrap();
    // Opening a pipe waits for its writer.
    assert!(std::process::Command::new("mkfifo").arg(&object).status().unwrap().success());
    assert_receives(&cli, "ordered", &["b1", "c1"]);
    await_report(&cli, "ordered");

    let writer = std::fs::File::options().read(true).write(true).open(&object).unwrap();
    std::fs::rename(&saved, &object).unwrap();
    drop(writer);
    assert_receives(&cli, "ordered", &["a1", "a2"]);
}

#[test]
fn under_a_new_leader_only_an_ordered_queue_waits_for_an_unreadable_job() {
    let (mut node, cli, store) = start();
    let object = send_jobs(&node, &cli, &store);
    let saved = object.with_extension("saved");
    create_queue(&cli, "ordered", "key");
    while_stopped(&mut node, || std::fs::rename(&object, &saved).unwrap());
    create_queue(&cli, "unordered", "none");
    assert_receives(&cli, "unordered", &["a2", "b1", "c1"]);
    await_report(&cli, "ordered");
    assert_eq!(cli.output("queue receive ordered --idle-timeout 1s", b"").status.code(), Some(5));

    std::fs::rename(&saved, &object).unwrap();
    assert_receives(&cli, "unordered", &["a1"]);
    assert_receives(&cli, "ordered", &["a1", "a2", "b1", "c1"]);
}

#[test]
fn a_corrupt_batch_on_the_disk_holds_back_no_other_job() {
    let (mut node, cli, _) = start();
    // The node would repair the batch from an uploaded copy.
    cli.ok("topic alter t -c remote.log.copy.disable=true -c local.retention.bytes=-2");
    for job in ["a1", "b-damaged", "c1", "d1"] {
        send(&cli, job, 0);
    }
    send(&cli, "e1", 1);
    let segment = node.data().join("t-0/00000000000000000000.log");
    while_stopped(&mut node, || {
        let mut bytes = std::fs::read(&segment).unwrap();
        let at = bytes.windows(7).position(|window| window == b"damaged").unwrap();
        bytes[at] ^= 1;
        std::fs::write(&segment, bytes).unwrap();
    });
    create_queue(&cli, "unordered", "none");
    assert_receives(&cli, "unordered", &["a1", "c1", "d1", "e1"]);
    await_report(&cli, "unordered");
    assert_eq!(cli.json("queue describe unordered")["depth"], 1);
}
