//! Captures librdkafka's log, keeping the latest lines for diagnosing a stalled client. If `GOATQ_DIARIES` names a
//! directory, the full log is written there, along with the fault matrix's node logs.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::KafkaError;
use rdkafka::{ClientConfig, ClientContext};

/// Number of lines kept in memory.
const MAX_LINES: usize = 1_000;
/// Tag of librdkafka's main thread, which logs heartbeats and queries every few seconds.
const MAIN_THREAD: &str = "[thrd:main]";
/// Facilities that log every record or request, and are dropped.
const NOISE: [&str; 2] = ["CONSUME", "FETCH"];

/// Returns the directory for full logs, if configured.
pub fn output_dir() -> Option<PathBuf> {
    std::env::var_os("GOATQ_DIARIES").map(PathBuf::from)
}

/// A client's latest log lines. Clones share the buffer.
#[derive(Clone, Debug)]
pub struct ClientLog {
    client: &'static str,
    start: Instant,
    lines: Arc<Mutex<VecDeque<String>>>,
    last: Arc<Mutex<Instant>>,
    file: Option<Arc<File>>,
}

impl ClientLog {
    /// Creates a log and enables the given `debug` contexts, if any, in `config`.
    pub fn of(client: &'static str, config: &mut ClientConfig, debug_contexts: &str) -> Self {
        if !debug_contexts.is_empty() {
            config.set("debug", debug_contexts).set_log_level(RDKafkaLogLevel::Debug);
        }
        let file =
            output_dir().and_then(|folder| OpenOptions::new().create(true).append(true).open(folder.join(client)).ok());
        let start = Instant::now();
        Self { client, start, lines: Arc::default(), last: Arc::new(Mutex::new(start)), file: file.map(Arc::new) }
    }

    /// Appends a line.
    pub fn note(&self, text: &str) {
        if text.contains(MAIN_THREAD) {
            *self.last.lock() = Instant::now();
        }
        let mut lines = self.lines.lock();
        if lines.len() >= MAX_LINES {
            lines.pop_front();
        }
        let line = format!("{:.3} {text}", self.start.elapsed().as_secs_f64());
        if let Some(file) = &self.file {
            // The line is still kept in memory if the write fails.
            let _ = writeln!(&**file, "{line}");
        }
        lines.push_back(line);
    }

    /// Returns the time since librdkafka's main thread last logged.
    pub fn main_thread_idle_time(&self) -> Duration {
        self.last.lock().elapsed()
    }

    /// Prints and clears the buffer.
    pub fn print(&self) {
        self.lines.lock().drain(..).for_each(|line| println!("{}: {line}", self.client));
    }
}

impl ClientContext for ClientLog {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, text: &str) {
        if !NOISE.contains(&facility) {
            self.note(&format!("{facility} {text}"));
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        self.note(&format!("ERROR {error}: {reason}"));
    }
}

impl ConsumerContext for ClientLog {}
