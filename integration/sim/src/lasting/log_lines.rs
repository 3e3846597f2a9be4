//! Counts the lines that the nodes would log with the default filter.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

/// The lines since the last [`take`], by the place in the source that logged them.
static LINES: Mutex<BTreeMap<&'static str, usize>> = Mutex::new(BTreeMap::new());

struct Counter;

impl<S: Subscriber> Layer<S> for Counter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        *LINES.lock().entry(event.metadata().name()).or_default() += 1;
    }
}

/// Returns the layer that a process must install before a run with lasting faults.
pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let filter = Targets::new().with_default(Level::INFO).with_target("openraft", Level::ERROR);
    Counter.with_filter(filter.with_target("turmoil", LevelFilter::OFF))
}

pub(crate) fn take() -> BTreeMap<&'static str, usize> {
    std::mem::take(&mut LINES.lock())
}
