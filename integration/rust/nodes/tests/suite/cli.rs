//! The commands that connect to a cluster, run as processes against real nodes.

mod audit;
mod backup;
mod balancer;
mod clients;
mod cluster;
mod data_types;
mod dev;
mod diagnosis;
mod groups;
mod kept_letters;
mod leadership;
mod locations;
mod losses;
mod offsets_files;
mod passwords;
mod patterns;
mod pauses;
mod profiles;
mod queues;
mod records;
mod recovery;
mod registry;
mod released;
mod renames;
mod resets;
mod roles;
mod safeguards;
mod schemas;
mod search;
mod security;
mod support;
mod terminal;
mod tiering;
mod topics;
mod transactions;
mod uncommitted;
mod undelete;
mod verify;
mod workers;

use std::io::{Seek, Write};
use std::process::{Command, Output};

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::wait_until;
use goatq_integration::node::{Node, binary};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

/// Settings that make coordinators quick to start.
const SMALL: [&str; 4] = [
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];

/// Settings with which the tests' clients are super users.
const SECURED: [&str; 2] =
    ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"];

/// Runs `goatq` with the flags that select a cluster. Command lines are split at spaces.
struct Cli {
    flags: String,
}

impl Cli {
    fn of(node: &Node) -> Self {
        Self { flags: format!("-b {}", node.bootstrap()) }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(binary().unwrap());
        command.env_clear().args(line.split(' ')).args(self.flags.split_whitespace());
        command
    }

    /// Starts a command whose last arguments, after `--`, may contain spaces.
    fn spawn(&self, line: &str, last: &[&str]) -> Running {
        let (mut command, file) = (self.command(line), tempfile::NamedTempFile::new().unwrap());
        command.env("PATH", std::env::var_os("PATH").unwrap()).args((!last.is_empty()).then_some("--")).args(last);
        let output = || std::fs::File::options().append(true).open(&file).unwrap();
        Running { process: command.stdout(output()).stderr(output()).spawn().unwrap(), file }
    }

    fn output(&self, line: &str, input: &[u8]) -> Output {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(input).and_then(|()| file.rewind()).unwrap();
        self.command(line).stdin(file).output().unwrap()
    }

    #[track_caller]
    fn pipe(&self, line: &str, input: impl AsRef<[u8]>) -> String {
        let output = self.output(line, input.as_ref());
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.pipe(line, "")
    }

    /// Returns standard output and standard error of a command that must succeed.
    #[track_caller]
    fn both(&self, line: &str) -> (String, String) {
        let output = self.output(line, b"");
        assert!(output.status.success(), "{line}: {output:?}");
        (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json"))).unwrap()
    }

    #[track_caller]
    fn fails(&self, line: &str, code: i32, message: &str) {
        let output = self.output(line, b"");
        let explained = String::from_utf8_lossy(&output.stderr).contains(message);
        assert!(output.status.code() == Some(code) && explained, "{line}: {output:?}");
    }

    /// Waits until the output contains `text`, in which one space stands for any padding. Returns the exit code.
    #[track_caller]
    fn shows(&self, line: &str, text: &str) -> Option<i32> {
        let shown = wait_until(text, || {
            let output = self.output(line, b"");
            let words = String::from_utf8_lossy(&output.stdout).split_whitespace().collect::<Vec<_>>().join(" ");
            anyhow::ensure!(words.contains(text), "{line}: {output:?}");
            Ok(Some(output.status.code()))
        });
        shown.unwrap()
    }
}

/// A command in the background. Its standard output and standard error go to one file.
struct Running {
    process: std::process::Child,
    file: tempfile::NamedTempFile,
}

impl Running {
    fn text(&self) -> String {
        std::fs::read_to_string(&self.file).unwrap()
    }

    #[track_caller]
    fn prints(&self, text: &str) {
        wait_until(text, || Ok(self.text().contains(text).then_some(()))).unwrap_or_else(|_| panic!("{}", self.text()));
    }

    fn interrupt(&self) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.process), rustix::process::Signal::INT)
            .unwrap();
    }

    /// Waits for the exit code, and returns the output.
    #[track_caller]
    fn ends_with(mut self, code: i32) -> String {
        let status = wait_until("the command ends", || Ok(self.process.try_wait()?));
        assert_eq!(status.ok().and_then(|status| status.code()), Some(code), "{}", self.text());
        self.text()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = (self.process.kill(), self.process.wait());
    }
}

fn start() -> (Node, Cli) {
    let node = Node::start(&SMALL).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

/// Returns one field of every element of a JSON array.
fn column(rows: &Value, field: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[field].clone()).collect()
}

fn numbers(range: std::ops::Range<i32>) -> String {
    range.map(|number| format!("{number}\n")).collect()
}

/// Opens a transaction with one old record, whose value is the transactional id.
fn open_transaction(node: &Node, topic: &str, id: &str) -> BaseProducer {
    let mut config = client::config(node);
    let producer: BaseProducer =
        config.set("transactional.id", id).set("transaction.timeout.ms", "600000").create().unwrap();
    producer.init_transactions(CLIENT_TIMEOUT).and_then(|()| producer.begin_transaction()).unwrap();
    producer.send(BaseRecord::<str, _>::to(topic).payload(id).timestamp(1000)).unwrap();
    producer.flush(CLIENT_TIMEOUT).unwrap();
    producer
}
