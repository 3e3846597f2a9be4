//! Turns SIGINT, SIGTERM and SIGHUP into errors, so that `compare` deletes its topics and stops its brokers first.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use futures_util::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// How long a creation or deletion of topics may go on after a signal. Both fit in the 30 seconds that a pod gets.
const GRACE_PERIOD: Duration = Duration::from_secs(12);

/// The handlers. A signal that arrives between two calls takes effect in the next one.
pub(crate) struct Signals {
    streams: Vec<(Signal, &'static str)>,
    received: Option<&'static str>,
}

impl Signals {
    /// Installs the handlers. Call it in a runtime.
    pub(crate) fn install() -> Result<Self> {
        let mut streams =
            vec![(signal(SignalKind::interrupt())?, "interrupted"), (signal(SignalKind::terminate())?, "terminated")];
        // A handler would undo `nohup`.
        if !ignores_hangup(&std::fs::read_to_string("/proc/self/status").context("/proc/self/status")?) {
            streams.push((signal(SignalKind::hangup())?, "hung up"));
        }
        Ok(Self { streams, received: None })
    }

    pub(crate) fn has_received(&self) -> bool {
        self.received.is_some()
    }

    /// Runs `work` until a signal arrives.
    pub(crate) async fn interruptible<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            reason = self.wait() => bail!(reason),
            done = work => done,
        }
    }

    /// Runs `work` until [`GRACE_PERIOD`] after a signal.
    pub(crate) async fn with_grace_period<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let expired = async {
            self.wait().await;
            tokio::time::sleep(GRACE_PERIOD).await;
        };
        tokio::select! {
            () = expired => bail!("no response within {} s of the signal", GRACE_PERIOD.as_secs()),
            done = work => done,
        }
    }

    async fn wait(&mut self) -> &'static str {
        if let Some(reason) = self.received {
            return reason;
        }
        let index = select_all(self.streams.iter_mut().map(|(stream, _)| Box::pin(stream.recv()))).await.1;
        let reason = self.streams[index].1;
        eprintln!("{reason}; cleaning up");
        self.received = Some(reason);
        reason
    }
}

/// Reads the mask of ignored signals in `/proc/PID/status`. SIGHUP has the lowest bit.
fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nohup_is_recognized() {
        assert!(ignores_hangup("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!ignores_hangup("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"));
    }
}
