//! Logging setup. Logs go to standard error, as text on a terminal and as JSON lines otherwise.

mod flood;
mod names;

use std::io::IsTerminal;

use anyhow::Context;
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::telemetry::loggers::targets::with_targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

use flood::Limited;
use names::LoggerNames;

/// Returns the filter used when `GOATQ_LOG` is unset. openraft is restricted because it logs every heartbeat at info and
/// every connection attempt at warn.
fn default_filter() -> String {
    let level = std::env::var("KAFKA_LOG4J_ROOT_LOGLEVEL").unwrap_or_default().trim().to_ascii_lowercase();
    let level = match &*level {
        "fatal" => "error",
        "off" | "error" | "warn" | "debug" | "trace" => &level,
        _ => "info",
    };
    format!("{level},audit=info,openraft=error")
}

/// Initializes logging for the process and returns a handle for changing levels.
pub(super) fn init() -> anyhow::Result<Loggers> {
    let filter_spec = std::env::var("GOATQ_LOG").unwrap_or_else(|_| default_filter());
    let filter = EnvFilter::try_new(with_targets(&filter_spec)).with_context(|| format!("GOATQ_LOG={filter_spec}"))?;
    let (filter, handle) = reload::Layer::new(filter);
    let lines: Box<dyn Layer<Registry> + Send + Sync> = if std::io::stderr().is_terminal() {
        Box::new(
            fmt::layer()
                .with_writer(std::io::stderr)
                .with_target(false)
                .compact()
                .map_event_format(Limited::new)
                .with_filter(filter),
        )
    } else {
        Box::new(
            fmt::layer()
                .json()
                .flatten_event(true)
                .with_writer(std::io::stderr)
                .map_event_format(|json| Limited::new(LoggerNames(json)))
                .with_filter(filter),
        )
    };
    tracing_subscriber::registry().with(lines).try_init().context("logging")?;
    Ok(Loggers::new(Box::new(move |directives| {
        // Levels come from the fixed table of `loggers`: they always parse.
        if let Ok(filter) = EnvFilter::try_new(directives) {
            let _ = handle.reload(filter);
        }
    })))
}
