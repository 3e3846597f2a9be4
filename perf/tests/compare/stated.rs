//! A stated load on running clusters: their settings, and what is left in them afterwards.

use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use goatq_protocol::ErrorCode;
use rustix::process::{Pid, Signal, kill_process};

use crate::stub::{State, Stub};

/// Starts a broker that has a topic that the run did not create.
fn cluster() -> Stub {
    let stub = Stub::start().unwrap();
    stub.state().topics.insert("perf-orders".to_owned(), Vec::new());
    stub
}

fn topics(stub: &Stub) -> Vec<String> {
    stub.state().topics.keys().cloned().collect()
}

fn system(name: &str, stub: &Stub) -> String {
    format!("--system=name={name},bootstrap=127.0.0.1:{}", stub.port)
}

fn command(stub: &Stub, seconds: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_goatq-perf"));
    command.args("compare --rate=100 --partitions=1 --rounds=1 --prime=0 --warm-up=0 --duration".split(' '));
    command.arg(seconds).arg(system("kafka", stub)).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn assert_fails(output: &Output, message: &str) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && errors.contains(message), "{}: {errors}", output.status);
}

fn wait_until(stub: &Stub, condition: impl Fn(&State) -> bool) {
    let start = Instant::now();
    while !condition(&stub.state()) {
        assert!(start.elapsed() < Duration::from_secs(120), "the condition was not reached");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn each_cluster_gets_its_own_login_and_only_the_stated_configs() {
    let folder = tempfile::tempdir().unwrap();
    for user in ["ann", "bob"] {
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.password=p\nsasl.username=";
        std::fs::write(folder.path().join(user), format!("{login}{user}")).unwrap();
    }
    let kafka = cluster();
    let goatq = cluster();
    let mut command = command(&kafka, "0.5");
    command.current_dir(folder.path()).arg(system("goatq", &goatq) + ",config=bob");
    let output = command.args(["--command-config=ann", "--topic-config=a=b", "--html=load.html"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(text.lines().any(|line| line.split_whitespace().eq(["kafka", "goatq"])) && text.contains('■'), "{text}");
    assert!(std::fs::read_to_string(folder.path().join("load.html")).unwrap().contains("<svg"));
    for (stub, login) in [(kafka, "\0ann\0p"), (goatq, "\0bob\0p")] {
        assert_eq!(topics(&stub), ["perf-orders"]);
        let state = stub.state();
        assert_eq!(Vec::from_iter(&state.logins), [login]);
        assert_eq!(format!("{:?}", state.configs), r#"[{"a": "b"}]"#);
    }
}

#[test]
fn the_broker_decides_which_config_sets_the_durability_and_not_its_name() {
    let goatq_named_kafka = cluster();
    goatq_named_kafka.state().is_goatq = true;
    let kafka_named_goatq = cluster();
    let mut command = command(&goatq_named_kafka, "0.2");
    let output = command.arg(system("goatq", &kafka_named_goatq)).arg("--durability=synced").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(format!("{:?}", goatq_named_kafka.state().configs), r#"[{"durability": "fsync"}]"#);
    assert_eq!(format!("{:?}", kafka_named_goatq.state().configs), r#"[{"flush.messages": "1"}]"#);
}

#[test]
fn a_run_with_another_durability_than_its_label_fails() {
    let stub = cluster();
    stub.state().is_goatq = true;
    let run = |argument: &str| command(&stub, "0.2").args(["--durability=page-cache", argument]).output().unwrap();
    assert_fails(&run("--topic-config=durability=fsync"), "the topic's durability is fsync, not page-cache");
    assert_fails(&run(&(system("other", &stub) + ",kind=kafka")), "this broker is goatQ");
    assert_eq!(topics(&stub), ["perf-orders"]);

    stub.state().withholds_configs = true;
    let output = run("--keys=0");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && errors.contains("durability is unconfirmed"), "{errors}");
}

#[test]
fn a_bootstrap_server_that_is_down_is_skipped() {
    let stub = cluster();
    let other = format!("--system=name=other,bootstrap=127.0.0.1:0,PLAINTEXT://127.0.0.1:{}", stub.port);
    let output = command(&stub, "200ms").args([&other, "--topic-config=retention.ms=1h"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(format!("{:?}", stub.state().configs), r#"[{"retention.ms": "3600000"}, {"retention.ms": "3600000"}]"#);
}

#[test]
fn the_bootstrap_broker_need_not_be_the_controller() {
    let broker = cluster().add_broker().unwrap();
    let output = command(&broker, "0.2").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(topics(&broker), ["perf-orders"]);
}

#[test]
fn a_signal_under_load_deletes_the_topic() {
    for (signal, message) in [(Signal::INT, "interrupted"), (Signal::TERM, "terminated")] {
        let stub = cluster();
        let child = command(&stub, "300").spawn().unwrap();
        wait_until(&stub, |state| state.topics.values().flatten().any(|log| log.len() > 1));
        kill_process(Pid::from_child(&child), signal).unwrap();
        assert_fails(&child.wait_with_output().unwrap(), message);
        assert_eq!(topics(&stub), ["perf-orders"]);
    }
}

#[test]
fn a_run_that_times_out_deletes_the_topic() {
    let stub = cluster();
    assert_fails(&command(&stub, "0.2").arg("--patience=0").output().unwrap(), "timed out");
    assert_eq!(stub.state().configs.len(), 1);
    assert_eq!(topics(&stub), ["perf-orders"]);
}

#[test]
fn an_existing_topic_is_neither_written_nor_deleted() {
    let stub = cluster();
    stub.state().create_error = ErrorCode::TopicAlreadyExists.code();
    assert_fails(&command(&stub, "0.2").output().unwrap(), "TOPIC_ALREADY_EXISTS");
    assert_eq!(topics(&stub).len(), 2);
    assert!(stub.state().topics.values().flatten().all(Vec::is_empty));
}

#[test]
fn a_creation_that_timed_out_is_undone() {
    let stub = cluster();
    stub.state().create_error = ErrorCode::RequestTimedOut.code();
    assert_fails(&command(&stub, "0.2").output().unwrap(), "REQUEST_TIMED_OUT");
    assert_eq!(topics(&stub), ["perf-orders"]);
}

#[test]
fn a_topic_that_cannot_be_deleted_is_named() {
    let stub = cluster();
    stub.state().delete_error = ErrorCode::TopicAuthorizationFailed.code();
    let output = command(&stub, "0.2").output().unwrap();
    assert_fails(&output, &format!("delete {} on 127.0.0.1:{} yourself", topics(&stub)[1], stub.port));
}

#[test]
fn a_mistake_is_reported_before_any_load() {
    let stub = cluster();
    for (argument, message) in [
        (system("kafka", &stub), "two clusters are named kafka"),
        (system("goatq", &stub) + ",config=/no/such/file", "goatq: cannot read the client properties"),
        ("--system=name=goatq,bootstrap=127.0.0.1:0".to_owned(), "cannot use goatq at 127.0.0.1:0"),
        ("--html=/no/such/load.html".to_owned(), "/no/such is not a directory"),
        ("--in-flight=0".to_owned(), "--in-flight must be above 0"),
        ("--backlog=1g".to_owned(), "--backlog needs a --workload"),
    ] {
        assert_fails(&command(&stub, "0.2").arg(argument).output().unwrap(), message);
    }
    assert_fails(&crate::compare(&[&system("kafka", &stub)]), "state a load with --rate");
    assert!(stub.state().configs.is_empty());
}
