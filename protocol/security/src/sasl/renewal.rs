//! Keeps tokens, key sets, keytabs and tickets current in the background. A login uses what the process holds, and
//! waits only if that is not enough.
//!
//! Each `Source` has one `task`, whose `schedule` says when to call it. Users with the same settings share both,
//! so a process requests one token for all its connections. No thread here keeps the process from exiting.

mod schedule;
mod task;
#[cfg(test)]
mod tests;
mod wait;

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub(super) use schedule::Timing;
use task::Task;
pub use task::failures;
pub use wait::Wait;

use super::SaslError;

/// How often a file is read again.
pub(super) const FILE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a login waits for a file to be read again, before it uses the previous content.
const REREAD_WAIT: Duration = Duration::from_millis(100);

/// What a `Source` supplies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Credential {
    /// A client's bearer token.
    Token,
    /// The keys that sign bearer tokens.
    KeySet,
    /// The keystore and truststore for an OAuth provider.
    ProviderStores,
    /// A Kerberos keytab.
    Keytab,
    /// A Kerberos ticket for one host.
    Ticket,
}

/// A renewal whose last attempt has failed.
#[derive(Debug)]
pub struct Failure {
    /// What is not renewed.
    pub credential: Credential,
    /// Names the credential and the cause.
    pub text: String,
    /// Whether a call has not returned in time.
    pub hangs: bool,
}

/// Something outside the process, and the last usable value from it.
pub(super) trait Source: Any + Send + Sync {
    /// Replaces the value, and returns the time until the next renewal. May block forever, so it holds no lock.
    fn renew(&self) -> Result<Duration, SaslError>;

    /// Whether to retry a failed renewal although no login asks for it.
    fn is_retried(&self) -> bool {
        true
    }
}

/// Describes a [`Source`].
pub(super) struct Description {
    pub(super) credential: Credential,
    /// For messages, such as "the keytab /etc/kafka.keytab".
    pub(super) name: String,
    /// The settings in which sources with the same name may differ. May hold secrets.
    pub(super) settings: String,
    pub(super) timing: Timing,
}

/// A user of a [`Source`]. Renewals begin with the first request, and end with the last user.
pub(super) struct Renewed<S> {
    pub(super) source: Arc<S>,
    task: Arc<Task>,
}

#[expect(clippy::disallowed_methods, reason = "renewals wait for the world outside, which no simulation includes")]
fn now() -> Instant {
    Instant::now()
}

impl<S: Source> Renewed<S> {
    /// Uses the running source of this description, or else `source`.
    pub(super) fn new(description: Description, source: S) -> Result<Self, SaslError> {
        let (task, source) = Task::attach(description, source)?;
        Ok(Self { source, task })
    }

    /// Asks for a renewal after `delay`, subject to the backoff.
    pub(super) fn request_in(&self, delay: Duration) {
        self.task.update(|schedule| schedule.request(now(), delay));
    }

    /// Asks for a renewal, subject to the backoff.
    pub(super) fn request(&self) -> Wait {
        Wait::new(&self.task, |schedule, now| schedule.request(now, Duration::ZERO))
    }

    /// Asks for a renewal that follows the last one after `pause`, whatever the backoff.
    pub(super) fn hurry(&self, pause: Duration) -> Wait {
        Wait::new(&self.task, |schedule, _| schedule.hurry(pause))
    }

    /// Renews now. Blocks up to the timeout.
    pub(super) fn renew(&self) -> Result<(), SaslError> {
        self.hurry(Duration::ZERO).finish()
    }

    /// Reads a file at the start, to report one that is wrong. A read that hangs goes on in the background.
    pub(super) fn load(&self) -> Result<(), SaslError> {
        // Another user has read it, or has found that it hangs.
        if self.task.has_succeeded_or_hangs() {
            return Ok(());
        }
        match self.renew() {
            Err(error @ SaslError::Config(_)) => Err(error),
            _ => Ok(()),
        }
    }

    /// Reads a file again for a login, so that a change applies at once. Blocks up to [`REREAD_WAIT`].
    pub(super) fn reread(&self) {
        let _ = self.hurry(Duration::ZERO).limit_attempt(REREAD_WAIT).finish();
    }

    fn await_value(&self) -> Wait {
        let wait = Wait::new(&self.task, |schedule, now| {
            if schedule.begun_at.is_none() {
                schedule.request(now, Duration::ZERO);
            }
        });
        wait.with_retries()
    }

    /// Returns what `held` finds. If it finds nothing, waits for a renewal, and for its retries.
    pub(super) async fn obtain<T>(&self, held: impl Fn(&S) -> Option<T>) -> Result<T, SaslError> {
        if let Some(value) = held(&self.source) {
            return Ok(value);
        }
        let mut wait = self.await_value();
        while wait.next().await {
            if let Some(value) = held(&self.source) {
                return Ok(value);
            }
        }
        Err(self.task.error())
    }

    /// Like [`Self::obtain`], but blocks.
    pub(super) fn obtain_blocking<T>(&self, held: impl Fn(&S) -> Option<T>) -> Result<T, SaslError> {
        if let Some(value) = held(&self.source) {
            return Ok(value);
        }
        let mut wait = self.await_value();
        while wait.next_blocking() {
            if let Some(value) = held(&self.source) {
                return Ok(value);
            }
        }
        Err(self.task.error())
    }
}

impl<S> Drop for Renewed<S> {
    fn drop(&mut self) {
        self.task.detach();
    }
}
