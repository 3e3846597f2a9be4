//! Copied directories, deleted segments and unclean elections: what stays, and what is reported.

use std::fs;
use std::path::{Path, PathBuf};

use goatq_integration::cluster::{CLUSTER_ID, Cluster};

use super::*;
use crate::data_safety::support::strays;

const CLEANER: [&str; 2] = ["log.cleaner.backoff.ms=100", "log.initial.task.delay.ms=0"];
const COMPACTED: &str = "-c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0";
const CONSUME: &str = "topic consume t --exit";
const MANUAL: &str = include_str!("../../../../../../docs/operate/recovery.md");

/// Writes each number as a batch with its own key.
fn write(cli: &Cli, numbers: std::ops::Range<i32>) {
    for number in numbers {
        cli.pipe("topic produce t --key-separator :", format!("{number}:{number}\n"));
    }
}

fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect()
}

fn wait_for_merge(node: &Node) {
    wait_until("a merge", || Ok((files(&node.data().join("t-0"), "log").len() == 2).then_some(()))).unwrap();
}

/// Runs a script with the node's directory in `$OLD`.
fn copy(script: &str, node: &Node, new: &Path) -> bool {
    Command::new("sh").args(["-ec", script]).env("OLD", node.data()).env("NEW", new).status().unwrap().success()
}

fn start_on(node: &mut Node, dir: &Path) -> anyhow::Result<()> {
    node.restart_with(&format!("log.dirs={}", dir.display()))
}

#[track_caller]
fn assert_reported_until_acknowledged(cli: &Cli, text: &str) {
    assert_eq!(cli.shows("cluster verify", text), Some(7));
    assert_eq!(cli.shows("cluster doctor", text), Some(7));
    cli.fails("cluster acknowledge-loss t", 2, "--yes");
    assert!(cli.json("cluster acknowledge-loss t --yes")["acknowledged"].to_string().contains(text));
    cli.shows("cluster verify", "Everything is intact.");
}

#[test]
fn the_manuals_procedure_moves_a_log_directory() {
    let section = MANUAL.split("## Move a log directory").nth(1).unwrap();
    let script = section.split("```").nth(1).unwrap().strip_prefix("sh").unwrap();
    let (mut node, cli) = start();
    cli.ok("topic create t -p 1");
    write(&cli, 0..3);
    node.terminate().unwrap();
    let disk = tempfile::tempdir().unwrap();
    let new = disk.path().join("data");
    assert!(copy(script, &node, &new));
    assert!(!copy(script, &node, &new), "it does not copy over an earlier copy");
    start_on(&mut node, &new).unwrap();
    cli.ok("cluster wait --healthy");
    assert_eq!(cli.json("cluster verify")["status"], "intact");
    assert_eq!(cli.ok(CONSUME), numbers(0..3));
}

#[test]
fn a_copy_in_two_passes_serves_every_record() {
    let mut node = Node::start(&CLEANER).unwrap();
    let cli = Cli::of(&node);
    let new = tempfile::tempdir().unwrap();
    cli.ok(&format!("topic create t -p 1 {COMPACTED} -c durability=page-cache"));
    write(&cli, 0..2);
    assert!(copy("mkdir $NEW/t-0; cp $OLD/t-0/*1.log $NEW/t-0", &node, new.path()));
    write(&cli, 2..6);
    wait_for_merge(&node);
    node.terminate().unwrap();
    assert!(copy("cp -a $OLD/. $NEW", &node, new.path()));
    start_on(&mut node, new.path()).unwrap();
    assert_reported_until_acknowledged(&cli, "are set aside");
    assert_eq!(cli.ok(CONSUME), numbers(0..6));
    let aside = files(&new.path().join("t-0"), "aside").remove(0);
    let dump = Cli { flags: String::new() }.ok(&format!("log dump --records {}", aside.display()));
    assert!(dump.contains("baseOffset: 1 "), "{dump}");
}

#[test]
fn a_copy_without_dot_files_starts_only_on_request() {
    let (mut node, cli) = start();
    let new = tempfile::tempdir().unwrap();
    cli.ok("topic create t -p 1");
    write(&cli, 0..2);
    node.kill().unwrap();
    assert!(copy("cp -a $OLD/* $NEW", &node, new.path()));
    let refusal = Node::start_on(new.path(), &[]).err().unwrap().to_string();
    assert!(refusal.contains("none of its dot files"), "{refusal}");
    assert!(copy(refusal.split('`').find(|part| part.starts_with("touch")).unwrap(), &node, new.path()));
    start_on(&mut node, new.path()).unwrap();
    assert_reported_until_acknowledged(&cli, "may have been lost");
}

