//! SIGTERM and SIGINT.
//!
//! The kernel discards a signal to process 1 that has no handler, and a container's command is process 1. A thread of
//! its own handles the signals, so that they work whatever the command is waiting for.

use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// A shell reports a process that a signal has ended with this plus the signal's number.
const SIGNALLED: i32 = 128;

static STATE: Mutex<State> = Mutex::new(State { is_listening: false, graceful: None, limit: None, is_finished: false });

struct State {
    is_listening: bool,
    /// The first signal cancels this instead of ending the process.
    graceful: Option<CancellationToken>,
    limit: Option<Duration>,
    is_finished: bool,
}

/// Makes the signals end process 1 as they end any other process.
pub fn handle_as_init() -> io::Result<()> {
    if std::process::id() == 1 { listen() } else { Ok(()) }
}

/// Returns a token that the first signal cancels. Once it is cancelled, a signal ends the process with exit code 1.
pub fn graceful() -> io::Result<CancellationToken> {
    let token = STATE.lock().graceful.get_or_insert_default().clone();
    listen().map(|()| token)
}

/// Sets how long the process may take to end after the first signal. Lifting the limit also affects a past signal.
pub fn set_limit(limit: Option<Duration>) {
    STATE.lock().limit = limit;
}

/// Notes that the command has done all its work. A signal that still ends the process then does so with exit code 0.
pub fn set_finished() {
    STATE.lock().is_finished = true;
}

fn listen() -> io::Result<()> {
    if std::mem::replace(&mut STATE.lock().is_listening, true) {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut terminate, mut interrupt) = {
        let _context = runtime.enter();
        (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?)
    };
    let wait = async move {
        let first = tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
        };
        let Some(graceful) = STATE.lock().graceful.clone() else { return SIGNALLED + first.as_raw_value() };
        if graceful.is_cancelled() {
            return 1;
        }
        graceful.cancel();
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = limit_exceeded() => {
                tracing::warn!("stopping in the middle of start-up; the next start recovers the logs as after a crash");
            }
        }
        1
    };
    #[expect(clippy::disallowed_methods, reason = "the main thread may be waiting for a disk or a terminal")]
    let run = move || {
        let exit_code = runtime.block_on(wait);
        std::process::exit(if STATE.lock().is_finished { 0 } else { exit_code })
    };
    std::thread::Builder::new().name("signals".into()).spawn::<_, ()>(run).map(drop)
}

async fn limit_exceeded() {
    let limit = STATE.lock().limit;
    tokio::time::sleep(limit.unwrap_or_default()).await;
    if STATE.lock().limit.is_none() {
        std::future::pending::<()>().await;
    }
}
