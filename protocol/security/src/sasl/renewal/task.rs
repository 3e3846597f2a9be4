//! The thread that runs the renewals of one source, and the list of all such threads in the process.

use std::any::Any;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;

use super::schedule::Schedule;
use super::{Description, FILE_INTERVAL, Failure, Source, now};
use crate::reads::mounts;
use crate::sasl::SaslError;

/// The most sources in a process. A Kerberos client has one for each broker.
const MAX_TASKS: usize = 1024;
/// The most calls to one source that may hang at once. A call cannot be cancelled, but a later one may succeed. Each
/// has twice the time of the one before. A change of the mounts ends that time, and allows as many calls again.
const MAX_CALLS: usize = 8;
/// How long a failure is reported if nothing retries it.
const FAILURE_LIFETIME: Duration = Duration::from_secs(60);

/// Locked before a task's state.
static TASKS: Mutex<Vec<Arc<Task>>> = Mutex::new(Vec::new());

pub(super) struct Task {
    pub(super) description: Description,
    source: Arc<dyn Source>,
    pub(super) state: Mutex<State>,
    /// Signals every change of the state.
    pub(super) changed: Condvar,
    /// Signals the end of an attempt to async code.
    pub(super) ended: watch::Sender<()>,
    /// Each running call holds a clone.
    calls: Arc<()>,
}

pub(super) struct State {
    pub(super) schedule: Schedule,
    users: usize,
}

/// Returns the renewals of this process that fail.
pub fn failures() -> Vec<Failure> {
    TASKS.lock().iter().filter_map(|task| task.failure()).collect()
}

fn spawn(work: impl FnOnce() + Send + 'static) -> Result<(), SaslError> {
    let thread = std::thread::Builder::new().name("sasl-renewal".into()).spawn(work);
    thread.map(drop).map_err(|error| SaslError::Unavailable(format!("cannot start a thread: {error}")))
}

impl Task {
    /// Adds a user to the task of this description. Starts it with `source` if there is none.
    pub(super) fn attach<S: Source>(description: Description, source: S) -> Result<(Arc<Self>, Arc<S>), SaslError> {
        let mut tasks = TASKS.lock();
        for task in tasks.iter() {
            let source: Arc<dyn Any + Send + Sync> = task.source.clone();
            if task.description.name == description.name
                && task.description.settings == description.settings
                && let Ok(source) = source.downcast()
            {
                task.state.lock().users += 1;
                return Ok((task.clone(), source));
            }
        }
        if tasks.len() >= MAX_TASKS {
            return Err(SaslError::Unavailable(format!("this process already renews {MAX_TASKS} credentials")));
        }
        let source = Arc::new(source);
        let task = Arc::new(Self {
            state: Mutex::new(State { schedule: Schedule::new(description.timing, now()), users: 1 }),
            description,
            source: source.clone(),
            changed: Condvar::new(),
            ended: watch::Sender::new(()),
            calls: Arc::new(()),
        });
        let runner = task.clone();
        spawn(move || runner.run())?;
        tasks.push(task.clone());
        Ok((task, source))
    }

    pub(super) fn detach(&self) {
        self.state.lock().users -= 1;
        self.changed.notify_all();
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Schedule) -> T) -> T {
        let result = change(&mut self.state.lock().schedule);
        self.changed.notify_all();
        result
    }

    pub(super) fn has_succeeded_or_hangs(&self) -> bool {
        let schedule = &self.state.lock().schedule;
        schedule.has_succeeded || matches!(schedule.error, Some(SaslError::Unavailable(_)))
    }

    /// Returns why a login has found no value.
    pub(super) fn error(&self) -> SaslError {
        self.state.lock().schedule.error.clone().unwrap_or_else(|| self.timed_out())
    }

    pub(super) fn timed_out(&self) -> SaslError {
        let Description { name, timing, .. } = &self.description;
        SaslError::Unavailable(format!("{name} did not arrive within {} ms", timing.timeout.as_millis()))
    }

    fn running_calls(&self) -> usize {
        Arc::strong_count(&self.calls) - 1
    }

    fn failure(&self) -> Option<Failure> {
        let State { schedule, users } = &*self.state.lock();
        let error = schedule.error.as_ref()?;
        let is_current = schedule.next().is_some() || now() < schedule.ended_at + FAILURE_LIFETIME;
        if self.running_calls() == 0 && (*users == 0 || !is_current) {
            return None;
        }
        let Description { credential, name, .. } = &self.description;
        let text = format!("cannot renew {name}: {error}");
        Some(Failure { credential: *credential, text, hangs: *error == self.timed_out() })
    }

    fn run(&self) {
        let mut known_mounts = None;
        while self.begin() {
            let result = self.call(&mut known_mounts);
            let error = result.as_ref().err().cloned();
            let is_retried = self.source.is_retried();
            let previous = self.update(|schedule| {
                let previous = schedule.error.clone();
                schedule.end(now(), result, is_retried);
                previous
            });
            self.ended.send_replace(());
            let name = &self.description.name;
            match error {
                _ if error == previous => {}
                Some(error) => tracing::warn!(%error, "cannot get {name}; logins use the previous one, if any"),
                None => tracing::info!("got {name} again"),
            }
        }
    }

    /// Waits until an attempt is due, and begins it. If it has no user then, ends the task and returns false.
    fn begin(&self) -> bool {
        loop {
            let mut state = self.state.lock();
            match state.schedule.next() {
                Some(time) if time > now() => _ = self.changed.wait_until(&mut state, time),
                Some(_) if state.users > 0 => {
                    state.schedule.begin(now());
                    return true;
                }
                None if state.users > 0 => self.changed.wait(&mut state),
                // The next user must count the calls that hang.
                _ if self.running_calls() > 0 => _ = self.changed.wait_for(&mut state, FILE_INTERVAL),
                _ => {
                    drop(state);
                    let mut tasks = TASKS.lock();
                    if self.state.lock().users == 0 {
                        tasks.retain(|task| !std::ptr::eq(&**task, self));
                        return false;
                    }
                }
            }
        }
    }

    /// Calls the source on a thread of its own, which is left behind after the timeout.
    fn call(&self, known_mounts: &mut Option<u64>) -> Result<Duration, SaslError> {
        let hanging = self.running_calls();
        let earlier_mounts = std::mem::replace(known_mounts, (hanging > 0).then(mounts));
        let limit = if earlier_mounts == *known_mounts { MAX_CALLS } else { 2 * MAX_CALLS };
        if hanging >= limit {
            return Err(self.timed_out());
        }
        let (sender, receiver) = mpsc::sync_channel(1);
        let source = self.source.clone();
        let call = self.calls.clone();
        spawn(move || {
            let result = source.renew();
            drop(call);
            let _ = sender.send(result);
        })?;
        for _ in 0..1 << hanging.min(MAX_CALLS) {
            if let Ok(result) = receiver.recv_timeout(self.description.timing.timeout) {
                return result;
            }
            if *known_mounts != Some(mounts()) {
                break;
            }
        }
        Err(self.timed_out())
    }
}
