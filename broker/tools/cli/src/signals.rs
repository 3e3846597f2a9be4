//! SIGTERM and SIGINT, and SIGHUP for a command that asks for it.
//!
//! The kernel discards a signal to process 1 that has no handler, and a container's command is process 1. A thread of
//! its own handles the signals, so that they work whatever the command is waiting for.

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// A shell reports a process that a signal has ended with this plus the signal's number.
const SIGNALLED: i32 = 128;
/// How long a command may clean up after an abort.
const ABORT_LIMIT: Duration = Duration::from_secs(5);

static STATE: Mutex<State> = Mutex::new(State {
    is_listening: false,
    graceful: None,
    abort: None,
    on_hangup: None,
    limit: None,
    is_finished: false,
});
static BEFORE_EXIT: OnceLock<fn()> = OnceLock::new();

struct State {
    is_listening: bool,
    /// The first signal cancels this instead of ending the process.
    graceful: Option<CancellationToken>,
    /// A signal that ends the process cancels this first.
    abort: Option<CancellationToken>,
    on_hangup: Option<OnHangup>,
    limit: Option<Duration>,
    is_finished: bool,
}

/// What SIGHUP does, unless the process runs under `nohup`.
#[derive(Clone, Copy)]
enum OnHangup {
    Abort,
    /// It counts as the first signal, but never as the second: both the kernel and the shell report a closed terminal.
    Stop,
    KeepRunning,
}

/// Makes the signals end process 1 as they end any other process.
pub fn handle_as_init() -> io::Result<()> {
    if std::process::id() == 1 { listen() } else { Ok(()) }
}

/// Returns a token that the first signal cancels. Once it is cancelled, a signal ends the process with exit code 1.
pub(crate) fn graceful() -> io::Result<CancellationToken> {
    let token = STATE.lock().graceful.get_or_insert_default().clone();
    listen().map(|()| token)
}

/// Like [`graceful`], for a node. On a terminal, SIGHUP stops it as it stops Kafka. Without one, the sender expects a
/// daemon to reload, and systemd would not restart a node that stopped.
#[expect(clippy::disallowed_methods, reason = "the terminal is on no data disk")]
pub fn graceful_for_node() -> io::Result<CancellationToken> {
    let has_terminal = std::fs::File::open("/dev/tty").is_ok();
    STATE.lock().on_hangup = Some(if has_terminal { OnHangup::Stop } else { OnHangup::KeepRunning });
    graceful()
}

/// Returns the token of [`graceful`], and one that a second signal or SIGHUP cancels shortly before the process ends.
pub(crate) fn graceful_or_abort() -> io::Result<(CancellationToken, CancellationToken)> {
    let abort = STATE.lock().abort.get_or_insert_default().clone();
    STATE.lock().on_hangup = Some(OnHangup::Abort);
    Ok((graceful()?, abort))
}

/// Whether SIGHUP is known to end this process. A handler would undo `nohup`.
#[expect(clippy::disallowed_methods, reason = "/proc is on no data disk")]
fn hangup_is_fatal() -> bool {
    let status = std::fs::File::open("/proc/self/status").and_then(io::read_to_string).unwrap_or_default();
    let ignored = status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    // SIGHUP has the lowest bit.
    ignored.is_some_and(|signals| signals & 1 == 0)
}

/// Sets how long the process may take to end after the first signal. Lifting the limit also affects a past signal.
pub fn set_limit(limit: Option<Duration>) {
    STATE.lock().limit = limit;
}

/// Notes that the command has done all its work. A signal that still ends the process then does so with exit code 0.
pub fn set_finished() {
    STATE.lock().is_finished = true;
}

/// Sets what runs when a signal ends the process. It must return within a bounded time.
pub fn before_exit(last_step: fn()) {
    BEFORE_EXIT.get_or_init(|| last_step);
}

fn listen() -> io::Result<()> {
    if std::mem::replace(&mut STATE.lock().is_listening, true) {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let context = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut aborting_hangup = None;
    let mut stopping_hangup = None;
    let on_hangup = STATE.lock().on_hangup;
    if let Some(on_hangup) = on_hangup
        && hangup_is_fatal()
    {
        let hangup = signal(SignalKind::hangup())?;
        match on_hangup {
            OnHangup::Abort => aborting_hangup = Some(hangup),
            OnHangup::Stop => stopping_hangup = Some(hangup),
            OnHangup::KeepRunning => drop(runtime.spawn(log_hangups(hangup))),
        }
    }
    drop(context);
    let wait = async move {
        let first = tokio::select! {
            _ = terminate.recv() => SignalKind::terminate(),
            _ = interrupt.recv() => SignalKind::interrupt(),
            Some(()) = async { stopping_hangup.as_mut()?.recv().await } => SignalKind::hangup(),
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
        let exit_code = runtime.block_on(abort_after(wait, aborting_hangup));
        if let Some(last_step) = BEFORE_EXIT.get() {
            last_step();
        }
        std::process::exit(if STATE.lock().is_finished { 0 } else { exit_code })
    };
    std::thread::Builder::new().name("signals".into()).spawn::<_, ()>(run).map(drop)
}

async fn log_hangups(mut hangup: Signal) {
    while hangup.recv().await.is_some() {
        tracing::warn!(
            "ignoring SIGHUP; the node reads its configuration file only when it starts, and reloads certificates by \
             itself. Send SIGTERM to stop it"
        );
    }
}

/// Waits for a signal that ends the process, lets the command clean up, and returns the exit code.
async fn abort_after(signalled: impl Future<Output = i32>, hangup: Option<Signal>) -> i32 {
    let exit_code = tokio::select! {
        exit_code = signalled => exit_code,
        Some(()) = async { hangup?.recv().await } => 1,
    };
    let tokens = {
        let state = STATE.lock();
        state.abort.clone().zip(state.graceful.clone())
    };
    if let Some((abort, graceful)) = tokens {
        abort.cancel();
        graceful.cancel();
        tokio::time::sleep(ABORT_LIMIT).await;
    }
    exit_code
}

async fn limit_exceeded() {
    let limit = STATE.lock().limit;
    tokio::time::sleep(limit.unwrap_or_default()).await;
    if STATE.lock().limit.is_none() {
        std::future::pending::<()>().await;
    }
}
