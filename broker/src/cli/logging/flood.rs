//! Limits the lines of each log statement, in this program and its libraries, so that no loop can flood the log.
//!
//! The audit log is never limited. Neither are the debug and trace levels, which an operator turns on to see everything.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::clock::{Clock, SystemClock};
use goatq_runtime::telemetry::loggers::targets::logger_of;
use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// A statement may log this many lines at once, and then one per [`LINE_INTERVAL`].
const BURST_LINES: u32 = 200;
const LINE_INTERVAL: Duration = Duration::from_secs(1);
/// The time from a suppressed line to its report.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// The allowance of one statement.
#[derive(Debug, Default)]
struct Allowance {
    /// When the whole burst is available again.
    restored_at: Duration,
    suppressed: u64,
}

impl Allowance {
    fn admits(&mut self, now: Duration) -> bool {
        let restored_at = self.restored_at.max(now) + LINE_INTERVAL;
        let admits = restored_at <= now + LINE_INTERVAL * BURST_LINES;
        if admits {
            self.restored_at = restored_at
        } else {
            self.suppressed += 1
        }
        admits
    }
}

#[derive(Default)]
struct Statements {
    /// Bounded by the number of statements in the program.
    allowances: HashMap<Identifier, (&'static Metadata<'static>, Allowance)>,
    is_report_due: bool,
}

/// Formats the lines within the limit like `F`, and the others as nothing.
pub(super) struct Limited<F> {
    format: F,
    clock: SystemClock,
    statements: Arc<Mutex<Statements>>,
}

impl<F> Limited<F> {
    pub(super) fn new(format: F) -> Self {
        Self { format, clock: SystemClock::new(), statements: Arc::default() }
    }

    fn admits(&self, statement: &'static Metadata<'static>) -> bool {
        if *statement.level() > Level::INFO || ["audit", module_path!()].contains(&statement.target()) {
            return true;
        }
        let mut statements = self.statements.lock();
        let entry = statements.allowances.entry(statement.callsite());
        let admits = entry.or_insert_with(|| (statement, Allowance::default())).1.admits(self.clock.monotonic());
        if !admits && !statements.is_report_due {
            // A line cannot be logged while another is formatted. If no thread starts, the next line tries again.
            let shared = self.statements.clone();
            let thread = std::thread::Builder::new().name("log-report".to_owned());
            statements.is_report_due = thread
                .spawn(move || {
                    std::thread::park_timeout(REPORT_DELAY);
                    report(&shared);
                })
                .is_ok();
        }
        admits
    }
}

/// Logs how many lines each statement has lost since the last report.
fn report(statements: &Mutex<Statements>) {
    let counts: Vec<_> = {
        let mut statements = statements.lock();
        statements.is_report_due = false;
        let all = statements.allowances.values_mut();
        all.map(|(statement, allowance)| (*statement, std::mem::take(&mut allowance.suppressed))).collect()
    };
    for (statement, suppressed) in counts.into_iter().filter(|(_, suppressed)| *suppressed > 0) {
        let logger = logger_of(statement.target());
        let line = statement.line();
        tracing::warn!(logger, line, suppressed, "suppressed lines of a log statement that repeats too often");
    }
}

impl<S, N, F> FormatEvent<S, N> for Limited<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        if self.admits(event.metadata()) { self.format.format_event(context, writer, event) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Seek};

    use super::*;

    #[test]
    fn a_statement_gets_a_burst_and_then_one_line_per_interval() {
        let mut allowance = Allowance::default();
        let mut admitted = |seconds| (0..1000).filter(|_| allowance.admits(Duration::from_secs(seconds))).count();
        assert_eq!([0, 0, 3, 4, 9999].map(&mut admitted), [200, 0, 3, 1, 200]);
        assert_eq!(allowance.suppressed, 5000 - 404);
    }

    #[test]
    fn a_flood_is_cut_and_counted_but_the_audit_log_is_whole() {
        let mut file = Arc::new(tempfile::tempfile().unwrap());
        let limited = Limited::new(tracing_subscriber::fmt::format().json());
        let statements = limited.statements.clone();
        let subscriber = tracing_subscriber::fmt().with_writer(file.clone()).event_format(limited).finish();
        tracing::subscriber::with_default(subscriber, || {
            for _ in 0..1000 {
                tracing::error!(target: "openraft", "flood");
                tracing::info!(target: "audit", "login");
            }
            report(&statements);
        });
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        let logged = text.matches(r#""flood""#).count();
        assert_eq!(text.matches(r#""login""#).count(), 1000);
        assert!((200..1000).contains(&logged), "{logged}");
        assert!(text.contains(&format!(r#""suppressed":{}"#, 1000 - logged)), "{:?}", text.lines().last());
    }
}
