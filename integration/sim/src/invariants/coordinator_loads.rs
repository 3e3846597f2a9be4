//! A coordinator loads an intact log at its first attempt. A retry stops its groups or transactions for seconds, which
//! clients cannot tell from the faults, so this check reads the nodes' warnings.

use std::fmt::Debug;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

static FAILURE: Mutex<Option<String>> = Mutex::new(None);

struct FailedLoads;

impl<S: Subscriber> Layer<S> for FailedLoads {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| line += &format!(" {field}={value:?}"));
        if line.contains("failed to load coordinator") {
            *FAILURE.lock() = Some(line);
        }
    }
}

/// Returns the layer that a process must install for this check.
pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    FailedLoads.with_filter(Targets::new().with_target("goatq_coordinator", Level::WARN))
}

/// Checks the loads since the last call.
pub(crate) fn check(are_disks_intact: bool) -> Result<(), String> {
    match FAILURE.lock().take() {
        Some(line) if are_disks_intact => Err(format!("a coordinator cannot load an intact log:{line}")),
        _ => Ok(()),
    }
}
