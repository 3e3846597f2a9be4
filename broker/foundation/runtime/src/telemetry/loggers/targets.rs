//! Translates between logger names and log targets.
//!
//! A log statement's target is its module path, which starts with the name of its crate. Operators see and set logger
//! names instead. These start with `goatq_broker`, and stay the same when a module moves to another crate.

/// The logger of each module outside `goatq-broker`.
const LOGGERS: &[(&str, &str)] = &[
    ("goatq_admin", "goatq_broker::admin"),
    ("goatq_api", "goatq_broker::api"),
    ("goatq_auth", "goatq_broker::security"),
    ("goatq_backup", "goatq_broker::admin::backup"),
    ("goatq_cli", "goatq_broker::cli"),
    ("goatq_cluster::auto_create", "goatq_broker::cluster::auto_create"),
    ("goatq_cluster::confirmations", "goatq_broker::cluster::pauses"),
    ("goatq_cluster::dialer", "goatq_broker::cluster::dialer"),
    ("goatq_cluster::lifecycle", "goatq_broker::cluster::lifecycle"),
    ("goatq_cluster::metadata", "goatq_broker::cluster::metadata"),
    ("goatq_cluster::probes", "goatq_broker::cluster::probes"),
    ("goatq_cluster::quorum", "goatq_broker::cluster::quorum"),
    ("goatq_cluster::restarts", "goatq_broker::cluster::restarts"),
    ("goatq_cluster::unclean_election", "goatq_broker::cluster::unclean_election"),
    ("goatq_cluster::replica", "goatq_broker::replica"),
    ("goatq_cluster::tiering", "goatq_broker::replica::tiering"),
    ("goatq_config", "goatq_broker::config"),
    ("goatq_coordinator", "goatq_broker::coordinator"),
    ("goatq_net", "goatq_broker::net"),
    ("goatq_coordinator_host", "goatq_broker::coordinator"),
    ("goatq_metadata", "goatq_controller"),
    ("goatq_mirror", "goatq_broker::mirror"),
    ("goatq_node::node", "goatq_broker::node"),
    ("goatq_node::schemas", "goatq_broker::schemas"),
    ("goatq_queues", "goatq_broker::share"),
    ("goatq_objects", "goatq_broker::objects"),
    ("goatq_partition::fetch", "goatq_broker::fetch"),
    ("goatq_partition::directories", "goatq_broker::partition::directories"),
    ("goatq_partition::leading", "goatq_broker::partition::leading"),
    ("goatq_partition::listener", "goatq_broker::partition::listener"),
    ("goatq_partition::mirrored", "goatq_broker::partition::mirrored"),
    ("goatq_partition::producer_memory", "goatq_partition::producer_memory"),
    ("goatq_partition::queue", "goatq_broker::partition::queue"),
    ("goatq_partition::replica", "goatq_broker::partition::replica"),
    ("goatq_partition::sequence_gaps", "goatq_broker::partition::sequence_gaps"),
    ("goatq_partition::tiered", "goatq_broker::partition::tiered"),
    ("goatq_partition::remote", "goatq_broker::remote"),
    ("goatq_partition::replication", "goatq_broker::replication"),
    ("goatq_rpc", "goatq_broker::rpc"),
    ("goatq_runtime::connection_table", "goatq_broker::runtime::connection_table"),
    ("goatq_runtime::threads", "goatq_broker::runtime::threads"),
    ("goatq_runtime::telemetry", "goatq_broker::telemetry"),
];

/// Replaces the leading modules `from` of a path by `to`.
fn rebase(path: &str, from: &str, to: &str) -> Option<String> {
    let rest = path.strip_prefix(from).filter(|rest| rest.is_empty() || rest.starts_with("::"))?;
    Some(format!("{to}{rest}"))
}

/// Returns the logger name of a target.
pub fn logger_of(target: &str) -> String {
    LOGGERS.iter().find_map(|(module, logger)| rebase(target, module, logger)).unwrap_or_else(|| target.to_owned())
}

/// Extends filter directives such as `info,goatq_broker::net=debug` to the targets of the loggers that they name.
pub fn with_targets(directives: &str) -> String {
    let mut named: Vec<_> =
        directives.split(',').map(|it| it.split_at(it.find(['=', '[']).unwrap_or(it.len()))).collect();
    // Of two directives for one target the later applies, and that must be the one with the longer name.
    named.sort_by_key(|(name, _)| name.len());
    let mut extended = directives.to_owned();
    for (name, rest) in named.into_iter().filter(|(name, _)| !name.is_empty()) {
        for (module, logger) in LOGGERS {
            let target =
                if logger.starts_with(name) { Some((*module).to_owned()) } else { rebase(name, logger, module) };
            extended.extend(target.map(|target| format!(",{target}{rest}")));
        }
    }
    extended
}
