//! `goatq dev`: a cluster of child processes on loopback, which end with this process.

use std::fs::{self, DirBuilder, OpenOptions, TryLockError};
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, value_parser};
use goatq_cli::connect::ClientArgs;
use goatq_cli::parse;
use goatq_cli::progress::{POLL_INTERVAL, poll};
use goatq_cli::table::{Table, count};
use goatq_config::{schemas, sqs};
use goatq_runtime::clock::{Clock, SystemClock};
use rustix::process::{Signal, getpid, kill_process};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};

use super::{SettingsArgs, serve};

const CLUSTER_ID: &str = "goatq-dev-cluster-000w";
const DEFAULT_PORT: u16 = 9092;
const DEFAULT_HTTP_PORT: u16 = 9644;
const DEFAULT_REGISTRY_PORT: u16 = 8081;
const DEFAULT_SQS_PORT: u16 = 9324;
const CONTROLLER_PORT_OFFSET: u16 = 100;
const START_TIMEOUT: Duration = Duration::from_secs(120);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Long enough to watch the cluster work without the node.
const RESTART_DELAY: Duration = Duration::from_secs(10);
const LOG_TAIL_LINES: usize = 5;
/// The keys that differ between the nodes or that join them into a cluster.
const MANAGED_KEYS: [&str; 6] =
    ["node.id", "process.roles", "listeners", "controller.quorum.voters", "http.listener", "log.dirs"];

