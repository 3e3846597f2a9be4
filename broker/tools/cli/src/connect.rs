//! The flags of every command that connects to a cluster, and its connections.

mod arguments;
mod environment;
pub(crate) mod properties;
mod target;

use std::fmt::Display;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use futures_util::future::{BoxFuture, LocalBoxFuture};
use goatq_net::client::{Client, ClientError};
use goatq_net::dialer;
use goatq_net::transport::Transport;
use goatq_protocol::client::{ClientCodec, ResponseError};
use goatq_protocol::message::{DescribeClusterRequest, MetadataRequest};
use goatq_security::client::ClientSecurity;
use goatq_security::sasl::SaslError;
use goatq_security::{Properties, providers};
use goatq_text::host_port::HostPort;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::progress::{POLL_INTERVAL, Progress};
use super::table::escape;
use super::{exit, parse, profile, prompt};
use goatq_admin::cluster::Broker;
use goatq_admin::plan::Plan;
use goatq_admin::queue_setup::Operator;
use goatq_admin::{self as admin, Admin, AdminError, Connection, Connector, ErrorKind};
use goatq_filter::shown::escape_overrides;
use goatq_runtime::clock::{Clock, SystemClock};
use target::Target;

pub use arguments::with_flags_last;

const DEFAULT_SERVER: &str = "127.0.0.1:9092";
const SERVER_VARIABLE: &str = "GOATQ_BOOTSTRAP_SERVER";
const CONFIG_VARIABLE: &str = "GOATQ_COMMAND_CONFIG";
const PROFILE_VARIABLE: &str = "GOATQ_PROFILE";
pub(crate) const SERVERS: &str = "bootstrap.servers";
const CLIENT_ID: &str = "goatq-cluster";
/// Limits a TCP connect, and also the first response of a bootstrap broker.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
/// How long an operation retries without `--wait`. It covers a failover after `broker.session.timeout.ms`.
const DEFAULT_RETRY: Duration = Duration::from_secs(20);
const READ_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 256 << 20;
const HEADING: &str = "Common options";

#[derive(Debug, Clone, Default, Args)]
pub struct ClientArgs {
    /// Comma-separated brokers [env: GOATQ_BOOTSTRAP_SERVER] [default: 127.0.0.1:9092]
    #[arg(long, short, alias = "bootstrap-servers", value_name = "HOST:PORT", global = true, help_heading = HEADING)]
    bootstrap_server: Option<String>,
    /// Kafka client properties for TLS and SASL [env: GOATQ_COMMAND_CONFIG]
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    command_config: Option<PathBuf>,
    /// A cluster that `goatq profile create` has saved [env: GOATQ_PROFILE]
    #[arg(long, value_name = "NAME", conflicts_with = "command_config", global = true, help_heading = HEADING)]
    profile: Option<String>,
    /// Set one client property, overriding the file.
    #[arg(long, short = 'X', value_name = "KEY=VALUE", global = true, help_heading = HEADING)]
    command_property: Vec<String>,
    /// Keep trying for this long, such as 90s or 5m, while the cluster is not ready.
    ///
    /// In every option, a DURATION without a unit is seconds.
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, global = true, help_heading = HEADING)]
    pub wait: Option<Duration>,
    /// Print JSON.
    #[arg(long, global = true, help_heading = HEADING)]
    pub(crate) json: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, global = true, help_heading = HEADING)]
    pub(crate) yes: bool,
    /// Set when the command connects. The client properties may be in a pipe, which can be read only once.
    #[arg(skip)]
    target: Arc<OnceLock<Target>>,
    /// Whether the cluster may be a Kafka that lacks DescribeCluster.
    #[arg(skip)]
    accepts_old_kafka: bool,
}

pub(crate) fn warn(text: &str) {
    eprintln!("goatq: warning: {}", escape(text));
}

/// Runs a command. Prints its error, and returns the exit code for the kind of error.
pub(crate) fn block_on(command: impl Future<Output = anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    block_on_boxed(Box::pin(command))
}

