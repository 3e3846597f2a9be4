//! End-to-end tests of `goatq-perf compare` against two in-memory brokers.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "runs programs and reads what they wrote")]

mod stated;
mod stub;

use std::process::{Command, Output};

use serde_json::Value;

use crate::stub::Stub;

fn compare(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_goatq-perf")).arg("compare").args(args).output().unwrap()
}

#[test]
fn every_kind_of_workload_is_measured_and_reported() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (one, other) = (Stub::start().unwrap(), Stub::start().unwrap());
    one.state().is_goatq = true;
    // Both stub brokers run in this process.
    let system =
        |name: &str, stub: &Stub| format!("name={name},bootstrap=127.0.0.1:{},pid={}", stub.port, std::process::id());
    std::fs::write(path("small.yaml"), "topics: 2\npartitionsPerTopic: 3\nmessageSize: 100\nproducerRate: 500\n")
        .unwrap();
    let yaml = path("small.yaml");
    let workloads =
        ["produce-64k", "half-load", "keyed", "fetch-big", "backlog-drain", "connection-storm", &yaml].join(",");
    let output = compare(&[
        "--system",
        &system("goatq", &one),
        "--system",
        &system("kafka", &other),
        "--workload",
        &workloads,
        "--rounds=1",
        "--prime=0",
        "--settle=0",
        "--no-floor",
        "--duration=0.5",
        "--warm-up=0.1",
        "--rate=4000",
        "--producers=2",
        "--backlog=100k",
        "--dir",
        &path(""),
        "--json",
        &path("c.json"),
        "--omb",
        &path("omb"),
        "--html",
        &path("c.html"),
    ]);
    let (text, errors) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
    assert!(output.status.success(), "{errors}");
    let result: Value = serde_json::from_str(&std::fs::read_to_string(path("c.json")).unwrap()).unwrap();
    let measured = result["workloads"].as_array().unwrap();
    assert_eq!(measured.len(), 7);
    for workload in measured {
        let name = workload["workload"]["name"].as_str().unwrap();
        assert_eq!(workload["failures"], Value::Array(Vec::new()), "{name}: {errors}");
        let modes = workload["workload"]["durabilities"].as_array().unwrap().len();
        let runs = workload["runs"].as_array().unwrap();
        assert_eq!(runs.len(), 2 * modes, "{name}");
        for run in runs {
            // A drain ends with its backlog, which can be before the producers' next request is due.
            let work = if name == "backlog-drain" { "/report/figures/backlog MB read" } else { "/report/records" };
            assert!(run.pointer(work).and_then(Value::as_f64).unwrap() > 0.0, "{name}: {run}");
            assert_eq!(run["report"]["missing"], 0, "{name}: {run}");
        }
        assert!(text.contains(&format!("### {name}")), "{text}");
    }
    assert!(text.contains("### Goals"), "{text}");
    assert!(std::fs::read_to_string(path("c.html")).unwrap().contains("Goals"));
    assert_eq!(std::fs::read_dir(path("omb")).unwrap().count(), 2 * 12, "a file for each system and mode");
    let has = |stub: &Stub, name: &str, value: &str| {
        stub.state().configs.iter().any(|configs| configs.get(name).is_some_and(|found| found == value))
    };
    assert!(has(&one, "durability", "fsync") && has(&one, "durability", "page-cache"));
    assert!(has(&other, "flush.messages", "1") && !has(&other, "durability", "fsync"));

    let again = compare(&["--from", &path("c.json"), "--from", &path("c.json"), "--dir", &path("")]);
    let text = String::from_utf8(again.stdout).unwrap();
    assert!(text.contains("median of up to 2 runs"), "{text}");
}

#[test]
fn broker_start_failure_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().display().to_string();
    let output =
        compare(&["--start", "x=echo 'no such luck {port}'; exit 3", "--workload", "latency-1000", "--dir", &dir]);
    assert!(!output.status.success());
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains("x exited") && errors.contains("no such luck 31900"), "{errors}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "nothing is left behind");
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_status() {
    for (args, code) in [(["compare", "--list"], 0), (["table", "no-such-report.json"], 1)] {
        let (reader, pipe) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(env!("CARGO_BIN_EXE_goatq-perf"));
        command.args(args).stdout(pipe.try_clone().unwrap()).stderr(pipe);
        assert_eq!(command.status().unwrap().code(), Some(code), "{args:?}");
    }
}

#[test]
fn a_producer_renews_its_session_and_sends_each_record_once() {
    let stub = Stub::start().unwrap();
    let config = tempfile::NamedTempFile::new().unwrap();
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=a\nsasl.password=b";
    std::fs::write(&config, login).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_goatq-perf"));
    command.args("produce --topic=t --create=1 --rate=100 --records=150 --warm-up=0".split(' '));
    command.arg(format!("--bootstrap=127.0.0.1:{}", stub.port)).arg("--command-config").arg(config.path());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let state = stub.state();
    assert!(state.has_renewed_producer);
    assert_eq!(state.topics["t"][0].last().unwrap().0, 150);
}
