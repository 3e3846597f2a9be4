//! Logging setup. Logs go to standard error, as text on a terminal and as JSON lines otherwise.

mod dropped;
mod flood;
mod names;
mod queue;
mod writer;

use std::io::IsTerminal;

use anyhow::Context;
use goatq_runtime::telemetry::loggers::Loggers;
use goatq_runtime::telemetry::loggers::targets::with_targets;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt, reload};

pub(super) use dropped::report_drops;
use flood::Limited;
use names::LoggerNames;
pub(super) use writer::{LogWriter, print_banner};

/// Returns the filter used when `GOATQ_LOG` has no level. openraft is restricted because it logs every heartbeat at info
/// and every connection attempt at warn.
fn default_filter() -> String {
    let level = std::env::var("KAFKA_LOG4J_ROOT_LOGLEVEL").unwrap_or_default().trim().to_ascii_lowercase();
    let level = match &*level {
        "fatal" => "error",
        "off" | "error" | "warn" | "debug" | "trace" => &level,
        _ => "info",
    };
    format!("{level},audit=info,openraft=error")
}

/// Adds the default to directives that set no level for all loggers. A mistake such as `warning` counts as a logger's
/// name, and would otherwise turn the log off.
fn with_default_level(directives: &str, default: String) -> String {
    let mut directives: Vec<_> = directives.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    if directives.iter().all(|it| it.parse::<LevelFilter>().is_err()) {
        directives.insert(0, &default);
    }
    directives.join(",")
}

/// Initializes logging for the process and returns a handle for changing levels.
pub(super) fn init(writer: &LogWriter) -> anyhow::Result<Loggers> {
    let filter_spec = with_default_level(&std::env::var("GOATQ_LOG").unwrap_or_default(), default_filter());
    let filter = EnvFilter::try_new(with_targets(&filter_spec)).with_context(|| format!("GOATQ_LOG={filter_spec}"))?;
    let (filter, handle) = reload::Layer::new(filter);
    let lines: Box<dyn Layer<Registry> + Send + Sync> = if std::io::stderr().is_terminal() {
        Box::new(
            fmt::layer()
                .with_writer(writer.clone())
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
                .with_writer(writer.clone())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_without_a_level_keeps_the_default() {
        let filters = ["", "warning", "WARN ", "audit=off", "off, audit=info"];
        let completed = filters.map(|filter| with_default_level(filter, "info".to_owned()));
        assert_eq!(completed, ["info", "info,warning", "WARN", "info,audit=off", "off,audit=info"]);
    }
}
