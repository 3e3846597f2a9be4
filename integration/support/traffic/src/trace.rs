//! The ordered event trace: a hash of all events and the text of the latest.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// Number of lines kept for debugging.
const MAX_LINES: usize = 400;

/// An event trace. Equal hashes mean identical runs.
#[derive(Debug, Default)]
pub struct Trace {
    hash: DefaultHasher,
    lines: VecDeque<String>,
    /// Whether to print each line as it is recorded.
    pub loud: bool,
}

impl Trace {
    /// Records an event.
    pub fn note(&mut self, at: Duration, event: fmt::Arguments<'_>) {
        let line = format!("{:>10.3} {event}", at.as_secs_f64());
        line.hash(&mut self.hash);
        if self.loud {
            println!("{line}");
        }
        if self.lines.len() == MAX_LINES {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    /// The hash of all lines.
    pub fn hash(&self) -> u64 {
        self.hash.finish()
    }

    /// The last lines.
    pub fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().map(String::as_str)
    }
}
