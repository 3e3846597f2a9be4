//! Process faults: SIGKILL, SIGTERM and SIGSTOP.

use std::time::Duration;

use rand::RngExt;
use rustix::process::Signal;

use super::Fault;
use crate::faults::testbed::Testbed;

/// Time allowed for the cluster to recover within a round.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends SIGKILL to a leader, a follower, the active controller or all nodes.
#[derive(Debug, Default)]
pub struct Kill {
    killed: Vec<i32>,
}

impl Fault for Kill {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let role = ["leader", "follower", "active controller", "all"][round % 4];
        self.killed = match round % 4 {
            0 => vec![testbed.leader(0)?],
            1 => vec![testbed.follower(0)?],
            2 => vec![testbed.controller()?.0],
            _ => testbed.nodes.iter().map(|node| node.id).collect(),
        };
        self.killed.clone().into_iter().try_for_each(|id| testbed.node(id).kill())?;
        let duration = Duration::from_millis(testbed.rng.random_range(100..4_000));
        testbed.hold(duration);
        Ok(format!("killed {role}: {:?}", self.killed))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.killed.iter().try_for_each(|id| testbed.node(*id).spawn())?;
        std::mem::take(&mut self.killed)
            .into_iter()
            .try_for_each(|id| testbed.node(id).wait_listening(RECOVERY_TIMEOUT))
    }
}

/// Sends SIGTERM to one node, or does a rolling restart.
#[derive(Debug, Default)]
pub struct Stop {
    stopped: Option<i32>,
}

impl Fault for Stop {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        if round.is_multiple_of(2) {
            let id = testbed.leader(0)?;
            testbed.node(id).terminate()?;
            self.stopped = Some(id);
            testbed.hold(Duration::from_secs(1));
            return Ok(format!("stopped {id}"));
        }
        let all: Vec<_> = testbed.nodes.iter().map(|node| node.id).collect();
        for id in all {
            testbed.node(id).terminate()?;
            testbed.node(id).start()?;
            testbed.wait_fully_replicated(RECOVERY_TIMEOUT)?;
        }
        Ok("rolling restart".to_owned())
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.stopped.take().map_or(Ok(()), |id| testbed.node(id).start())
    }
}

/// Sends SIGSTOP and later SIGCONT, both within and beyond the session timeout.
#[derive(Debug, Default)]
pub struct Pause {
    paused: Vec<i32>,
}

impl Fault for Pause {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let (role, seconds) = match round % 6 {
            0 => ("leader", 5),
            1 => ("active controller", 5),
            2 => ("leader", 14),
            3 => ("follower", 5),
            4 => ("active controller", 14),
            _ => ("majority", 5),
        };
        let leader = testbed.leader(0)?;
        self.paused = match role {
            "leader" => vec![leader],
            "follower" => vec![testbed.follower(0)?],
            "majority" => vec![leader, testbed.follower(0)?],
            _ => vec![testbed.controller()?.0],
        };
        self.paused.iter().try_for_each(|id| testbed.node(*id).signal(Signal::STOP))?;
        // One 60-second pause, if the row is long enough.
        let seconds = if round == 2 && testbed.duration >= Duration::from_secs(100) { 60 } else { seconds };
        if seconds == 60 {
            std::thread::sleep(Duration::from_secs(60))
        } else {
            testbed.hold(Duration::from_secs(seconds))
        }
        Ok(format!("paused the {role} for up to {seconds} s: {:?}", self.paused))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.paused.drain(..).try_for_each(|id| testbed.node(id).signal(Signal::CONT))
    }
}
