//! How soon a disk is asked again to make something durable.
//!
//! One small record a turn costs the disk, and the machine behind a virtual one, as much as ten. Where thousands of them come a second and
//! nobody sends less for it ([`Pace`] finds out), turns begin at least 0.7 ms apart. Disks that are sold by operations a second last longer that
//! way, too.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use goatq_storage::group_commit::Pacing;
#[cfg(target_os = "linux")]
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
#[cfg(target_os = "linux")]
use tokio::net::unix::pipe::Receiver;
use tokio::time::Instant;

use super::pace::{Flow, Pace, Rests};

/// From the beginning of a turn to that of the next one.
const RESTS: Rests = Rests([Duration::from_micros(700), Duration::from_micros(400)]);

/// The pace of one log directory's group commit.
#[derive(Debug)]
pub(crate) struct TurnPace {
    flows: Vec<Arc<Flow>>,
    pace: Pace,
    made: Instant,
    /// When the last turn began, since then.
    last: Duration,
    /// A timer of the kernel, from which eight bytes can be read when it has rung: tokio's own know whole milliseconds only.
    #[cfg(target_os = "linux")]
    timer: Receiver,
}

impl TurnPace {
    /// For a directory that the requests of these threads write to. Must be called within a runtime.
    ///
    /// # Errors
    /// The system gives no more descriptors.
    pub(crate) fn new(flows: Vec<Arc<Flow>>) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let (pace, made, last) = (Pace::with(RESTS), Instant::now(), Duration::ZERO);
        Ok(Self {
            flows,
            pace,
            made,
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

impl Pacing for TurnPace {
    async fn rest(&mut self) {
        let now = self.made.elapsed();
        let rest = self.pace.on_park(now, Flow::done_by(&self.flows)).unwrap_or_default();
        let early = (self.last + rest).saturating_sub(now);
        if !early.is_zero() {
            // Without a timer the turn begins at once.
            let _ = self.sleep(early).await;
        }
        self.last = self.made.elapsed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_timer_rings_after_its_time_and_again() {
        let mut turns = TurnPace::new(Vec::new()).unwrap();
        for _ in 0..3 {
            let begun = Instant::now();
            turns.sleep(Duration::from_micros(300)).await.unwrap();
            assert!(begun.elapsed() >= Duration::from_micros(300));
        }
        // Nobody asked for anything.
        turns.rest().await;
        assert!(turns.last >= Duration::from_micros(900));
    }
}
