//! A cluster with one user for each path, and a second cluster to copy from.

use std::net::SocketAddr;
use std::process::{Command, Output};

use goatq_integration::cluster::wait_until;
use goatq_integration::node::{Node, binary, free_port};
use goatq_integration::peer::Peer;
use serde_json::Value;
use tempfile::TempDir;

use crate::mirror::succeeds;
use crate::security::logged_in;

pub(super) const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
pub(super) const ONE_SHARE_SHARD: &str = "share.coordinator.state.topic.num.partitions=1";

/// Whether records took a path. The error is the message that the user or the operator gets.
pub(super) type Attempt = Result<(), String>;

pub(super) struct Cluster {
    /// The clients of its plaintext listener are super users.
    node: Node,
    users: Option<SocketAddr>,
    source: Option<Node>,
}

impl Cluster {
    pub(super) fn start<'a>(users: impl Iterator<Item = &'a str>) -> Self {
        let address = SocketAddr::from(([127, 0, 0, 1], free_port().unwrap()));
        let users: String = users.map(|user| format!(" user_{user}=\"secret\"")).collect();
        let settings = [
            AUTHORIZER,
            ONE_SHARE_SHARD,
            "offsets.topic.num.partitions=1",
            "listener.name.plaintext.super.users=User:ANONYMOUS",
            "sasl.enabled.mechanisms=PLAIN",
            &format!("sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required{users};"),
            "deleted.topic.retention.ms=3600000",
            "errors.deadletterqueue.auto.create.topics.enable=true",
            "remote.log.storage.system.enable=true",
        ];
        let node = Node::start_with_listener(Some(&format!("SASL_PLAINTEXT://{address}")), &settings).unwrap();
        let source = Node::start(&settings[1..3]).unwrap();
        succeeds(&source, "cluster wait");
        Self { users: Some(address), source: Some(source), ..Self::of(node) }
    }

    pub(super) fn of(node: Node) -> Self {
        succeeds(&node, "cluster wait");
        Self { node, users: None, source: None }
    }
}

/// One path's view of the cluster.
pub(super) struct Bed<'a> {
    cluster: &'a Cluster,
    pub(super) node: &'a Node,
    pub(super) name: &'a str,
    folder: TempDir,
}

impl<'a> Bed<'a> {
    pub(super) fn new(cluster: &'a Cluster, name: &'a str) -> Self {
        Self { cluster, node: &cluster.node, name, folder: tempfile::tempdir().unwrap() }
    }

    pub(super) fn expand(&self, text: &str) -> String {
        let source = self.cluster.source.as_ref().map(Node::bootstrap).unwrap_or_default();
        text.replace('@', self.name).replace("SOURCE", &source).replace("FOLDER", self.folder.path().to_str().unwrap())
    }

    fn run(&self, line: &str, address: SocketAddr) -> Output {
        let words = self.expand(&format!("{line} --yes -b {address}"));
        Command::new(binary().unwrap()).args(words.split(' ')).output().unwrap()
    }

    pub(super) fn user(&self, line: &str) -> Attempt {
        let login =
            "security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=@ -X sasl.password=secret";
        let output = self.run(&format!("{line} -X {login}"), self.cluster.users.unwrap());
        output.status.success().then_some(()).ok_or_else(|| format!("{line}: {output:?}"))
    }

    pub(super) fn user_connection(&self) -> Peer {
        logged_in(self.cluster.users.unwrap(), self.name)
    }

    /// Returns what a super user's command prints, whatever its exit status.
    pub(super) fn output(&self, line: &str) -> String {
        String::from_utf8(self.run(line, self.node.address()).stdout).unwrap()
    }

    pub(super) fn json(&self, line: &str) -> anyhow::Result<Value> {
        Ok(serde_json::from_str(&self.output(&format!("{line} --json")))?)
    }

    pub(super) fn source(&self, line: &str) -> String {
        succeeds(self.cluster.source.as_ref().unwrap(), &self.expand(line))
    }

    pub(super) fn prepare(&self, line: &str) {
        match line.split_once(": ") {
            Some(("user", line)) => self.user(line).unwrap(),
            Some(("source", line)) => drop(self.source(line)),
            _ => drop(succeeds(self.node, &self.expand(line))),
        }
    }

    pub(super) fn grant(&self, right: &str) {
        self.prepare(&format!("acl create --allow-principal @ --operation {right}"));
    }

    pub(super) fn revoke(&self, right: &str) {
        self.prepare(&format!("acl delete --allow-principal @ --operation {right}"));
    }

    pub(super) fn await_finding(&self, text: &str) {
        wait_until(text, || Ok(self.json("cluster doctor")?.to_string().contains(text).then_some(()))).unwrap();
    }
}
