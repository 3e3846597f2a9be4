//! Counts the lines that the nodes would log with the default filter, and keeps their messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

/// The lines since the last [`take`], by the place in the source that logged them.
static LINES: Mutex<BTreeMap<&'static str, usize>> = Mutex::new(BTreeMap::new());
static MESSAGES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

struct Counter;

impl<S: Subscriber> Layer<S> for Counter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        *LINES.lock().entry(event.metadata().name()).or_default() += 1;
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if matches!(field.name(), "message" | "error") {
                MESSAGES.lock().insert(format!("{value:?}"));
            }
        });
    }
}

/// Returns the layer that a process must install before a scripted run or one with lasting faults.
pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let filter = Targets::new().with_default(Level::INFO).with_target("openraft", Level::ERROR);
    Counter.with_filter(filter.with_target("turmoil", LevelFilter::OFF))
}

/// Returns whether any node has logged a message or an error with this text.
pub(crate) fn has_logged(text: &str) -> bool {
    MESSAGES.lock().iter().any(|message| message.contains(text))
}

pub(crate) fn take() -> BTreeMap<&'static str, usize> {
    std::mem::take(&mut LINES.lock())
}
