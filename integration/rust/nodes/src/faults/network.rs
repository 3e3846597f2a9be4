//! A campaign's private network, in namespaces that disappear with the process.
//!
//! ```text
//!  clients 10.77.0.1 ── bridge ─┬─ veth ── node 1, 10.77.0.11, in its own namespace
//!                               ├─ veth ── node 2, 10.77.0.12
//!                               └─ ...
//! ```
//!
//! Alternatively, all nodes share one namespace on 127.0.1.x. Packets are dropped with iptables in the receiving node's
//! namespace.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::process::Command;

use crate::crash_image::disk::run;

/// The directory of named network namespaces.
const NETNS_DIR: &str = "/run/netns";

/// How nodes are connected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Each node has its own namespace and a veth link to a bridge.
    Bridge,
    /// They share the loopback device, with an address each.
    Loopback,
}

/// The connections that a rule blocks, as seen from its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// Those that other nodes open to it.
    Inbound,
    /// Those that it opens to other nodes.
    Outbound,
}

/// What a rule does with a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Discards it silently.
    Drop,
    /// Resets its connection.
    Reject,
}

/// A network for nodes.
#[derive(Debug)]
pub struct TestNetwork {
    kind: Kind,
    nodes: Vec<i32>,
}

impl TestNetwork {
    /// Creates the network in this process's network namespace, which must be private.
    ///
    /// # Errors
    /// Fails if `ip` fails.
    pub fn create(kind: Kind, nodes: &[i32]) -> anyhow::Result<Self> {
        shell("ip link set lo up")?;
        let network = Self { kind, nodes: nodes.to_vec() };
        if kind == Kind::Loopback {
            return Ok(network);
        }
        shell("mount -t tmpfs none /run && mkdir -p /run/netns")?;
        shell("ip link add br0 type bridge && ip link set br0 up && ip addr add 10.77.0.1/24 dev br0")?;
        nodes.iter().try_for_each(|node| network.attach(*node))?;
        Ok(network)
    }

    /// Attaches a node unless it is already attached.
    ///
    /// # Errors
    /// Fails if `ip` fails.
    pub fn add(&mut self, node: i32) -> anyhow::Result<()> {
        if !self.nodes.contains(&node) {
            self.nodes.push(node);
            if self.kind == Kind::Bridge {
                self.attach(node)?;
            }
        }
        Ok(())
    }

    fn attach(&self, node: i32) -> anyhow::Result<()> {
        shell(&format!("ip netns add g{node} && ip link add v{node} type veth peer name eth0 netns g{node}"))?;
        shell(&format!("ip link set v{node} master br0 up"))?;
        self.run_at(node, &["ip", "link", "set", "lo", "up"])?;
        self.run_at(node, &["ip", "addr", "add", &format!("{}/24", self.address(node)), "dev", "eth0"])?;
        self.run_at(node, &["ip", "link", "set", "eth0", "up"])
    }

    /// The address of a node.
    pub fn address(&self, node: i32) -> IpAddr {
        let host = u8::try_from(node).unwrap_or(u8::MAX);
        match self.kind {
            Kind::Bridge => Ipv4Addr::new(10, 77, 0, 10 + host),
            Kind::Loopback => Ipv4Addr::new(127, 0, 1, host),
        }
        .into()
    }

    /// Returns the command prefix that enters a node's namespace.
    pub fn command_prefix(&self, node: i32) -> Vec<String> {
        match self.kind {
            Kind::Bridge => vec!["nsenter".to_owned(), format!("--net={NETNS_DIR}/g{node}"), "--".to_owned()],
            Kind::Loopback => Vec::new(),
        }
    }

    fn run_at(&self, node: i32, command: &[&str]) -> anyhow::Result<()> {
        let command_prefix = self.command_prefix(node);
        let mut args = command_prefix.iter().map(String::as_str).chain(command.iter().copied());
        let program = args.next().unwrap_or_default();
        run(Command::new(program).args(args)).map(drop)
    }

