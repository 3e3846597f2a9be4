//! Puts the logger's name into the `target` field of JSON lines.

use std::fmt;

use goatq_runtime::telemetry::loggers::targets::logger_of;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Wraps the JSON format.
pub(super) struct LoggerNames<F>(pub(super) F);

impl<S, N, F> FormatEvent<S, N> for LoggerNames<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = String::new();
        let target = event.metadata().target();
        self.0.format_event(context, Writer::new(&mut line), event)?;
        // A user's text cannot match, because its quotes are escaped.
        let field = |value: &str| format!(r#""target":"{value}""#);
        writer.write_str(&line.replace(&field(target), &field(&logger_of(target))))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek};
    use std::sync::Arc;

    use goatq_runtime::telemetry::loggers::targets::with_targets;
    use tracing_subscriber::EnvFilter;

    use super::*;

    /// Returns the `target` of the debug lines that pass a filter.
    fn logged(filter: &str) -> Vec<String> {
        let mut file = Arc::new(tempfile::tempfile().unwrap());
        let builder = tracing_subscriber::fmt().json().with_env_filter(EnvFilter::new(with_targets(filter)));
        tracing::subscriber::with_default(
            builder.map_event_format(LoggerNames).with_writer(file.clone()).finish(),
            || {
                tracing::debug!(target: "goatq_net::server", "line");
                tracing::debug!(target: "goatq_coordinator::txn", "line");
                tracing::debug!(target: "goatq_coordinator_host::txn", "line");
                tracing::debug!(target: "goatq_storage::log", "line");
            },
        );
        let mut text = String::new();
        file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        lines.map(|line| line["target"].as_str().unwrap().to_owned()).collect()
    }

    #[test]
    fn filters_and_lines_use_logger_names_whichever_crate_logs() {
        let (net, txn) = ("goatq_broker::net::server", "goatq_broker::coordinator::txn");
        assert_eq!(logged("debug"), [net, txn, txn, "goatq_storage::log"]);
        assert_eq!(logged("info,goatq_broker=debug"), [net, txn, txn]);
        assert_eq!(logged("goatq_broker::coordinator=warn,goatq_broker=debug"), [net]);
        assert_eq!(logged("goatq_broker::coordinator::txn"), [txn, txn]);
        assert_eq!(logged("goatq_broker::net::close=debug"), [""; 0]);
    }
}