/// Not generic, so that the runtime's loop compiles once for all commands.
fn block_on_boxed(command: LocalBoxFuture<'_, anyhow::Result<ExitCode>>) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(command);
    // A name lookup that timed out may still be running.
    runtime.shutdown_background();
    Ok(result.unwrap_or_else(|error| exit::report(&error)))
}

// A family of subcommands that all connect.
#[derive(Debug, Args)]
pub struct Remote<C: Subcommand> {
    #[command(subcommand)]
    command: C,
    #[command(flatten)]
    args: ClientArgs,
}

impl<C: Subcommand> Remote<C> {
    /// Runs a command that needs no connection.
    pub fn run_locally(
        &self,
        run: impl FnOnce(&ClientArgs, &C) -> anyhow::Result<ExitCode>,
    ) -> anyhow::Result<ExitCode> {
        Ok(run(&self.args, &self.command).unwrap_or_else(|error| exit::report(&error)))
    }

    pub(crate) fn run(
        &self,
        run: impl AsyncFnOnce(&Admin, &ClientArgs, &C) -> anyhow::Result<ExitCode>,
    ) -> anyhow::Result<ExitCode> {
        self.args.run(async |admin| run(admin, &self.args, &self.command).await)
    }
}

/// What a command did to one of its arguments.
#[derive(Serialize)]
struct Outcome<'a> {
    name: &'a str,
    status: &'static str,
    error: Option<AdminError>,
}

impl ClientArgs {
    /// Returns the arguments for a plaintext listener on this machine, whatever the environment says.
    pub fn local(port: u16) -> Self {
        Self { bootstrap_server: Some(format!("127.0.0.1:{port}")), ..Self::default() }
    }

    /// Returns the arguments for a second cluster, which gets none of this one's credentials.
    pub(crate) fn for_other_cluster(&self, bootstrap_server: Option<String>, command_config: Option<PathBuf>) -> Self {
        Self { bootstrap_server, command_config, wait: self.wait, ..Self::default() }
    }

    /// Returns the same arguments for a command that also works with Kafka from 2.1 on.
    pub(crate) fn accepting_old_kafka(&self) -> Self {
        Self { accepts_old_kafka: true, ..self.clone() }
    }

    /// Connects and runs a command. Prints its error, and returns the exit code for the kind of error.
    pub(crate) fn run(
        &self,
        command: impl AsyncFnOnce(&Admin) -> anyhow::Result<ExitCode>,
    ) -> anyhow::Result<ExitCode> {
        block_on(async { command(&self.connect_to_target().await?).await })
    }

