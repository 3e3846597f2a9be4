//! The system under test: goatq or Kafka.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::test_node::{CONTROLLER_PORT, PORT, Role, TestNode};
use crate::cluster::CLUSTER_ID;
use crate::node;

/// Settings for every node of either system.
const COMMON_SETTINGS: &[&str] = &[
    "auto.create.topics.enable=false",
    "default.replication.factor=3",
    "log.segment.bytes=4194304",
    "min.insync.replicas=2",
    "offsets.topic.num.partitions=4",
    "offsets.topic.replication.factor=3",
];

/// The program that the nodes run.
#[derive(Debug, Clone)]
pub enum System {
    /// goatq.
    Goatq {
        /// `log.durability`. With `default`, neither that nor the minimum ISR is set.
        durability: &'static str,
        /// `controller.quorum.voters`.
        voters: String,
    },
    /// Kafka.
    Kafka {
        /// A script that starts one node (PORT, CTRL_PORT, DATA, NODE_ID, VOTERS, EXTRA, WAIT) and prints its process
        /// id.
        script: PathBuf,
        /// `controller.quorum.voters`.
        voters: String,
    },
}

impl System {
    /// Returns the program and its arguments.
    ///
    /// # Errors
    /// Fails if the binary is unavailable.
    pub fn command(&self, test_node: &TestNode) -> anyhow::Result<Command> {
        match self {
            Self::Goatq { durability, voters } => goatq(test_node, durability, voters),
            Self::Kafka { script, .. } => Ok(Command::new(script)),
        }
    }

    /// Returns the program's environment and writes any config file that it refers to.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn environment(&self, test_node: &TestNode) -> anyhow::Result<Vec<(&'static str, String)>> {
        let Self::Kafka { voters, .. } = self else { return Ok(Vec::new()) };
        let extra = test_node.folder.join("extra.properties");
        let listeners = format!("PLAINTEXT://{0}:{PORT},CONTROLLER://{0}:{CONTROLLER_PORT}", test_node.address);
        let mut lines = vec![
            format!("listeners={listeners}"),
            format!("advertised.listeners=PLAINTEXT://{}:{PORT}", test_node.address),
        ];
        lines.extend(COMMON_SETTINGS.iter().map(|line| (*line).to_owned()).chain(test_node.settings.iter().cloned()));
        std::fs::write(&extra, lines.join("\n"))?;
        Ok(vec![
            ("PORT", PORT.to_string()),
            ("CTRL_PORT", CONTROLLER_PORT.to_string()),
            ("DATA", test_node.folder.display().to_string()),
            ("NODE_ID", test_node.id.to_string()),
            ("VOTERS", voters.clone()),
            ("EXTRA", extra.display().to_string()),
            ("HEAP", "512M".to_owned()),
            ("WAIT", "0".to_owned()),
        ])
    }

    /// Whether the command exits and leaves the node running in the background.
    pub fn daemonizes(&self) -> bool {
        matches!(self, Self::Kafka { .. })
    }

    /// Returns a node's log directory.
    pub fn logs(&self, test_node: &TestNode) -> PathBuf {
        match self {
            Self::Goatq { .. } => test_node.data.clone(),
            Self::Kafka { .. } => Path::new(&test_node.folder).join("log"),
        }
    }
}

fn goatq(test_node: &TestNode, durability: &str, voters: &str) -> anyhow::Result<Command> {
    let client = format!("PLAINTEXT://{}:{PORT}", test_node.address);
    let controller = format!("CONTROLLER://{}:{CONTROLLER_PORT}", test_node.address);
    let (roles, listeners) = match test_node.role {
        Role::Both => ("broker,controller", format!("{client},{controller}")),
        Role::Broker => ("broker", client),
        Role::Controller => ("controller", controller),
    };
    let servers: Vec<_> = voters.split(',').filter_map(|voter| voter.split_once('@')).collect();
    let quorum = if test_node.role == Role::Broker || test_node.joins {
        let servers: Vec<_> = servers.iter().map(|(_, address)| *address).collect();
        format!("controller.quorum.bootstrap.servers={}", servers.join(","))
    } else {
        format!("controller.quorum.voters={voters}")
    };
    let mut settings = vec![
        format!("node.id={}", test_node.id),
        format!("cluster.id={CLUSTER_ID}"),
        format!("process.roles={roles}"),
        format!("listeners={listeners}"),
        format!("log.dirs={}", test_node.data.display()),
        format!("log.durability={durability}"),
        "allow.insecure.listeners=true".to_owned(),
        "http.listener=".to_owned(),
        quorum,
    ];
    settings.extend(
        (test_node.joins && test_node.role != Role::Broker)
            .then(|| "controller.quorum.auto.join.enable=true".to_owned()),
    );
    settings.extend(COMMON_SETTINGS.iter().map(|line| (*line).to_owned()).chain(test_node.settings.iter().cloned()));
    if durability == "default" {
        settings.retain(|line| !line.starts_with("log.durability=") && !line.starts_with("min.insync.replicas="));
    }
    Ok(goatq_launcher::command(node::binary()?, &["serve"], settings))
}
