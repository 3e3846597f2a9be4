//! Backups of a cluster that has lost data, and long series of backups.

use super::*;

/// Returns the id of a new backup and its warnings.
fn create(cli: &Cli, at: &str) -> (String, String) {
    let created = cli.json(&format!("backup create {at} --wait 1m"));
    (created["id"].as_str().unwrap().to_owned(), created["warnings"].to_string())
}

fn ids(cli: &Cli, at: &str) -> Value {
    column(&cli.json(&format!("backup list {at}")), "id")
}

#[test]
fn a_backup_after_a_rollback_has_one_history_and_protects_the_other() {
    let ((mut node, cli), (_dir, at)) = (start(), location());
    let (data, snapshot) = (node.data(), node.data().with_file_name("snapshot"));
    cli.ok("topic produce t --value early");
    while_stopped(&mut node, || copy(&data, &snapshot));
    cli.ok("topic produce t --value lost");
    let (before, warnings) = create(&cli, &at);
    assert_eq!(warnings, "[]");
    // The node then writes the same offset in the same leader epoch.
    while_stopped(&mut node, || copy(&snapshot, &data));
    cli.ok("topic produce t --value kept");
    assert!(create(&cli, &at).1.contains(&format!("backup {before} has data that the cluster has lost")));
    let (after, warnings) = create(&cli, &at);
    assert_eq!(warnings, "[]");

    assert!(cli.ok(&format!("backup prune {at} --keep 1 -y")).contains(&format!("--release {before}")));
    assert_eq!(ids(&cli, &at), json!([before, after]));
    for (name, backup, expected) in [("a", &before, "0:early,1:lost,"), ("b", &after, "0:early,1:kept,")] {
        cli.ok(&format!("backup restore {at} --backup {backup} --topic t --rename-to {name}"));
        assert_eq!(records(&cli, name), expected);
    }
    cli.fails(&format!("backup prune {at} --keep 1 --release typo -y"), 5, "no backup typo");
    cli.ok(&format!("backup prune {at} --keep 1 --release {before} -y"));
    assert_eq!(ids(&cli, &at), json!([after]));
}

#[test]
fn a_log_that_went_back_alone_is_noticed() {
    let ((mut node, cli), (_dir, at)) = (start(), location());
    let (log, snapshot) = (node.data().join("t-0"), node.data().with_file_name("snapshot"));
    cli.ok("topic produce t --value early");
    while_stopped(&mut node, || copy(&log, &snapshot));
    cli.ok("topic produce t --value lost");
    create(&cli, &at);
    while_stopped(&mut node, || {
        copy(&snapshot, &log);
        // Otherwise the broker itself notices the loss, and does not use the offset again.
        std::fs::remove_file(log.with_file_name("recovery-point-offset-checkpoint")).unwrap();
    });
    cli.pipe("topic produce t --wait 1m", "kept\nlater\n");
    assert!(create(&cli, &at).1.contains("partition t-0 has other records"));
    cli.ok(&format!("backup restore {at} --topic t --rename-to copy"));
    assert_eq!(records(&cli, "copy"), records(&cli, "t"));
}

#[test]
fn the_backups_of_a_wiped_cluster_displace_none() {
    let (settings, (_dir, at)) = ([&SMALL[..], &["cluster.id=abcdefghijklmnopabcdew"]].concat(), location());
    let (old, wiped) = (Node::start(&settings).unwrap(), Node::start(&settings).unwrap());
    let [old_cli, cli] = [&old, &wiped].map(Cli::of);
    old_cli.ok("topic produce t --value real --wait 1m");
    let age = format!("goatq_backup_age_seconds{{location=\"{at}\"}} ");
    assert!(!old.get("/metrics").unwrap().contains(&age));
    let real = [(); 2].map(|()| create(&old_cli, &at).0);
    wait_until("the node reports the age", || Ok(old.get("/metrics")?.contains(&age).then_some(()))).unwrap();

    let empty = [(); 3].map(|()| {
        let id = create(&cli, &at).0;
        cli.ok(&format!("backup prune {at} --keep 2 -y"));
        id
    });
    assert_eq!(ids(&cli, &at), json!([real[0], real[1], empty[1], empty[2]]));
    cli.fails(&format!("backup restore {at}"), 1, "lacks its topic t");
    cli.ok(&format!("backup restore {at} --backup {}", real[1]));
    assert_eq!(records(&cli, "t"), "0:real,");
}

#[test]
fn a_series_that_outgrows_a_page_is_restored_and_pruned() {
    let ((_node, cli), (dir, at)) = (start(), location());
    for value in 0..11 {
        cli.ok(&format!("topic produce t --value {value}"));
        create(&cli, &at);
    }
    cli.ok("topic trim t --before 3 -y");
    create(&cli, &at);
    assert_eq!(cli.json(&format!("backup verify {at} --all"))["segments"], 11);
    cli.ok(&format!("backup prune {at} --keep 1 -y"));
    assert_eq!(segments(dir.path()).len(), 8);
    cli.ok(&format!("backup restore {at} --topic t --rename-to copy"));
    assert_eq!(records(&cli, "copy"), records(&cli, "t"));
}

#[test]
fn a_narrower_or_broken_backup_displaces_none() {
    let ((_node, cli), (_dir, at)) = (start(), location());
    ["t", "other"].into_iter().for_each(|topic| drop(cli.ok(&format!("topic produce {topic} --value v"))));
    let whole = create(&cli, &at).0;
    let narrower = cli.ok(&format!("backup create {at} --exclude-topics other,typo"));
    assert!(narrower.contains("selection leaves out") && narrower.contains("typo matches no topic"), "{narrower}");
    assert!(cli.ok(&format!("backup prune {at} --keep 1 -y")).contains(&format!("--release {whole}")));

    let mut folders = vec![std::path::PathBuf::from(&at)];
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "segment") {
                std::fs::remove_file(path).unwrap();
            }
        }
    }
    cli.fails(&format!("backup prune {at} --keep 1 --release {whole} -y"), 1, "lacks objects");
    assert!(create(&cli, &at).1.contains("copied again"));
    cli.ok(&format!("backup prune {at} --keep 1 --release {whole} -y"));

    std::fs::remove_dir_all(&at).unwrap();
    std::fs::create_dir(&at).unwrap();
    assert!(create(&cli, &at).1.contains("the location lacks this cluster's backup"));
}