    fn connect_to_target(&self) -> LocalBoxFuture<'_, anyhow::Result<Admin>> {
        Box::pin(async move {
            let complete = self.with_environment()?;
            let properties = complete.resolved_properties()?;
            let target = Target::of(self, &properties)?;
            self.target.get_or_init(|| target).warn_if_surprising();
            complete.connect_with(properties).await
        })
    }

    fn has_servers_property(&self) -> bool {
        let mut pairs = self.command_property.iter().flat_map(|pair| parse::key_value(pair));
        pairs.any(|(key, _)| properties::canonical(&key) == SERVERS)
    }

    /// Returns the profile in use. The default one applies only if nothing else names a cluster, so that its
    /// credentials go nowhere else.
    fn active_profile(&self) -> anyhow::Result<Option<String>> {
        if self.profile.is_some() || self.command_config.is_some() {
            return Ok(self.profile.clone());
        }
        let other = [SERVER_VARIABLE, CONFIG_VARIABLE].into_iter().find(|name| variable(name).is_some());
        let names_server = self.bootstrap_server.is_some() || self.has_servers_property();
        match (variable(PROFILE_VARIABLE), other) {
            (Some(_), Some(other)) => Err(exit::usage(format!("GOATQ_PROFILE and {other} are both set; unset one"))),
            (Some(name), None) => Ok(Some(name)),
            (None, None) if !names_server => profile::default_name(),
            (None, _) => Ok(None),
        }
    }

    fn with_environment(&self) -> anyhow::Result<Self> {
        Ok(match self.active_profile()? {
            Some(name) => Self { command_config: Some(profile::existing_path(&name)?), ..self.clone() },
            None => Self {
                bootstrap_server: self.bootstrap_server.clone().or_else(|| variable(SERVER_VARIABLE)),
                command_config: self.command_config.clone().or_else(|| variable(CONFIG_VARIABLE).map(Into::into)),
                ..self.clone()
            },
        })
    }

    /// Returns how long an operation retries.
    pub(crate) fn retry(&self) -> Duration {
        self.wait.unwrap_or(DEFAULT_RETRY)
    }

    /// Returns the properties of a new profile. Placeholders of config providers stay as they are.
    pub(crate) fn profile_properties(&self) -> anyhow::Result<Properties> {
        let copied = self.profile.as_deref().map(profile::existing_path).transpose()?;
        let command_config =
            copied.or(self.command_config.clone()).or_else(|| variable(CONFIG_VARIABLE).map(Into::into));
        let mut all = Self { command_config, ..self.clone() }.properties()?;
        if let Some(servers) = &self.bootstrap_server
            && let Some(other) = all.insert(SERVERS.to_owned(), servers.clone())
            && other != *servers
            && self.has_servers_property()
        {
            warn(&format!("saving {servers} (from -b), not {other} (from -X {SERVERS})"));
        }
        Ok(all)
    }

    fn properties(&self) -> anyhow::Result<Properties> {
        let mut all = Properties::new();
        if let Some(path) = &self.command_config {
            let context = || format!("cannot read the client properties in {}", path.display());
            all = properties::read_file(path).with_context(context)?;
        }
        let typed = properties::from_flags(&self.command_property)?;
        all.extend(typed.clone());
        properties::warn_of_unused_security(&all, &typed);
        Ok(all)
    }

    fn resolved_properties(&self) -> anyhow::Result<Properties> {
        let mut properties = self.properties()?;
        providers::resolve(&mut properties).context("invalid client properties")?;
        Ok(properties)
    }

    /// Returns a client once a broker has responded.
    pub async fn connect(&self) -> anyhow::Result<Admin> {
        self.connect_with(self.resolved_properties()?).await
    }

    async fn connect_with(&self, properties: Properties) -> anyhow::Result<Admin> {
        let security = ClientSecurity::with_aws(&properties, &goatq_objects::ambient_aws_keys);
        let security = Arc::new(security.context("invalid client properties")?);
        let client_id = properties.get("client.id").map_or(CLIENT_ID, String::as_str);
        let servers = self.bootstrap_server.as_ref().or(properties.get(SERVERS));
        let servers = parse::addresses(servers.map_or(DEFAULT_SERVER, String::as_str)).map_err(exit::Usage)?;
        let connector = TcpConnector { servers, security: security.clone(), accepts_old_kafka: self.accepts_old_kafka };
        let admin = Admin::new(Arc::new(connector), client_id, self.retry());
        let portable = self.accepts_old_kafka.then(|| admin.portable());
        let deadline = Instant::now() + self.wait.unwrap_or_default();
        let mut progress = Progress::new();
        loop {
            if let Err(error) = security.await_token().await {
                let is_unavailable = matches!(error, SaslError::Unavailable(_));
                if Instant::now() >= deadline {
                    let kind = if is_unavailable { ErrorKind::Unreachable } else { ErrorKind::Unauthenticated };
                    return Err(AdminError::new(kind, error.to_string())).context("cannot get a token");
                }
                progress.update(format!("waiting for a token: {error}"));
                sleep(POLL_INTERVAL).await;
                continue;
            }
            let Err(error) = portable.as_ref().unwrap_or(&admin).try_cluster().await else { return Ok(admin) };
            if Instant::now() >= deadline {
                let hint =
                    "Name a running broker with -b HOST:PORT. A listener with TLS or SASL needs --command-config";
                return Err(match error.kind {
                    ErrorKind::Unreachable => AdminError { message: format!("{error}\n{hint}."), ..error },
                    _ => error,
                })
                .context("cannot connect to any broker");
            }
            progress.update(format!("waiting for the cluster: {error}"));
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails if the user may mean another cluster.
    pub(crate) fn refuse_doubtful_target(&self) -> anyhow::Result<()> {
        self.target.get().map_or(Ok(()), Target::check)
    }

    /// Names the cluster, or fails if the user may mean another. A destructive step that asks no question calls this.
    pub(crate) fn check_target(&self) -> anyhow::Result<()> {
        self.refuse_doubtful_target()?;
        if let Some(target) = self.target.get() {
            target.announce();
        }
        Ok(())
    }

    /// Names the cluster before a destructive step, and asks unless `--yes` was given.
    pub(crate) fn confirm(&self, question: impl AsRef<str>) -> anyhow::Result<()> {
        if self.yes {
            return self.check_target();
        }
        self.refuse_doubtful_target()?;
        let cluster = self.target.get().map(|target| format!("Cluster {target}: ")).unwrap_or_default();
        prompt::confirm(&escape(&(cluster + question.as_ref())))
    }

    /// Names the cluster and prints a plan's warnings. It asks nothing, because a script can have a terminal too.
    pub(crate) fn review(&self, plan: &Plan) -> anyhow::Result<()> {
        plan.warnings.iter().for_each(|warning| warn(warning));
        self.check_target()
    }

    /// Prints a plan instead of applying it.
    pub(crate) fn preview(&self, plan: &Plan) -> anyhow::Result<ExitCode> {
        plan.warnings.iter().for_each(|warning| warn(warning));
        let lines = Vec::from_iter(plan.changes.iter().map(|change| escape(change)));
        self.finish(plan, || if lines.is_empty() { "Nothing would change.".to_owned() } else { lines.join("\n") })
    }

    /// Returns whether this command logs in with the password of this user.
    pub(crate) fn logs_in_as(&self, name: &str) -> bool {
        let properties = self.resolved_properties().unwrap_or_default();
        properties.get("sasl.username").is_some_and(|user| user == name)
            || properties.get("sasl.jaas.config").is_some_and(|it| it.contains(&format!("username=\"{name}\"")))
    }

    /// Prints a command's result: `value` with `--json`, and `text` otherwise.
    pub(crate) fn print<T: Display>(&self, value: &impl Serialize, text: impl FnOnce() -> T) -> anyhow::Result<()> {
        let text = if self.json {
            serde_json::to_string_pretty(value)?
        } else if io::stdout().is_terminal() {
            escape_overrides(&text().to_string())
        } else {
            text().to_string()
        };
        if !text.is_empty() {
            println!("{}", text.trim_end());
        }
        Ok(())
    }

    /// Like [`ClientArgs::print`], as the last step of a successful command.
    pub(crate) fn finish<T: Display>(
        &self,
        value: &impl Serialize,
        text: impl FnOnce() -> T,
    ) -> anyhow::Result<ExitCode> {
        self.print(value, text).map(|()| ExitCode::SUCCESS)
    }

    /// Prints a line for people. With `--json` it goes to standard error.
    pub(crate) fn note(&self, text: impl Display) {
        let text = text.to_string();
        let text = if self.json || io::stdout().is_terminal() { escape_overrides(&text) } else { text };
        if self.json { eprintln!("{text}") } else { println!("{text}") }
    }

    /// Applies `action`, which returns a status word and a sentence, to every name.
    /// The first failure sets the exit code.
    pub(crate) async fn for_each(
        &self,
        names: &[String],
        action: impl AsyncFn(&str) -> admin::Result<(&'static str, String)>,
    ) -> anyhow::Result<ExitCode> {
        let mut outcomes = Vec::new();
        let mut failure = None;
        for name in names {
            outcomes.push(match action(name).await {
                Ok((status, sentence)) => {
                    if !self.json {
                        println!("{}", escape(&sentence));
                    }
                    Outcome { name, status, error: None }
                }
                Err(error) => {
                    let named = if names.len() == 1 { error.clone() } else { error.clone().about(name) };
                    failure = failure.or(Some(exit::report(&named.into())));
                    Outcome { name, status: "failed", error: Some(error) }
                }
            });
        }
        self.print(&outcomes, String::new)?;
        Ok(failure.unwrap_or(ExitCode::SUCCESS))
    }
}

impl Operator for ClientArgs {
    fn note(&self, text: &str) {
        ClientArgs::note(self, escape(text));
    }

    fn warn(&self, text: &str) -> anyhow::Result<()> {
        warn(text);
        Ok(())
    }

    fn now_ms(&self) -> i64 {
        SystemClock::new().wall_ms()
    }

    fn confirm(&self, question: &str) -> anyhow::Result<()> {
        ClientArgs::confirm(self, question)
    }
}

/// Returns a variable that keeps commands from using this default profile.
pub(crate) fn overruling_variable(default: &str) -> Option<&'static str> {
    [PROFILE_VARIABLE, SERVER_VARIABLE, CONFIG_VARIABLE]
        .into_iter()
        .find(|name| variable(name).is_some_and(|value| *name != PROFILE_VARIABLE || value != default))
}

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

struct TcpConnector {
    /// The bootstrap brokers.
    servers: Vec<HostPort>,
    security: Arc<ClientSecurity>,
    accepts_old_kafka: bool,
}

impl TcpConnector {
    /// With `probe`, also checks that the broker responds, so that the caller can try the next one.
    async fn open(&self, host: &str, port: u16, probe: bool) -> io::Result<Box<dyn Connection>> {
        match self.client(host, port, probe).await {
            Ok(client) => Ok(Box::new(client)),
            Err(error) => Err(io::Error::new(error.kind(), format!("{}: {error}", HostPort::new(host, port)))),
        }
    }

    async fn client(&self, host: &str, port: u16, probe: bool) -> io::Result<Client> {
        let stream = timeout(CONNECT_TIMEOUT, Transport::System.connect(host, port)).await;
        let stream = dialer::secure(stream.map_err(|_| io::ErrorKind::TimedOut)??, host, &self.security).await?;
        let codec = ClientCodec::new(CLIENT_ID);
        let mut client =
            Client { stream, codec, read_timeout: CONNECT_TIMEOUT, max_response_bytes: MAX_RESPONSE_BYTES };
        if probe && self.accepts_old_kafka {
            let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
            client.call(&request, 7).await.map_err(explain_probe)?;
        } else if probe {
            client.call(&DescribeClusterRequest::default(), 0).await.map_err(explain_probe)?;
        }
        client.read_timeout = READ_TIMEOUT;
        Ok(client)
    }
}

fn explain_probe(error: ClientError) -> io::Error {
    io::Error::other(match error {
        ClientError::Timeout => {
            "the node accepts connections but does not respond: it has no metadata quorum or is still starting. Its \
             /readyz endpoint gives the reason"
        }
        ClientError::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            return io::Error::new(io::ErrorKind::ConnectionAborted, "the broker closed the connection");
        }
        ClientError::Io(error) if error.kind() == io::ErrorKind::ConnectionReset => {
            "the broker reset the connection, as it does beyond max.connections.per.ip"
        }
        ClientError::Response(ResponseError::Length { .. }) => "this is not a Kafka listener",
        error => return io::Error::other(error),
    })
}

impl Connector for TcpConnector {
    fn connect<'a>(&'a self, broker: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(async move {
            if let Some(broker) = broker {
                return self.open(&broker.host, broker.port, false).await;
            }
            let mut failures = Vec::new();
            for HostPort { host, port } in &self.servers {
                match self.open(host, *port, true).await {
                    Err(error) if error.kind() != io::ErrorKind::PermissionDenied => failures.push(error),
                    result => return result,
                }
            }
            let kind = failures.last().map_or(io::ErrorKind::Other, io::Error::kind);
            Err(io::Error::new(kind, Vec::from_iter(failures.iter().map(io::Error::to_string)).join("\n")))
        })
    }
}
