//! What differs between the clusters: topic defaults, and the oldest clients that they serve.

use std::io::{Read, Write};
use std::net::TcpStream;

use goatq_integration::cluster::wait_until;
use goatq_integration::node::Node;

use super::{create, fails, start, succeeds};

const MONTH: &str = "log.retention.hours=720";
const MONTH_MS: &str = "2592000000";
const REMEDY: &str = "cluster config set log.retention.ms=2592000000";

fn has_adopted(node: &Node) -> bool {
    succeeds(node, "cluster config list").contains(MONTH_MS)
}

fn is_pinned(node: &Node) -> bool {
    succeeds(node, "topic describe t").lines().any(|line| line.contains(" topic ") && line.contains(MONTH_MS))
}

#[test]
fn a_new_cluster_adopts_higher_defaults_from_a_mirror_or_a_backup() {
    let source = start(&[MONTH, "log.retention.bytes=7654321"], &["t"]);
    let node = start(&[], &[]);
    assert!(succeeds(&node, &format!("{} --dry-run", create(&source))).contains("log.retention.ms=2592000000"));
    assert!(!has_adopted(&node));
    succeeds(&node, &create(&source));
    succeeds(&node, "mirror promote m");

    let folder = tempfile::tempdir().unwrap();
    let restored = start(&[], &[]);
    succeeds(&source, &format!("backup create {}", folder.path().display()));
    succeeds(&restored, &format!("backup restore {}", folder.path().display()));
    for copy in [&node, &restored] {
        assert!(has_adopted(copy) && !is_pinned(copy));
        assert!(!succeeds(copy, "cluster config list").contains("7654321"), "a lower limit stays on its topics");
        succeeds(copy, &format!("cluster compare --with-cluster {}", source.bootstrap()));
    }
}

#[test]
fn a_default_that_is_chosen_or_in_use_is_pinned_with_a_warning() {
    let source = start(&[MONTH], &["t"]);
    let chosen = start(&["log.retention.hours=24"], &[]);
    let in_use = start(&[], &["own"]);
    let doctor_warns = |node: &Node, expected: bool| {
        let is_done = || Ok((super::goatq(node, "cluster doctor").1.contains(REMEDY) == expected).then_some(()));
        wait_until("the doctor knows of the pin", is_done).unwrap();
    };
    for (node, obstacle) in [(&chosen, "sets its own"), (&in_use, "topic own uses")] {
        fails(node, &format!("{} --dry-run", create(&source)), obstacle);
        assert!(succeeds(node, &create(&source)).contains(REMEDY));
        assert!(!has_adopted(node));
        doctor_warns(node, true);
    }
    succeeds(&in_use, &format!("{} --replace --pin-defaults", create(&source)));
    doctor_warns(&in_use, false);
    assert!(succeeds(&in_use, &format!("{} --replace", create(&source))).contains(REMEDY));
    wait_until("the status names the pin", || {
        Ok(super::goatq(&in_use, "mirror status").1.contains(REMEDY).then_some(()))
    })
    .unwrap();
    assert!(is_pinned(&in_use));
    succeeds(&in_use, REMEDY);
    assert!(!succeeds(&in_use, "mirror promote m").contains(REMEDY));
    assert!(!is_pinned(&in_use));
}

#[test]
fn adopting_an_unlimited_retention_names_the_size_limit_first() {
    let remedy = "cluster config set log.retention.bytes=7654321";
    let source = start(&["log.retention.hours=-1", "log.retention.bytes=7654321"], &["t"]);
    let folder = tempfile::tempdir().unwrap();
    succeeds(&source, &format!("backup create {}", folder.path().display()));
    for command in [create(&source), format!("backup restore {}", folder.path().display())] {
        let node = start(&[], &[]);
        for option in [" --dry-run", ""] {
            let output = succeeds(&node, &format!("{command}{option}"));
            let risk = output.find("RISK: new topics grow").expect(&output);
            assert!(output.contains(remedy) && output.find("log.retention.ms=-1") > Some(risk), "{output}");
        }
        assert!(!succeeds(&node, "cluster config list").contains("7654321"));
    }
    let settled = start(&[], &[]);
    succeeds(&settled, remedy);
    let output = succeeds(&settled, &create(&source));
    assert!(!output.contains("RISK") && !output.contains("store-claim"), "{output}");
}

#[test]
fn restoring_an_unlimited_retention_over_a_chosen_one_names_the_risk_first() {
    let source = start(&["log.retention.bytes=7654321"], &["t"]);
    succeeds(&source, "cluster config set log.retention.ms=-1");
    let folder = tempfile::tempdir().unwrap();
    succeeds(&source, &format!("backup create {}", folder.path().display()));
    let node = start(&["log.retention.hours=168"], &[]);
    let output = succeeds(&node, &format!("backup restore {} --dry-run", folder.path().display()));
    let risk = output.find("RISK: new topics grow").expect(&output);
    assert!(output.find("Topic: t") > Some(risk), "{output}");
}

#[test]
fn a_restore_adopts_defaults_only_with_the_configs() {
    let source = start(&[], &["t"]);
    let folder = tempfile::tempdir().unwrap();
    succeeds(&source, REMEDY);
    succeeds(&source, &format!("backup create {}", folder.path().display()));
    let restore = format!("backup restore {}", folder.path().display());
    for option in ["--skip configs", "--topics t"] {
        let node = start(&[], &[]);
        succeeds(&node, &format!("{restore} {option}"));
        assert!(!has_adopted(&node) && is_pinned(&node), "{option}");
    }
    let chosen = start(&["log.retention.hours=24"], &[]);
    assert!(!succeeds(&chosen, &restore).contains(REMEDY));
    assert!(has_adopted(&chosen));
}

#[test]
fn the_log_and_the_doctor_name_an_overridden_retention() {
    let removal = "cluster config delete log.retention.ms";
    let mut node = start(&[], &[]);
    succeeds(&node, REMEDY);
    node.restart_with("log.retention.hours=8760").unwrap();
    wait_until("the log has the remedy", || Ok(node.log().contains(removal).then_some(()))).unwrap();
    fails(&node, "cluster doctor", removal);
    succeeds(&node, removal);
    assert!(!super::goatq(&node, "cluster doctor").1.contains(removal));
}

#[test]
fn the_log_names_a_client_that_is_too_old() {
    let node = start(&[], &[]);
    let mut stream = TcpStream::connect(node.address()).unwrap();
    // The header of Produce version 2, which the codec cannot write.
    stream.write_all(b"\0\0\0\x11\0\0\0\x02\0\0\0\x01\0\x07billing").unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    let is_named = |line: &str| ["billing", "Produce", "upgrade its library"].iter().all(|part| line.contains(part));
    wait_until("the log names the client", || Ok(node.log().lines().any(is_named).then_some(()))).unwrap();
}
