//! The start-up checks that depend on the host, for `goatq config check`. They change nothing, so they may run beside
//! the node itself, and they do not test whether its ports are free.

use std::io;
use std::net::{ToSocketAddrs, UdpSocket};
use std::path::Path;

use goatq_auth::tls::TlsError;
use goatq_config::LiveConfig;
use goatq_config::live::hosts::PER_IP_OVERRIDES;
use goatq_config::settings::Problem;
use goatq_config::{schemas, sqs};
use goatq_net::certificates;
use goatq_security::sasl::renewal;
use rustix::fs::{Access, access};

use super::preflight;
use super::storage::configured_or_known_cluster;

/// Returns the reasons why a node with this configuration would not start on this host, or would ignore a name. Blocks.
pub(crate) fn dry_run(live: LiveConfig) -> Vec<Problem> {
    let config = live.current();
    let disk = goatq_storage::io::default_disk();
    let mut problems = Vec::new();
    let mut report = |key: &str, what: String| {
        problems.push(Problem { key: key.to_owned(), origin: live.settings().origin(key).cloned(), what });
    };
    if let Err(error) = preflight::check_for_restart(&*disk, &config) {
        report("log.dirs", error.to_string());
    } else if let Err(error) = check_writable(&config.log.metadata_dir) {
        report("log.dirs", format!("cannot write to {}: {error}", config.log.metadata_dir.display()));
    }
    if let Err(TlsError { listener, cause }) = certificates::load(&live) {
        let own = format!("listener.name.{}.{}", listener.to_lowercase(), cause.key);
        let key = if live.settings().get(&own).is_some() { &own } else { cause.key };
        report(key, format!("{} (listener {listener})", cause.reason));
    }
    if let Err(error) = live.check_sasl() {
        report(&error.key, error.why);
    }
    for Problem { key, what, .. } in live.check_peer_credentials() {
        report(&key, what);
    }
    for failure in renewal::failures().into_iter().filter(|failure| failure.hangs) {
        report("sasl.enabled.mechanisms", failure.text);
    }
    let is_alone = config.quorum.is_sole_voter(config.identity.node_id);
    if !is_alone && matches!(configured_or_known_cluster(&*disk, &config), Ok(None)) {
        report("cluster.id", "must be set in a multi-node cluster, to the same value on every node".to_owned());
    }
    for listener in config.network.listeners.iter().chain(&config.quorum.listeners).filter(|one| !one.is_wildcard()) {
        if let Err(error) = check_local((&*listener.host, 0)) {
            report("listeners", format!("cannot bind {listener}: {error}"));
        }
    }
    let ports = [
        ("http.listener", config.network.http_listener.clone()),
        (schemas::LISTENER, live.schema_registry_listener()),
        (sqs::LISTENER, live.sqs().map(|it| it.address)),
    ];
    for (key, address) in ports {
        if let Some(address) = address
            && let Err(error) = check_local(&address)
        {
            report(key, format!("cannot bind {address}: {error}"));
        }
    }
    // The node would start, but the name is more likely a mistake than retired.
    for host in live.limited_hosts() {
        if let Err(error) = (&*host, 0).to_socket_addrs() {
            report(PER_IP_OVERRIDES, format!("cannot resolve {host}, so it would match no client: {error}"));
        }
    }
    problems
}

/// Checks that the node can write to the directory or create it.
fn check_writable(dir: &Path) -> io::Result<()> {
    let existing = dir.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
    Ok(access(existing, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Checks that the address belongs to this host.
fn check_local(address: impl ToSocketAddrs) -> io::Result<()> {
    let address = address.to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
    UdpSocket::bind((address.ip(), 0)).map(drop)
}
