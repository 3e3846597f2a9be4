//! Starts a complete node for this crate's tests, with real threads and clock and the test's own settings and disk.

use std::sync::Arc;

use goatq_config::Settings;
use goatq_config::machine::Machine;
use goatq_config::settings::{Entry, Origin};
use goatq_metadata::format::LATEST_FORMAT_LEVEL;
use goatq_net::Transport;
use goatq_runtime::clock::{Clock, SystemClock};
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::workers::Workers;
use goatq_storage::io::Disk;

use super::{NodeOptions, RunningNode};

/// Starts a node with these settings and HTTP disabled, and waits until it is serving.
pub(crate) async fn started(settings: &[(&str, &str)], disk: Arc<dyn Disk>) -> RunningNode {
    started_with(settings, disk, Arc::new(SystemClock::new()), 7).await
}

/// Like [`started`]. The nodes of a cluster need different seeds.
pub(crate) async fn started_with(
    settings: &[(&str, &str)],
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    seed: u8,
) -> RunningNode {
    let entry = |(name, value): &(&str, &str)| Entry {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
        origin: Origin::CommandLine,
    };
    let options = NodeOptions {
        settings: Settings::new(settings.iter().chain([&("http.listener", "")]).map(entry)).expect("legal"),
        machine: Machine::default(),
        clock,
        disk,
        transport: Transport::System,
        workers: Workers::current(),
        offload: Offload::Threads,
        loggers: Loggers::detached(),
        seed: [seed; 32],
        first_format_level: LATEST_FORMAT_LEVEL,
        store: None,
        planted: None,
    };
    RunningNode::start(options).await.expect("starts")
}
