//! Paces group commit rounds.
//!
//! A round with one small record costs the disk, and the host of a virtual disk, as much as a round with ten. When
//! thousands of records arrive per second and throughput does not suffer ([`Pace`] checks this), rounds start at least
//! 0.7 ms apart. This also conserves the IOPS budget of provisioned disks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use goatq_storage::commit::group_commit::Pacing;
#[cfg(target_os = "linux")]
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
#[cfg(target_os = "linux")]
use tokio::net::unix::pipe::Receiver;
use tokio::time::Instant;

use super::pace::{BatchingDelays, Flow, Pace};

/// The candidate intervals between the starts of two rounds.
const ROUND_INTERVALS: BatchingDelays = BatchingDelays([Duration::from_micros(700), Duration::from_micros(400)]);

/// Paces the group commit of one log directory.
#[derive(Debug)]
pub(crate) struct CommitPacer {
    flows: Vec<Arc<Flow>>,
    pace: Pace,
    created_at: Instant,
    /// The start of the last round, relative to `created_at`.
    last: Duration,
    /// A timerfd, which yields eight bytes on expiry. tokio's timers only have millisecond resolution.
    #[cfg(target_os = "linux")]
    timer: Receiver,
}

impl CommitPacer {
    /// Creates a pacer for a directory that these threads write to. Must be called within a runtime.
    ///
    /// # Errors
    /// Fails if the process is out of file descriptors.
    pub(crate) fn new(flows: Vec<Arc<Flow>>) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let (pace, created_at, last) = (Pace::with(ROUND_INTERVALS), Instant::now(), Duration::ZERO);
        Ok(Self {
            flows,
            pace,
            created_at,
            last,
            #[cfg(target_os = "linux")]
            timer: Receiver::from_owned_fd_unchecked(timer)?,
        })
    }

    #[cfg(target_os = "linux")]
    async fn sleep(&self, time: Duration) -> io::Result<()> {
        let once = Itimerspec {
            it_interval: Timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: Timespec { tv_sec: 0, tv_nsec: time.subsec_nanos().into() },
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
        loop {
            self.timer.readable().await?;
            match self.timer.try_read(&mut [0; 8]) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => return read.map(drop),
            }
        }
    }

    /// Without timerfd there is no sub-millisecond timer, so commit rounds are not delayed.
    #[cfg(not(target_os = "linux"))]
    async fn sleep(&self, _time: Duration) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

impl Pacing for CommitPacer {
    async fn rest(&mut self) {
        let now = self.created_at.elapsed();
        let rest = self.pace.on_park(now, Flow::done_by(&self.flows)).unwrap_or_default();
        let early = (self.last + rest).saturating_sub(now);
        if !early.is_zero() {
            // If the timer fails, start the round immediately.
            let _ = self.sleep(early).await;
        }
        self.last = self.created_at.elapsed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn timer_fires_on_time_repeatedly() {
        let mut pacer = CommitPacer::new(Vec::new()).unwrap();
        for _ in 0..3 {
            let start = Instant::now();
            pacer.sleep(Duration::from_micros(300)).await.unwrap();
            assert!(start.elapsed() >= Duration::from_micros(300));
        }
        // There is no traffic, so there is no delay.
        pacer.rest().await;
        assert!(pacer.last >= Duration::from_micros(900));
    }
}