#[test]
fn a_log_without_its_oldest_segments_serves_the_rest() {
    let mut node = Node::start(&["log.retention.check.interval.ms=100", "log.initial.task.delay.ms=0"]).unwrap();
    let cli = Cli::of(&node);
    cli.ok("topic create t -p 1 -c segment.ms=1");
    write(&cli, 0..4);
    node.terminate().unwrap();
    let oldest = node.data().join(format!("t-0/{:020}.log", 0));
    let content = fs::read(&oldest).unwrap();
    (0..2).for_each(|base| fs::remove_file(node.data().join(format!("t-0/{base:020}.log"))).unwrap());
    node.restart().unwrap();
    cli.shows(CONSUME, "2 3");
    node.terminate().unwrap();
    fs::write(&oldest, &content).unwrap();
    node.restart().unwrap();
    let aside = wait_until("the file is set aside", || Ok(files(&node.data().join("t-0"), "aside").pop())).unwrap();
    assert_eq!(fs::read(aside).unwrap(), content);
    assert_reported_until_acknowledged(&cli, "the files of offsets 0-1 are gone");
    assert_eq!(cli.ok(CONSUME), numbers(2..4));
}

#[test]
fn an_unclean_election_picks_the_longest_log() {
    let cluster = Cluster::start_with(1, &[]).unwrap();
    let mut brokers = [2, 3, 4].map(|id| cluster.start_broker(id, CLUSTER_ID).unwrap());
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait --brokers 4");
    cli.ok("topic create t -p 1 -r 3 -c min.insync.replicas=1");
    cli.ok("cluster move t:0 --to 2,3,4 --yes");
    for (number, broker) in (0..).zip(&mut brokers) {
        write(&cli, number..number + 1);
        broker.terminate().unwrap();
    }
    brokers[..2].iter_mut().for_each(|broker| broker.restart().unwrap());
    cli.ok("cluster wait --brokers 3");
    cli.shows("cluster unclean", "would make 3 the leader");
    cli.ok("cluster unclean --elect");
    assert_eq!(cli.ok(CONSUME), numbers(0..2));
    cli.shows("cluster doctor", "from offset 2 on may have been lost");
}

#[test]
fn after_an_unclean_election_a_compacted_replica_gets_the_old_values_back() {
    let mut cluster = Cluster::start_with(3, &CLEANER).unwrap();
    let cli = Cli::of(&cluster.nodes[2]);
    cli.ok("cluster wait --brokers 3");
    cli.ok(&format!("topic create t -p 1 -r 2 {COMPACTED} -c unclean.leader.election.enable=true"));
    cli.ok("cluster move t:0 --to 1,2 --yes");
    write(&cli, 0..1);
    cluster.node(2).terminate().unwrap();
    cli.pipe("topic produce t --key-separator :", "0:new\n");
    write(&cli, 9..10);
    wait_until("a compaction", || Ok((cli.ok(CONSUME) == "new\n9\n").then_some(()))).unwrap();
    cluster.node(1).terminate().unwrap();
    cluster.node(2).restart().unwrap();
    write(&cli, 1..2);
    cluster.node(1).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    cli.ok("cluster move t:0 --to 1 --yes");
    let report_only = wait_until("node 2 keeps its report", || Ok(strays(&cluster.node(2).data()).pop())).unwrap();
    wait_until("the folder is removed", || Ok(fs::remove_dir_all(&report_only).ok())).unwrap();
    assert_eq!(cli.ok(CONSUME), numbers(0..2));
    assert_eq!(cli.shows("cluster verify", "an unclean election gave up offsets 1-2"), Some(7));

    cli.ok("cluster move t:0 --to 2 --yes");
    assert_eq!(cli.shows("cluster verify", "of replicas that it no longer holds"), Some(7));
    let kept = strays(&cluster.node(1).data()).remove(0);
    wait_until("the log is deleted", || Ok(files(&kept, "log").is_empty().then_some(()))).unwrap();
    assert_eq!(files(&kept.join("truncated"), "log").len(), 1);
    fs::remove_dir_all(kept).unwrap();
    cli.shows("cluster verify", "Everything is intact.");
}

#[test]
fn an_only_copy_on_a_replaced_disk_is_a_possible_loss() {
    let cluster = Cluster::start_with(1, &[]).unwrap();
    let mut broker = cluster.start_broker(2, CLUSTER_ID).unwrap();
    let cli = Cli::of(&cluster.nodes[0]);
    cli.ok("cluster wait --brokers 2");
    cli.ok("topic create t -p 1 -r 1");
    cli.ok("cluster move t:0 --to 2 --yes");
    write(&cli, 0..1);
    broker.terminate().unwrap();
    fs::remove_dir_all(broker.data()).unwrap();
    broker.restart().unwrap();
    assert_eq!(cli.shows("cluster verify", "from offset 0 on may have been lost"), Some(7));
}
