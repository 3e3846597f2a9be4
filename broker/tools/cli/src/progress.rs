//! Progress of long work on standard error: one line that changes on a terminal, and occasional lines in a log.

use std::io::{self, IsTerminal};
use std::time::Duration;

use anyhow::ensure;
use rustix::termios::tcgetwinsize;
use tokio::time::{Instant, sleep};

use super::table::escape;

pub const POLL_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_secs(5);
const ERASE_LINE: &str = "\r\x1b[K";

pub(crate) struct Progress {
    started: Instant,
    logged: Instant,
    on_screen: bool,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self { started: Instant::now(), logged: Instant::now(), on_screen: false }
    }

    /// Shows `text` until `work` completes.
    pub(crate) async fn during<T>(text: &str, work: impl Future<Output = T>) -> T {
        Self::following(|| text.to_owned(), work).await
    }

    /// Shows the current result of `text` until `work` completes.
    pub(crate) async fn following<T>(text: impl Fn() -> String, work: impl Future<Output = T>) -> T {
        let mut progress = Self::new();
        let mut work = Box::pin(work);
        loop {
            match tokio::time::timeout(POLL_INTERVAL, &mut work).await {
                Ok(result) => return result,
                Err(_) => progress.update(text()),
            }
        }
    }

    pub(crate) fn update(&mut self, text: String) {
        let line = format!("[{}s] {}", self.started.elapsed().as_secs(), escape(&text));
        if io::stderr().is_terminal() {
            // A line that wraps cannot be erased.
            let width = tcgetwinsize(io::stderr()).ok().and_then(|size| size.ws_col.checked_sub(1)).unwrap_or(79);
            eprint!("{ERASE_LINE}{line:.width$}", width = usize::from(width));
            self.on_screen = true;
        } else if self.logged.elapsed() >= LOG_INTERVAL {
            eprintln!("{line}");
            self.logged = Instant::now();
        }
    }

    /// Erases the line. Call this before printing anything else.
    pub(crate) fn clear(&mut self) {
        if std::mem::take(&mut self.on_screen) {
            eprint!("{ERASE_LINE}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

/// Shows what `pending` returns until that is `None`. Fails after `limit`.
pub async fn poll(
    limit: Option<Duration>,
    mut pending: impl AsyncFnMut() -> anyhow::Result<Option<String>>,
) -> anyhow::Result<()> {
    let mut progress = Progress::new();
    while let Some(text) = pending().await? {
        ensure!(limit.is_none_or(|limit| progress.started.elapsed() < limit), "timed out {text}");
        progress.update(text);
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