    /// Appends an iptables rule in a node's namespace.
    fn rule(&self, node: i32, rule: &str) -> anyhow::Result<()> {
        let args: Vec<_> = ["iptables", "-w", "-A"].into_iter().chain(rule.split(' ')).collect();
        self.run_at(node, &args)
    }

    /// Drops packets from `from` to `to`. The other direction still works.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn drop_from(&self, to: i32, from: i32) -> anyhow::Result<()> {
        self.rule(to, &format!("INPUT -s {} -j DROP", self.address(from)))
    }

    /// Drops all packets between two nodes.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn partition(&self, one: i32, other: i32) -> anyhow::Result<()> {
        self.drop_from(one, other)?;
        self.drop_from(other, one)
    }

    /// Partitions a node from the other nodes. Clients can still reach it.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn partition_from_peers(&self, node: i32) -> anyhow::Result<()> {
        self.others(node).try_for_each(|other| self.partition(node, other))
    }

    /// Isolates a node from all nodes and clients.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn isolate(&self, node: i32) -> anyhow::Result<()> {
        self.rule(node, "INPUT ! -i lo -j DROP")?;
        self.rule(node, "OUTPUT ! -o lo -j DROP")
    }

    /// Drops all packets sent to a node's address. For use when the nodes share a namespace.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn drop_to(&self, node: i32) -> anyhow::Result<()> {
        self.rule(node, &format!("OUTPUT -d {} -j DROP", self.address(node)))
    }

    /// Refuses new connections to a node and resets existing ones.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn reset(&self, node: i32) -> anyhow::Result<()> {
        self.rule(node, "INPUT ! -i lo -p tcp -j REJECT --reject-with tcp-reset")
    }

    /// Blocks new and open connections to `port` between a node and the other nodes. Clients can still reach it.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn block_port(&self, node: i32, port: u16, direction: Direction, action: Action) -> anyhow::Result<()> {
        let peers: Vec<_> = self.others(node).map(|other| self.address(other).to_string()).collect();
        let chain = match direction {
            Direction::Inbound => "INPUT -s",
            Direction::Outbound => "OUTPUT -d",
        };
        let target = match action {
            Action::Drop => "DROP",
            Action::Reject => "REJECT --reject-with tcp-reset",
        };
        self.rule(node, &format!("{chain} {} -p tcp --dport {port} -j {target}", peers.join(",")))
    }

    /// Removes all rules.
    ///
    /// # Errors
    /// Fails if `iptables` fails.
    pub fn heal(&self) -> anyhow::Result<()> {
        let nodes = if self.kind == Kind::Bridge { self.nodes.as_slice() } else { &self.nodes[..1] };
        nodes.iter().try_for_each(|node| self.run_at(*node, &["iptables", "-w", "-F"]))
    }

    /// Sets a node's link up or down.
    ///
    /// # Errors
    /// Fails if `ip` fails.
    pub fn set_link(&self, node: i32, up: bool) -> anyhow::Result<()> {
        let how = if up { "up" } else { "down" };
        shell(&format!("ip link set v{node} {how}"))
    }

    /// The other nodes.
    pub fn others(&self, node: i32) -> impl Iterator<Item = i32> + '_ {
        self.nodes.iter().copied().filter(move |other| *other != node)
    }
}

/// Checks for root, network namespaces and the required tools.
///
/// # Errors
/// Names the missing prerequisite.
pub fn check_prerequisites() -> anyhow::Result<()> {
    anyhow::ensure!(rustix::process::geteuid().is_root(), "not running as root");
    shell("command -v ip iptables nsenter unshare >/dev/null")?;
    anyhow::ensure!(Path::new("/proc/self/ns/net").exists(), "the kernel has no network namespaces");
    shell("unshare --net --mount --pid --fork --mount-proc -- iptables -w -A INPUT -s 10.77.0.1 -j DROP")
}

fn shell(script: &str) -> anyhow::Result<()> {
    run(Command::new("sh").args(["-ec", script])).map(drop)
}
