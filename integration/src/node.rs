//! A real `goatq` process with its own port and directory, cleaned up on drop.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, kill_process};

/// Time allowed for a node to open its port or exit.
const PROCESS_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The name of the broker binary; see `Cargo.toml`.
const PROGRAM: &str = "goatq-node";
/// How many ports are tried.
const PORT_ATTEMPTS: usize = 5;

/// A node process that can be stopped and restarted with the same data and port.
pub struct Node {
    folder: tempfile::TempDir,
    data: PathBuf,
    port: u16,
    http_port: u16,
    settings: Vec<String>,
    /// An additional listener, as `NAME://host:port`.
    extra_listener: Option<String>,
    process: Option<Child>,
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

    fn start_with(
        folder: tempfile::TempDir,
        data: PathBuf,
        extra_listener: Option<&str>,
        settings: &[&str],
    ) -> anyhow::Result<Self> {
        let settings = settings.iter().map(|s| s.to_string()).collect();
        let (ports, extra_listener) = (free_ports(2)?, extra_listener.map(str::to_owned));
        let mut node =
            Self { folder, data, port: ports[0], http_port: ports[1], settings, extra_listener, process: None };
        // Another process may take a port before the node binds it.
        for _ in 0..PORT_ATTEMPTS {
            match node.restart() {
                Err(_) if node.log().contains("in use") => {
                    let ports = free_ports(2)?;
                    (node.port, node.http_port) = (ports[0], ports[1]);
                }
                started => return started.map(|()| node),
            }
            std::fs::remove_file(node.log_path())?;
        }
        bail!("failed to bind a free port")
    }

    /// Builds a `goatq` command that is given this node's configuration.
    pub fn command(&self, subcommand: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::new(binary()?);
        let extra_listener = self.extra_listener.iter().map(|listener| format!(",{listener}")).collect::<String>();
        command
            .args(subcommand)
            .arg("--set")
            .arg(format!("listeners=PLAINTEXT://{}{extra_listener}", self.bootstrap()));
        command.arg("--set").arg(format!("log.dirs={}", self.data().display()));
        command.arg("--set").arg(format!("http.listener=127.0.0.1:{}", self.http_port));
        // Do not let the test's GOATQ_ variables configure the node.
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("GOATQ_")) {
            command.env_remove(name);
        }
        for setting in &self.settings {
            command.arg("--set").arg(setting);
        }
        Ok(command)
    }

    /// Starts the process again after [`Node::kill`] or [`Node::terminate`].
    pub fn restart(&mut self) -> anyhow::Result<()> {
        self.spawn(self.command(&["serve"])?)
    }

    /// Like [`Node::restart`], with one more `key=value` setting for this run.
    pub fn restart_with(&mut self, setting: &str) -> anyhow::Result<()> {
        let mut serve = self.command(&["serve"])?;
        serve.args(["--set", setting]);
        self.spawn(serve)
    }

    /// Like [`Node::restart`], with a hard limit on open files.
    pub fn restart_with_open_files(&mut self, limit: usize) -> anyhow::Result<()> {
        let (serve, mut shell) = (self.command(&["serve"])?, Command::new("sh"));
        shell.args(["-c", r#"ulimit -n "$0" && exec "$@""#, &limit.to_string()]);
        shell.arg(serve.get_program()).args(serve.get_args());
        for (removed, _) in serve.get_envs() {
            shell.env_remove(removed);
        }
        self.spawn(shell)
    }

    fn spawn(&mut self, mut command: Command) -> anyhow::Result<()> {
        let log = std::fs::OpenOptions::new().create(true).append(true).open(self.log_path())?;
        command.current_dir(self.folder.path()).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.process = Some(command.spawn().context("failed to spawn goatq")?);
        let started = std::time::Instant::now();
        while !self.is_listening()? {
            let exit_status = self.process.as_mut().context("no process")?.try_wait()?;
            if exit_status.is_some() || started.elapsed() > PROCESS_TIMEOUT {
                bail!("goatq is not listening (exit status {exit_status:?}):\n{}", self.log());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Whether this process owns the listening socket. A connect alone could reach another process that took the port.
    fn is_listening(&self) -> anyhow::Result<bool> {
        let pid = self.pid().context("no process")?;
        let port = format!(":{:04X}", self.port);
        let sockets = std::fs::read_to_string("/proc/net/tcp")?;
        let listener = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
        let listener = listener.filter(|fields| fields.len() > 9 && fields[1].ends_with(&port) && fields[3] == "0A");
        let names: Vec<_> = listener.map(|fields| PathBuf::from(format!("socket:[{}]", fields[9]))).collect();
        // An exited process has no open files.
        let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        Ok(files.filter_map(|file| std::fs::read_link(file.path()).ok()).any(|name| names.contains(&name)))
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let mut process = self.process.take().context("the node is not running")?;
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    /// Sends SIGTERM, waits for the process to exit and returns its status.
    pub fn terminate(&mut self) -> anyhow::Result<std::process::ExitStatus> {
        let mut process = self.process.take().context("the node is not running")?;
        let pid = Pid::from_child(&process);
        kill_process(pid, Signal::TERM)?;
        let signalled = std::time::Instant::now();
        loop {
            if let Some(status) = process.try_wait()? {
                return Ok(status);
            }
            if signalled.elapsed() > PROCESS_TIMEOUT {
                process.kill()?;
                bail!("goatq did not exit on SIGTERM:\n{}", self.log());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends a signal, such as SIGSTOP or SIGCONT.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill_process(Pid::from_child(self.process.as_ref().context("the node is not running")?), signal)?)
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

    /// Sends an HTTP GET for `path` and returns the response, including headers.
    pub fn get(&self, path: &str) -> anyhow::Result<String> {
        let mut stream = TcpStream::connect(self.http())?;
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    /// Process id, while the node runs.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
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

    /// Everything the node has written to its standard output and error.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> PathBuf {
        self.folder.path().join("goatq.log")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
        if std::thread::panicking() {
            eprintln!("the node's log:\n{}", self.log());
        }
    }
}

/// Returns distinct ports that were free a moment ago. All stay bound until the last is found.
///
/// # Errors
/// Fails if too few ports are free.
pub fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    let held = (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<Vec<_>, _>>()?;
    held.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}

/// Returns one free port.
///
/// # Errors
/// Fails if no port is free.
pub fn free_port() -> anyhow::Result<u16> {
    Ok(free_ports(1)?[0])
}

/// Returns the binary named by `GOATQ`, or else this build's broker.
pub fn binary() -> anyhow::Result<&'static Path> {
    static BINARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BINARY.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    built.as_deref().map_err(|error| anyhow::anyhow!("{error}"))
}

fn build() -> anyhow::Result<PathBuf> {
    if let Some(given) = std::env::var_os("GOATQ") {
        return Ok(std::path::absolute(given)?);
    }
    let program = std::env::current_exe()?;
    let folder = program.parent().context("the executable has no parent directory")?;
    if folder.ends_with("deps") {
        // Running as a test: cargo has already built the package's binaries.
        return Ok(folder.parent().context("deps has no parent directory")?.join(PROGRAM));
    }
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(["build", "--quiet", "--workspace", "--bin", PROGRAM]);
    if folder.ends_with("release") {
        command.arg("--release");
    }
    let status = command.current_dir(env!("CARGO_MANIFEST_DIR")).status().context("failed to run cargo")?;
    if !status.success() {
        bail!("failed to build goatq");
    }
    Ok(folder.join(PROGRAM))
}
