//! A targeted fault scenario: a follower loses unsynced data just as its leader requests an ISR expansion, and the
//! request arrives after the follower has restarted. Random faults produce this too rarely.
//!
//! 1. Traffic between a leader and the active controller is held while an out-of-sync follower catches up.
//! 2. The leader sends AlterPartition. The follower loses power, and is cut off from the leader when it restarts.
//! 3. The controller unfences the follower. Only then does the request arrive, and shortly afterwards the follower
//!    reaches the leader.
//!
//! Pure: it inspects the nodes and returns actions.

use std::time::Duration;

use super::invariants::Sight;

/// How long each step may take.
const PATIENCE: Duration = Duration::from_millis(700);
/// Time allowed for an AlterPartition request in flight.
const REPORT: Duration = Duration::from_millis(30);

/// An action for the simulation to perform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Move {
    /// Holds the traffic between two nodes.
    Hold(i32, i32),
    /// Delivers the held traffic.
    Release(i32, i32),
    /// Cuts a node's power. It restarts soon afterwards.
    Cut(i32),
}

/// The nodes involved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cast {
    leader: i32,
    follower: i32,
    controller: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The follower is about to catch up.
    Waiting,
    /// The follower has caught up.
    Reported,
    /// The follower has lost power.
    Lost { life: u32 },
    /// The delayed request is being delivered.
    Arriving,
}

/// A scenario in progress.
#[derive(Debug)]
pub struct Ambush {
    cast: Cast,
    step: Step,
    since: Duration,
}

impl Ambush {
    /// Starts the scenario if a suitable out-of-sync follower exists.
    pub fn lay(nodes: &[Sight], now: Duration) -> Option<(Self, Move)> {
        let newest = nodes.iter().max_by_key(|sight| sight.node.image().applied_index)?;
        let image = newest.node.image();
        let controller = newest.node.controller().status().leader?;
        let runs = |id: i32| nodes.iter().any(|sight| sight.id == id);
        for partition in image.topics.iter().flat_map(|topic| &topic.partitions) {
            let leader = partition.leader;
            let mut outside = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
            let follower = outside.find(|id| runs(**id) && **id != controller);
            if let Some(follower) = follower.filter(|_| runs(leader) && runs(controller) && leader != controller) {
                let cast = Cast { leader, follower: *follower, controller };
                return Some((Self { cast, step: Step::Waiting, since: now }, Move::Hold(leader, controller)));
            }
        }
        None
    }

    /// Advances the scenario if the next step is due. Do not call it once [`Self::is_over`].
    pub fn next(&mut self, nodes: &[Sight], now: Duration) -> Vec<Move> {
        let Cast { leader, follower, controller } = self.cast;
        let waited = now.saturating_sub(self.since);
        let seen = |id: i32| nodes.iter().find(|sight| sight.id == id);
        let serves = || {
            let newest = nodes.iter().map(|sight| sight.node.image()).max_by_key(|image| image.applied_index);
            newest.is_some_and(|image| image.brokers.may_lead(follower))
        };
        let (next, moves) = match self.step {
            Step::Waiting if serves() && self.has_caught_up(nodes) => (Step::Reported, vec![]),
            Step::Reported if waited >= REPORT => {
                let Some(sight) = seen(follower) else { return self.give_up(now) };
                (Step::Lost { life: sight.life }, vec![Move::Cut(follower), Move::Hold(follower, leader)])
            }
            Step::Lost { life } if serves() && seen(follower).is_some_and(|sight| sight.life > life) => {
                (Step::Arriving, vec![Move::Release(leader, controller)])
            }
            Step::Arriving if waited >= REPORT * 5 => return self.give_up(now),
            _ if waited > PATIENCE => return self.give_up(now),
            _ => return Vec::new(),
        };
        (self.step, self.since) = (next, now);
        moves
    }

    /// Ends the scenario and releases all held traffic.
    pub fn give_up(&mut self, now: Duration) -> Vec<Move> {
        let Cast { leader, follower, controller } = self.cast;
        let moves = match self.step {
            Step::Waiting | Step::Reported => vec![Move::Release(leader, controller)],
            Step::Lost { .. } => vec![Move::Release(leader, controller), Move::Release(follower, leader)],
            Step::Arriving => vec![Move::Release(follower, leader)],
        };
        self.since = now;
        self.cast.leader = 0;
        moves
    }

    /// Whether the scenario has completed or been abandoned.
    pub fn is_over(&self) -> bool {
        self.cast.leader == 0
    }

    fn has_caught_up(&self, nodes: &[Sight]) -> bool {
        let Cast { leader, follower, .. } = self.cast;
        let of = |id: i32| nodes.iter().find(|sight| sight.id == id);
        let (Some(leading), Some(following)) = (of(leader), of(follower)) else { return false };
        let led = leading.node.partitions().all();
        let mut outside =
            led.iter().filter(|partition| partition.leader().0 == leader && partition.log_end_offset() > 0);
        outside.any(|partition| {
            let other = following.node.partitions().get_by_id(partition.topic_id(), partition.index());
            other.is_some_and(|other| other.log_end_offset() >= partition.high_watermark())
        })
    }
}
