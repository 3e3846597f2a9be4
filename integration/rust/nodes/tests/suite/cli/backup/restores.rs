//! A restore neither loses nor revives anything unasked.

use std::time::{SystemTime, UNIX_EPOCH};

use super::*;

#[test]
fn a_restore_to_a_time_before_a_deletion_asks_what_to_do() {
    let ((_node, cli), (_dir, at)) = (start(), location());
    for topic in ["t", "holed", "gone"] {
        cli.pipe(&format!("topic produce {topic}"), numbers(0..3));
    }
    let first = cli.json(&format!("backup create {at}"));
    cli.pipe("topic produce t", numbers(3..4));
    cli.pipe("topic produce holed", numbers(3..5));
    let time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
    cli.ok("topic trim t --before 3 -y");
    cli.ok("topic trim holed --before end -y");
    cli.ok("topic delete gone -y");
    let second = cli.json(&format!("backup create {at}"))["id"].as_str().unwrap().to_owned();

    let restore = |topic, name| format!("backup restore {at} --at @{time} --topic {topic} --rename-to {name}");
    cli.fails(&restore("t", "x"), 1, "t-0: offsets 0 to 2 were deleted, perhaps after that time; --include-deleted");
    cli.ok(&(restore("t", "with") + " --include-deleted"));
    assert!(cli.ok(&(restore("t", "without") + " --allow-gaps")).contains("offsets 0 to 2"));
    assert_eq!([records(&cli, "with"), records(&cli, "without")], ["0:0,1:1,2:2,3:3,", "3:3,"]);
    cli.fails(&(restore("holed", "x") + " --include-deleted"), 1, "holed-0: offsets 0 to 4 were deleted");
    cli.fails(&format!("backup restore {at} --at @{time}"), 1, "topic gone was deleted");

    // At the time of a backup, nothing is in doubt.
    let exact = first["time"].as_str().unwrap();
    cli.ok(&format!("backup restore {at} --backup {second} --at {exact} --topic holed --rename-to exact"));
    assert_eq!(records(&cli, "exact"), "0:0,1:1,2:2,");
    let early = cli.ok(&format!("backup restore {at} --at 2020-01-01 --topic t --rename-to early"));
    assert!(early.contains("topic early is empty"), "{early}");
}

#[test]
fn retention_deletes_restored_records_only_if_asked() {
    let old = Node::start(&["log.initial.task.delay.ms=3600000", "remote.log.storage.system.enable=true"]).unwrap();
    let (cli, (_dir, at)) = (Cli::of(&old), location());
    cli.ok("topic create aged -c retention.ms=60000 --wait 1m");
    let producer: BaseProducer = client::config(&old).create().unwrap();
    producer.send(BaseRecord::<(), _>::to("aged").payload("old").timestamp(1000)).unwrap();
    producer.flush(CLIENT_TIMEOUT).unwrap();
    cli.ok("topic create large -c retention.bytes=1");
    cli.ok("topic create tiered -c remote.storage.enable=true");
    ["large", "tiered"].iter().for_each(|topic| _ = cli.pipe(&format!("topic produce {topic}"), numbers(0..3)));
    cli.ok("topic trim tiered --before 2 -y");
    cli.ok(&format!("backup create {at}"));

    let quick = ["log.initial.task.delay.ms=0", "log.retention.check.interval.ms=50"];
    let new = Node::start(&[&quick[..], &["remote.log.storage.system.enable=true"]].concat()).unwrap();
    let cli = Cli::of(&new);
    for flag in [" --dry-run", ""] {
        let output = cli.ok(&format!("backup restore {at} --wait 1m{flag}"));
        assert!(output.contains("raises it from 60000 to") && output.contains("raises it from 1 to"), "{output}");
    }
    cli.ok(&format!("backup restore {at} --topic aged --rename-to expired --apply-retention"));
    wait_until("retention has run", || Ok((bounds(&cli, "expired") == json!([1, 1])).then_some(()))).unwrap();
    assert_eq!(["aged", "large", "tiered"].map(|topic| records(&cli, topic)), ["0:old,", "0:0,1:1,2:2,", "2:2,"]);
}

#[test]
fn revoked_access_returns_only_if_asked_and_each_change_is_shown() {
    let (secured, (_dir, at)) = (Secured::start(), location());
    let root = secured.login("root", "secret");
    root.ok("topic create lost");
    root.ok("topic create salaries");
    root.pipe("user create leaver --password-file -", "old");
    root.ok("acl create --allow-principal leaver --operation Read --topic salaries");
    root.ok(&format!("backup create {at}"));
    root.ok("user delete leaver -y");
    root.ok("acl delete --principal leaver -y");
    let (restore, users) = (format!("backup restore {at}"), root.json("user list"));

    for (deleted, flags) in [(&["lost"][..], " --exclude-topics salaries"), (&["lost", "salaries"], "")] {
        deleted.iter().for_each(|topic| _ = root.ok(&format!("topic delete {topic} -y")));
        assert!(root.ok(&format!("{restore}{flags}")).contains("--include users,acls"));
        assert_eq!((root.json("user list"), root.json("acl list")), (users.clone(), json!([])));
    }
    let asked = format!("{restore} --topic lost --rename-to copy --include users,acls");
    let (planned, logged) = (root.json(&format!("{asked} --dry-run"))["access"].clone(), secured.log().len());
    assert!(planned[0] == "create user leaver" && planned[1].as_str().unwrap().contains("salaries"), "{planned}");
    assert_eq!((root.json(&asked)["access"].clone(), planned.as_array().unwrap().len()), (planned.clone(), 2));
    secured.login("leaver", "old").ok("topic consume salaries --exit");
    let is_logged = |log: &str, action| log.lines().any(|line| line.contains(action) && line.contains("leaver"));
    let audited = wait_until("the changes are in the audit log", || {
        let log = &secured.log()[logged..];
        Ok((is_logged(log, "altered SCRAM credential") && is_logged(log, "created ACL")).then_some(()))
    });
    audited.unwrap();
}
