//! A real `goatq` process with its own port and directory, cleaned up on drop.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Context;
use goatq_launcher::Process;
pub use goatq_launcher::{binary, free_port, free_ports};
use rustix::process::Signal;

/// Time allowed for a node to open its port or exit.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);

/// Settings that spare a test the wait for its coordinators. The test's own settings override them.
const QUICK_COORDINATORS: [&str; 4] = [
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=3",
];

/// Settings that give a test node the coordinators of a node in production.
pub const DEFAULT_COORDINATORS: [&str; 4] = [
    "group.initial.rebalance.delay.ms=3000",
    "offsets.topic.num.partitions=50",
    "transaction.state.log.num.partitions=50",
    "share.coordinator.state.topic.num.partitions=50",
];

/// Makes goatQ's own connections renew their SASL sessions every 2.5 seconds. A `Peer` does not renew its session.
pub const SHORT_SESSIONS: &str = "connections.max.reauth.ms=5000";

/// Makes a command see the folder `etc` as `/etc`, and so its `hosts` file. Needs user namespaces.
pub fn with_etc(etc: &Path, command: Command) -> Command {
    let script = r#"mount --bind "$0" /etc && exec "$@""#;
    goatq_launcher::wrap(["unshare", "--map-root-user", "--mount", "sh", "-c", script, &etc.to_string_lossy()], command)
}

/// A node process that can be stopped and restarted with the same data and port.
pub struct Node {
    folder: tempfile::TempDir,
    data: PathBuf,
    port: u16,
    http_port: u16,
    settings: Vec<String>,
    /// An additional listener, as `NAME://host:port`.
    extra_listener: Option<String>,
    /// What the node sees as `/etc`.
    etc: Option<PathBuf>,
    process: Option<Process>,
}

