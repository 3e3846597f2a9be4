//! The one thread that writes a node's standard error. Other threads only add to its queue, so a reader that
//! stops cannot stall them.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, Write};
use std::panic::PanicHookInfo;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use super::queue::{Kind, Line, Queue};

/// Holds about 30,000 lines.
const MAX_QUEUED_BYTES: usize = 8 << 20;
/// How long an exit waits for the whole queue.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// What an exit keeps of a queue that was not written in time.
const LAST_LINES_BYTES: usize = 128 << 10;
/// How long an exit waits for those lines, and a panic for its message.
const LAST_LINES_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause while a non-blocking pipe is full.
const FULL_PIPE_PAUSE: Duration = Duration::from_millis(10);

static OF_PROCESS: OnceLock<LogWriter> = OnceLock::new();

#[derive(Default)]
struct State {
    queue: Queue,
    is_writing: bool,
    /// Whether a wait for the queue has timed out since it was last empty.
    is_behind: bool,
    /// Lines whose write failed.
    failed: u64,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    pushed: Condvar,
    emptied: Condvar,
}

/// A handle to the writer.
#[derive(Clone)]
pub(in crate::cli) struct LogWriter(Arc<Shared>);

impl LogWriter {
    /// Starts the writer of this process, and sends the messages of panics through it.
    pub(in crate::cli) fn of_process() -> io::Result<Self> {
        if let Some(writer) = OF_PROCESS.get() {
            return Ok(writer.clone());
        }
        let started = Self::start(io::stderr())?;
        let writer = OF_PROCESS.get_or_init(|| started);
        std::panic::set_hook(Box::new(|panic| writer.on_panic(panic)));
        goatq_cli::signals::before_exit(|| OF_PROCESS.get().into_iter().for_each(Self::flush));
        Ok(writer.clone())
    }

    fn start(log: impl Write + Send + 'static) -> io::Result<Self> {
        let writer = Self(Arc::default());
        let own = writer.clone();
        std::thread::Builder::new().name("log-writer".to_owned()).spawn(move || own.run(log))?;
        Ok(writer)
    }

    fn run(&self, mut log: impl Write) {
        let mut unreported = 0;
        loop {
            let (Line { kind, mut text, .. }, dropped) = self.next();
            unreported += dropped;
            let reported = if matches!(kind, Kind::Log | Kind::Audit) { unreported } else { 0 };
            if reported > 0 {
                add_count(&mut text, reported);
            }
            if write_whole(&mut log, &text).is_ok() {
                unreported -= reported;
            } else {
                unreported += 1;
                self.0.state.lock().failed += 1;
            }
        }
    }

    fn next(&self) -> (Line, u64) {
        let mut state = self.0.state.lock();
        loop {
            let next = state.queue.pop();
            state.is_writing = next.is_some();
            if let Some(next) = next {
                return next;
            }
            state.is_behind = false;
            self.0.emptied.notify_all();
            self.0.pushed.wait(&mut state);
        }
    }

    fn push(&self, kind: Kind, text: Vec<u8>) {
        self.0.state.lock().queue.push(kind, text, MAX_QUEUED_BYTES);
        self.0.pushed.notify_one();
    }

    /// Queues text that is no log line for standard error.
    pub(in crate::cli) fn print_failure(&self, text: String) {
        self.push(Kind::Failure, text.into_bytes());
    }

    /// Returns how many lines were dropped from the queue, or could not be written.
    pub(super) fn dropped_lines(&self) -> u64 {
        let state = self.0.state.lock();
        state.queue.dropped + state.failed
    }

    /// Waits until every line is written. Returns false if that takes longer than `timeout`.
    fn wait_written(&self, timeout: Duration) -> bool {
        let is_busy = |state: &mut State| state.is_writing || !state.queue.is_empty();
        let mut state = self.0.state.lock();
        self.0.emptied.wait_while_for(&mut state, is_busy, timeout);
        state.is_behind = is_busy(&mut state);
        !state.is_behind
    }

    /// Gives the queued lines a limited time before the process exits. A slow reader gets the last ones.
    pub(in crate::cli) fn flush(&self) {
        if !self.wait_written(EXIT_TIMEOUT) {
            self.0.state.lock().queue.shrink(LAST_LINES_BYTES);
            self.wait_written(LAST_LINES_TIMEOUT);
        }
    }

    /// Prints what Rust's own hook would.
    fn on_panic(&self, panic: &PanicHookInfo<'_>) {
        let mut text = format!("thread '{}' {panic}\n", std::thread::current().name().unwrap_or("<unnamed>"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text += &format!("stack backtrace:\n{backtrace}");
        }
        self.print_failure(text);
        // The panic may abort the process. It may also end only one task, so a blocked pipe delays only the first.
        let is_behind = self.0.state.lock().is_behind;
        if !is_behind {
            self.wait_written(LAST_LINES_TIMEOUT);
        }
    }
}

/// Writes to standard output from a thread of its own, because that may block while the log does not.
pub(in crate::cli) fn print_banner(text: String) {
    let print = move || write_whole(&mut io::stdout(), text.as_bytes());
    if let Err(error) = std::thread::Builder::new().name("banner".to_owned()).spawn(print) {
        tracing::warn!(%error, "failed to start the thread that prints the node's addresses");
    }
}

/// Adds the field `dropped_lines` to a line of JSON or text.
fn add_count(line: &mut Vec<u8>, count: u64) {
    let is_json = line.starts_with(b"{") && line.ends_with(b"}\n");
    let (field, ending) = match is_json {
        true => (format!(r#","dropped_lines":{count}"#), "}\n"),
        false => (format!(" dropped_lines={count}"), "\n"),
    };
    let at = line.len().saturating_sub(ending.len());
    line.splice(at..at, field.into_bytes());
}

/// Like `write_all`, and also waits for a pipe that the parent process has made non-blocking.
fn write_whole(output: &mut dyn Write, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match output.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => std::thread::park_timeout(FULL_PIPE_PAUSE),
            Err(error) => return Err(error),
        }
    }
    output.flush()
}

/// Takes one formatted log line.
pub(in crate::cli) struct LineWriter<'a>(&'a LogWriter, Kind);

impl Write for LineWriter<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.push(self.1, line.to_vec());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogWriter {
    type Writer = LineWriter<'a>;

    fn make_writer(&'a self) -> LineWriter<'a> {
        LineWriter(self, Kind::Log)
    }

    fn make_writer_for(&'a self, statement: &Metadata<'_>) -> LineWriter<'a> {
        LineWriter(self, if statement.target() == "audit" { Kind::Audit } else { Kind::Log })
    }
}

#[cfg(test)]
mod tests;