#[derive(Debug, Args)]
pub(super) struct Dev {
    /// Number of brokers, up to 9. The first three are also controllers.
    #[arg(long, short, value_name = "N", default_value_t = 1, value_parser = value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Kafka port of node 1; the others follow it, and controller ports are 100 higher. 0 picks free ports.
    #[arg(long, short, default_value_t = DEFAULT_PORT, value_parser = value_parser!(u16).range(..64_000))]
    port: u16,
    /// HTTP port of node 1 [default: 9644, shifted along with --port]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(..65_000))]
    http_port: Option<u16>,
    /// Schema registry port of node 1 [default: 8081 with the default --port; a free one otherwise, or if that is taken]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(..65_000))]
    registry_port: Option<u16>,
    /// SQS port of node 1 [default: 9324 with the default --port; a free one otherwise, or if that is taken]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(..65_000))]
    sqs_port: Option<u16>,
    /// Keep the data and logs here [default: a temporary directory that is deleted on exit]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Set a config key on every node. Repeatable.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse::key_value)]
    set: Vec<(String, String)>,
    /// Print the addresses as one line of JSON once the cluster is ready.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy)]
struct Ports {
    kafka: u16,
    controller: u16,
    http: u16,
    /// `None` if `--set` configures the API.
    registry: Option<u16>,
    sqs: Option<u16>,
}

struct DevNode {
    id: usize,
    ports: Ports,
    /// The data directory. The log and the pid file are beside it.
    dir: PathBuf,
    command: Command,
    process: Child,
    exited_at: Option<Instant>,
}

impl Drop for DevNode {
    fn drop(&mut self) {
        // Both fail only if the process is gone.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs one node. It shuts down when its standard input closes, which happens even if the parent is killed.
pub(super) fn run_node(settings: &SettingsArgs) -> anyhow::Result<ExitCode> {
    std::thread::Builder::new().name("goatq-dev".into()).spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        kill_process(getpid(), Signal::TERM)
    })?;
    serve::run(settings)
}

pub(super) fn run(dev: &Dev) -> anyhow::Result<ExitCode> {
    if let Some((key, _)) = dev.set.iter().find(|(key, _)| MANAGED_KEYS.contains(&key.as_str())) {
        bail!("goatq dev sets {key} itself; use --port, --http-port and --data-dir, or `goatq serve`");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ports = dev.ports()?;
    let root = dev.root()?;
    let lock = OpenOptions::new().read(true).open(&root)?;
    ensure!(!matches!(lock.try_lock(), Err(TryLockError::WouldBlock)), "another goatq dev uses {}", root.display());
    let result = runtime.block_on(dev.run_until_signal(&root, &ports));
    if dev.data_dir.is_none() {
        fs::remove_dir_all(&root).with_context(|| format!("cannot delete {}", root.display()))?;
    }
    result.map(|()| ExitCode::SUCCESS)
}

#[expect(clippy::disallowed_methods, reason = "the pid file is not part of a log directory")]
fn spawn(command: &mut Command, dir: &Path) -> anyhow::Result<Child> {
    let process = command.spawn().context("cannot start a node")?;
    fs::write(dir.with_extension("pid"), format!("{}\n", process.id()))?;
    Ok(process)
}

impl Dev {
    /// Chooses the ports, and checks that they are free so that no other cluster is mistaken for this one.
    fn ports(&self) -> anyhow::Result<Vec<Ports>> {
        let shift = |port: u16, by: u16| if port == 0 { 0 } else { port + by };
        let http = self.http_port.unwrap_or(shift(self.port, DEFAULT_HTTP_PORT - DEFAULT_PORT));
        let mut held = Vec::new();
        let mut claim = |port: u16| -> anyhow::Result<u16> {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
            let listener = listener.with_context(|| format!("port {port} is not free (choose others with --port)"))?;
            let port = listener.local_addr()?.port();
            held.push(listener);
            Ok(port)
        };
        let ports = (0..self.nodes).map(|index| {
            Ok(Ports {
                kafka: claim(shift(self.port, index))?,
                controller: claim(shift(self.port, CONTROLLER_PORT_OFFSET + index))?,
                http: claim(shift(http, index))?,
                registry: None,
                sqs: None,
            })
        });
        let mut ports = ports.collect::<anyhow::Result<Vec<_>>>()?;
        let mut api_port = |(key, flag): (&str, &str), given: Option<u16>, usual: u16, index: u16| match given {
            _ if self.set.iter().any(|(set, _)| set == key) => Ok(None),
            Some(port) => claim(shift(port, index)).map(Some).with_context(|| format!("{flag} is taken")),
            // Another server may run on the usual port.
            None => {
                claim(shift(if self.port == DEFAULT_PORT { usual } else { 0 }, index)).or_else(|_| claim(0)).map(Some)
            }
        };
        for (index, ports) in (0..).zip(&mut ports) {
            let registry = (schemas::LISTENER, "--registry-port");
            let sqs = (sqs::LISTENER, "--sqs-port");
            ports.registry = api_port(registry, self.registry_port, DEFAULT_REGISTRY_PORT, index)?;
            ports.sqs = api_port(sqs, self.sqs_port, DEFAULT_SQS_PORT, index)?;
        }
        Ok(ports)
    }

    fn root(&self) -> anyhow::Result<PathBuf> {
        let temporary = || format!("goatq-dev-{}-{}", std::process::id(), SystemClock::new().wall_ms() % 100_000);
        let root =
            std::path::absolute(self.data_dir.clone().unwrap_or_else(|| std::env::temp_dir().join(temporary())))?;
        ensure!(!root.to_string_lossy().contains(','), "{} contains a comma, which log.dirs cannot", root.display());
        let created = DirBuilder::new().mode(0o700).recursive(self.data_dir.is_some()).create(&root);
        created.with_context(|| format!("cannot create {}", root.display()))?;
        let existing = (1..).take_while(|id| root.join(format!("node-{id}")).exists()).count();
        ensure!(
            existing == 0 || existing == usize::from(self.nodes),
            "{} holds a cluster of {}; pass --nodes {existing} or another --data-dir",
            root.display(),
            count(existing, "node")
        );
        Ok(root)
    }

    fn start(&self, id: usize, root: &Path, all: &[Ports]) -> anyhow::Result<DevNode> {
        let ports = all[id - 1];
        let dir = root.join(format!("node-{id}"));
        let voters = (1..=3).zip(all).map(|(id, ports)| format!("{id}@127.0.0.1:{}", ports.controller));
        let voters: Vec<_> = voters.collect();
        let (roles, controller) = match id <= voters.len() {
            true => ("broker,controller", format!(",CONTROLLER://127.0.0.1:{}", ports.controller)),
            false => ("broker", String::new()),
        };
        let settings = [
            format!("cluster.id={CLUSTER_ID}"),
            format!("node.id={id}"),
            format!("process.roles={roles}"),
            format!("listeners=PLAINTEXT://127.0.0.1:{}{controller}", ports.kafka),
            format!("controller.quorum.voters={}", voters.join(",")),
            format!("http.listener=127.0.0.1:{}", ports.http),
            format!("log.dirs={}", dir.display()),
            format!("min.insync.replicas={}", if self.nodes >= 3 { 2 } else { 1 }),
        ];
        let apis = [(schemas::LISTENER, ports.registry), (sqs::LISTENER, ports.sqs)];
        let apis = apis.into_iter().filter_map(|(key, port)| Some(format!("{key}=127.0.0.1:{}", port?)));
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("dev-node");
        for setting in
            settings.into_iter().chain(apis).chain(self.set.iter().map(|(key, value)| format!("{key}={value}")))
        {
            command.args(["--set", &setting]);
        }
        // The environment may configure another node.
        for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            if ["GOATQ_", "KAFKA_", "CLUSTER_ID"].iter().any(|prefix| name.starts_with(prefix)) && name != "GOATQ_LOG" {
                command.env_remove(name);
            }
        }
        let log = OpenOptions::new().create(true).write(true).truncate(true).open(dir.with_extension("log"))?;
        // In its own process group, the node does not receive the terminal's Ctrl-C.
        command.stdin(Stdio::piped()).stdout(log.try_clone()?).stderr(log).process_group(0);
        Ok(DevNode { id, ports, process: spawn(&mut command, &dir)?, dir, command, exited_at: None })
    }

    async fn run_until_signal(&self, root: &Path, ports: &[Ports]) -> anyhow::Result<()> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let mut nodes = (1..=ports.len()).map(|id| self.start(id, root, ports)).collect::<anyhow::Result<Vec<_>>>()?;
        tokio::select! {
            failed = self.supervise(root, &mut nodes) => return failed,
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
        if self.data_dir.is_some() {
            nodes.iter_mut().for_each(|node| node.process.stdin = None);
            let stopped = poll(Some(STOP_TIMEOUT), async || {
                let running = nodes.iter_mut().any(|node| matches!(node.process.try_wait(), Ok(None)));
                Ok(running.then(|| "stopping the nodes".to_owned()))
            });
            // Nodes that are still running afterwards are killed, which is as safe as a crash.
            tokio::select! {
                _ = stopped => {}
                _ = interrupt.recv() => {}
            }
        }
        Ok(())
    }

    /// Announces the cluster once it is ready, then restarts the nodes that exit. Returns only on failure.
    async fn supervise(&self, root: &Path, nodes: &mut [DevNode]) -> anyhow::Result<()> {
        poll(Some(START_TIMEOUT), async || starting(nodes).await).await?;
        self.announce(root, nodes);
        loop {
            sleep(POLL_INTERVAL).await;
            for node in nodes.iter_mut() {
                match (node.process.try_wait()?, node.exited_at) {
                    (Some(status), None) => {
                        eprintln!("Node {} exited ({status}); it restarts in {RESTART_DELAY:?}.", node.id);
                        node.exited_at = Some(Instant::now());
                    }
                    (_, Some(at)) if at.elapsed() >= RESTART_DELAY => {
                        (node.process, node.exited_at) = (spawn(&mut node.command, &node.dir)?, None);
                        eprintln!("Restarted node {} with pid {}.", node.id, node.process.id());
                    }
                    _ => {}
                }
            }
        }
    }

    fn announce(&self, root: &Path, nodes: &[DevNode]) {
        let mut table = Table::new(&["NODE", "KAFKA", "CONSOLE", "SCHEMAS", "SQS", "PID", "LOG"]);
        let mut rows = Vec::new();
        let mut servers = Vec::new();
        for DevNode { id, ports, dir, process, .. } in nodes {
            let kafka = format!("127.0.0.1:{}", ports.kafka);
            let http = format!("http://127.0.0.1:{}", ports.http);
            let [registry, sqs] = [ports.registry, ports.sqs].map(|port| Some(format!("http://127.0.0.1:{}", port?)));
            table.row(&[
                id,
                &kafka,
                &http,
                &registry.as_deref().unwrap_or("-"),
                &sqs.as_deref().unwrap_or("-"),
                &process.id(),
                &dir.with_extension("log").display(),
            ]);
            rows.push(
                json!({ "id": id, "kafka": kafka, "http": http, "schema_registry": registry, "sqs": sqs, "pid": process.id() }),
            );
            servers.push(kafka);
        }
        let servers = servers.join(",");
        if self.json {
            println!("{}", json!({ "bootstrap_servers": servers, "data_dir": root.to_string_lossy(), "nodes": rows }));
            return;
        }
        println!("A cluster of {} is ready.\n\n{table}\nTry it, in another terminal:", count(nodes.len(), "node"));
        println!("  export GOATQ_BOOTSTRAP_SERVER={servers}");
        println!("  echo hello | goatq topic produce greetings\n  goatq topic consume greetings --exit\n");
        println!(
            "Ctrl-C stops the cluster and {} its data.",
            if self.data_dir.is_some() { "keeps" } else { "deletes" }
        );
    }
}

/// Returns what the start is waiting for. Fails with the end of its log if a node has exited.
async fn starting(nodes: &mut [DevNode]) -> anyhow::Result<Option<String>> {
    for node in nodes.iter_mut() {
        if let Some(status) = node.process.try_wait()? {
            let log = fs::read_to_string(node.dir.with_extension("log")).unwrap_or_default();
            let tail: Vec<_> = log.lines().skip(log.lines().count().saturating_sub(LOG_TAIL_LINES)).collect();
            bail!("node {} did not start ({status}):\n{}", node.id, tail.join("\n"));
        }
    }
    for node in nodes.iter() {
        let cluster = async { anyhow::Ok(ClientArgs::local(node.ports.kafka).connect().await?.try_cluster().await?) };
        if !cluster.await.is_ok_and(|cluster| cluster.live_brokers().len() >= nodes.len()) {
            return Ok(Some(format!("starting {}", count(nodes.len(), "node"))));
        }
    }
    Ok(None)
}