impl Node {
    /// Starts a node with `settings` (`key=value`, as for `--set`) and waits until it is listening.
    pub fn start(settings: &[&str]) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("goatq-test-").tempdir()?;
        Self::start_in(folder, settings)
    }

    /// Like [`Node::start`], in a directory whose `data` subdirectory may already exist.
    pub fn start_in(folder: tempfile::TempDir, settings: &[&str]) -> anyhow::Result<Self> {
        let data = folder.path().join("data");
        Self::start_with(folder, data, None, settings)
    }

    /// Like [`Node::start`], with an additional listener (`NAME://host:port`).
    pub fn start_with_listener(listener: Option<&str>, settings: &[&str]) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("goatq-test-").tempdir()?;
        let data = folder.path().join("data");
        Self::start_with(folder, data, listener, settings)
    }

    /// Like [`Node::start`], with a data directory that outlives the node.
    pub fn start_on(data: &Path, settings: &[&str]) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("goatq-test-").tempdir()?;
        Self::start_with(folder, data.to_owned(), None, settings)
    }

    /// Like [`Node::start_with_listener`], and each run sees the folder `etc` as `/etc`. Needs user namespaces.
    pub fn start_with_etc(etc: &Path, listener: Option<&str>, settings: &[&str]) -> anyhow::Result<Self> {
        let folder = tempfile::Builder::new().prefix("goatq-test-").tempdir()?;
        let data = folder.path().join("data");
        let mut node = Self::stopped(folder, data, listener, settings)?;
        node.etc = Some(etc.to_owned());
        node.restart()?;
        Ok(node)
    }

    fn start_with(
        folder: tempfile::TempDir,
        data: PathBuf,
        extra_listener: Option<&str>,
        settings: &[&str],
    ) -> anyhow::Result<Self> {
        let mut node = Self::stopped(folder, data, extra_listener, settings)?;
        node.restart()?;
        Ok(node)
    }

    fn stopped(
        folder: tempfile::TempDir,
        data: PathBuf,
        extra_listener: Option<&str>,
        settings: &[&str],
    ) -> anyhow::Result<Self> {
        let settings = QUICK_COORDINATORS.iter().chain(settings).map(|s| s.to_string()).collect();
        let (ports, extra_listener) = (free_ports(2)?, extra_listener.map(str::to_owned));
        Ok(Self {
            folder,
            data,
            port: ports[0],
            http_port: ports[1],
            settings,
            extra_listener,
            etc: None,
            process: None,
        })
    }

    /// Builds a `goatq` command that is given this node's configuration.
    pub fn command(&self, subcommand: &[&str]) -> anyhow::Result<Command> {
        let extra_listener = self.extra_listener.iter().map(|listener| format!(",{listener}")).collect::<String>();
        let own = [
            format!("listeners=PLAINTEXT://{}{extra_listener}", self.bootstrap()),
            format!("log.dirs={}", self.data().display()),
            format!("http.listener=127.0.0.1:{}", self.http_port),
        ];
        Ok(goatq_launcher::command(binary()?, subcommand, own.iter().chain(&self.settings)))
    }

    /// Starts the process again after [`Node::kill`] or [`Node::terminate`].
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.spawn(self.command(&["serve"])?)
    }

    /// Like [`Node::restart`], with one more `key=value` setting for this run.
    pub fn restart_with(&mut self, setting: &str) -> anyhow::Result<()> {
        self.restart_with_all(&[setting])
    }

    /// Like [`Node::restart_with`], with several settings.
    pub fn restart_with_all(&mut self, settings: &[&str]) -> anyhow::Result<()> {
        let mut serve = self.command(&["serve"])?;
        serve.args(settings.iter().flat_map(|setting| ["--set", setting]));
        self.spawn(serve)
    }

    /// Like [`Node::restart`], with a hard limit on open files.
    pub fn restart_with_open_files(&mut self, limit: usize) -> anyhow::Result<()> {
        let shell = ["sh", "-c", r#"ulimit -n "$0" && exec "$@""#, &limit.to_string()];
        self.spawn(goatq_launcher::wrap(shell, self.command(&["serve"])?))
    }

    fn spawn(&mut self, mut command: Command) -> anyhow::Result<()> {
        if let Some(etc) = &self.etc {
            command = with_etc(etc, command);
        }
        command.current_dir(self.folder.path());
        let (process, port) = (Process::spawn(command, &self.log_path())?, self.port);
        self.process.insert(process).wait_until_ready(PROCESS_TIMEOUT, |process| process.listens_on(port))
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.process.take().context("the node is not running")?.kill()
    }

    /// Sends SIGTERM, waits for the process to exit and returns its status.
    pub fn terminate(&mut self) -> anyhow::Result<std::process::ExitStatus> {
        let mut process = self.process.take().context("the node is not running")?;
        process.signal(Signal::TERM)?;
        process.wait_exited(PROCESS_TIMEOUT)?;
        process.exit_status().context("the node has no exit status")
    }

    /// Sends a signal, such as SIGSTOP or SIGCONT.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        self.process.as_ref().context("the node is not running")?.signal(signal)
    }

    /// `host:port` for clients.
    pub fn bootstrap(&self) -> String {
        self.address().to_string()
    }

    /// Address of the Kafka listener.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    /// Address of the HTTP listener.
    pub fn http(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.http_port).into()
    }

    /// Returns the sum of a metric's series, which must exist.
    pub fn metric(&self, name: &str) -> anyhow::Result<u64> {
        let text = self.get("/metrics")?;
        let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        let values: Vec<u64> =
            series.filter_map(|line| line.rsplit(' ').next()).map(str::parse).collect::<Result<_, _>>()?;
        anyhow::ensure!(!values.is_empty(), "the node has no metric {name}");
        Ok(values.iter().sum())
    }

    /// Sends an HTTP GET for `path` and returns the response, including headers.
    pub fn get(&self, path: &str) -> anyhow::Result<String> {
        self.get_with_headers(path, "")
    }

    /// Like [`Node::get`], with further header lines that each end in CRLF.
    pub fn get_with_headers(&self, path: &str, headers: &str) -> anyhow::Result<String> {
        let mut stream = TcpStream::connect(self.http())?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}Connection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    /// Process id, while the node runs.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(|process| process.pid().as_raw_nonzero().get().unsigned_abs())
    }

    /// The data directory.
    pub fn data(&self) -> PathBuf {
        self.data.clone()
    }

    /// Resident memory in bytes, as the kernel counts it.
    pub fn resident_bytes(&self) -> anyhow::Result<u64> {
        self.status_bytes("VmRSS:")
    }

    /// Resident memory in bytes without mapped files. The kernel pages the binary in at any time, megabytes at once.
    pub fn anonymous_bytes(&self) -> anyhow::Result<u64> {
        self.status_bytes("RssAnon:")
    }

    /// The most memory that has been resident at once.
    pub fn peak_resident_bytes(&self) -> anyhow::Result<u64> {
        self.status_bytes("VmHWM:")
    }

    fn status_bytes(&self, field: &str) -> anyhow::Result<u64> {
        let pid = self.pid().context("the node is not running")?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().next());
        let kib: u64 = value.with_context(|| format!("the process status has no {field}"))?.parse()?;
        Ok(kib * 1024)
    }

    /// Everything the node has written to its standard output and error. Waits for the lines that it has queued.
    pub fn log(&self) -> String {
        self.process.iter().for_each(Process::wait_for_log);
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> PathBuf {
        self.folder.path().join("goatq.log")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The process must end before its folder is removed.
        self.process = None;
        if std::thread::panicking() {
            eprintln!("the node's log:\n{}", self.log());
        }
    }
}
