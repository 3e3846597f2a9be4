//! Looks up the host names in the node's configuration: those that it listens on, and those with a connection limit.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_config::LiveConfig;
use goatq_config::live::hosts::PER_IP_OVERRIDES;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_security::names;
use goatq_text::host_port::HostPort;
use tokio::time::{sleep, timeout};

use super::start::StartupContext;

/// A lookup that takes longer is slow. The start then says so, or goes on if it can serve without the name.
const USUAL_LOOKUP: Duration = Duration::from_secs(1);
/// A name with a connection limit counts as failing if its lookup takes longer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the names with a connection limit are looked up. Java caches a name for as long.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// What the host names that the node listens on resolved to at its start. Binding a port then waits for nothing.
#[derive(Default)]
pub(super) struct OwnHosts(BTreeMap<String, io::Result<Vec<SocketAddr>>>);

impl OwnHosts {
    /// Returns at least one address.
    pub(super) fn get(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(address, port)]);
        }
        let outcome = self.0.get(host).ok_or(io::ErrorKind::NotFound)?;
        let mut addresses = outcome.as_ref().map_err(|error| io::Error::other(error.to_string()))?.clone();
        addresses.iter_mut().for_each(|address| address.set_port(port));
        Ok(addresses)
    }

    /// Like [`Self::get`], for `host:port`.
    pub(super) fn of_address(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let address = HostPort::parse(address).ok_or_else(|| io::Error::other("the address is not host:port"))?;
        self.get(&address.host, address.port)
    }
}

/// Waits for the names that the node listens on, and starts to follow those with a connection limit.
pub(super) async fn start(starting: &StartupContext) -> OwnHosts {
    let config = &starting.config;
    let mut own = BTreeMap::new();
    for host in own_names(config) {
        let mut lookup = std::pin::pin!(names::resolve(&host, 0));
        let outcome = match timeout(USUAL_LOOKUP, &mut lookup).await {
            Ok(outcome) => outcome,
            Err(_) => {
                tracing::warn!(host, "waiting for the name server, because the node listens on this host name");
                lookup.await
            }
        };
        own.insert(host.clone(), outcome);
    }
    // The first connections should meet their limits.
    let _ = timeout(USUAL_LOOKUP, look_up_all(config, &config.limited_hosts())).await;
    starting.spawn_until_cancelled(follow_limited_hosts(config.clone(), starting.health.clone()));
    OwnHosts(own)
}

fn own_names(live: &LiveConfig) -> BTreeSet<String> {
    let config = live.current();
    let ports =
        [config.network.http_listener.clone(), live.schema_registry_listener(), live.sqs().map(|it| it.address)];
    let of_ports = ports.iter().flatten().filter_map(|address| HostPort::parse(address)).map(|it| it.host);
    let of_listeners = config.network.listeners.iter().chain(&config.quorum.listeners).map(|it| it.host.clone());
    let hosts = of_ports.chain(of_listeners);
    hosts.filter(|host| !host.is_empty() && host.parse::<IpAddr>().is_err()).collect()
}

/// Keeps the addresses of the names with a connection limit current, and reports those that do not resolve.
async fn follow_limited_hosts(config: Arc<LiveConfig>, health: Arc<Health>) {
    let mut changes = config.changes();
    loop {
        let hosts = config.limited_hosts();
        let other_hosts = async { while changes.changed().await.is_ok() && config.limited_hosts() == hosts {} };
        let refresh = async {
            let mut backoff = ExponentialBackoff::new(USUAL_LOOKUP, REFRESH_INTERVAL);
            loop {
                let problems = look_up_all(&config, &hosts).await;
                let mut pause = backoff.next_delay();
                if problems.is_empty() {
                    backoff.reset();
                    pause = REFRESH_INTERVAL;
                }
                health.set_problems("addresses", problems);
                sleep(pause).await;
            }
        };
        tokio::select! {
            biased;
            () = other_hosts => {}
            () = refresh => {}
        }
    }
}

/// Applies each answer as it arrives. Returns a problem for each name without one.
async fn look_up_all(config: &LiveConfig, hosts: &BTreeSet<String>) -> Vec<Problem> {
    join_all(hosts.iter().map(|host| look_up(config, host))).await.into_iter().flatten().collect()
}

async fn look_up(config: &LiveConfig, host: &str) -> Option<Problem> {
    if let Ok(Ok(addresses)) = timeout(LOOKUP_TIMEOUT, names::resolve(host, 0)).await {
        config.set_host(host, addresses.iter().map(SocketAddr::ip).collect());
        return None;
    }
    let effect = if config.knows_host(host) { "keeps its last addresses" } else { "matches no client" };
    Some(Problem::degraded(format!(
        "the host name {host:.255} in {PER_IP_OVERRIDES} does not resolve, and {effect}. Check the name server, or \
         remove the name if its host is retired"
    )))
}
