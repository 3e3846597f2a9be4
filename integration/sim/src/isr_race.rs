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

use super::invariants::NodeView;

/// How long each step may take.
const STEP_TIMEOUT: Duration = Duration::from_millis(700);
/// Time allowed for an AlterPartition request in flight.
const REQUEST_LATENCY: Duration = Duration::from_millis(30);

/// An action for the simulation to perform.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaceAction {
    /// Holds the traffic between two nodes.
    Hold(i32, i32),
    /// Delivers the held traffic.
    Release(i32, i32),
    /// Cuts a node's power. It restarts soon afterwards.
    PowerCut(i32),
}

/// The nodes involved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Participants {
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
    Lost { incarnation: u32 },
    /// The delayed request is being delivered.
    Arriving,
}

/// A scenario in progress.
#[derive(Debug)]
pub struct IsrRace {
    participants: Participants,
    step: Step,
    since: Duration,
}

impl IsrRace {
    /// Starts the scenario if a suitable out-of-sync follower exists.
    pub fn try_start(nodes: &[NodeView], now: Duration) -> Option<(Self, RaceAction)> {
        let newest = nodes.iter().max_by_key(|view| view.node.image().applied_index)?;
        let image = newest.node.image();
        let controller = newest.node.controller().status().leader?;
        let is_running = |id: i32| nodes.iter().any(|view| view.id == id);
        for partition in image.topics.iter().flat_map(|topic| &topic.partitions) {
            let leader = partition.leader;
            let mut candidates = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
            let follower = candidates.find(|id| is_running(**id) && **id != controller);
            if let Some(follower) =
                follower.filter(|_| is_running(leader) && is_running(controller) && leader != controller)
            {
                let participants = Participants { leader, follower: *follower, controller };
                return Some((
                    Self { participants, step: Step::Waiting, since: now },
                    RaceAction::Hold(leader, controller),
                ));
            }
        }
        None
    }

    /// Advances the scenario if the next step is due. Do not call it once [`Self::is_over`].
    pub fn next(&mut self, nodes: &[NodeView], now: Duration) -> Vec<RaceAction> {
        let Participants { leader, follower, controller } = self.participants;
        let waited = now.saturating_sub(self.since);
        let find_node = |id: i32| nodes.iter().find(|view| view.id == id);
        let is_unfenced = || {
            let newest = nodes.iter().map(|view| view.node.image()).max_by_key(|image| image.applied_index);
            newest.is_some_and(|image| image.brokers.may_lead(follower))
        };
        let (next, actions) = match self.step {
            Step::Waiting if is_unfenced() && self.has_caught_up(nodes) => (Step::Reported, vec![]),
            Step::Reported if waited >= REQUEST_LATENCY => {
                let Some(view) = find_node(follower) else { return self.finish(now) };
                (
                    Step::Lost { incarnation: view.incarnation },
                    vec![RaceAction::PowerCut(follower), RaceAction::Hold(follower, leader)],
                )
            }
            Step::Lost { incarnation }
                if is_unfenced() && find_node(follower).is_some_and(|view| view.incarnation > incarnation) =>
            {
                (Step::Arriving, vec![RaceAction::Release(leader, controller)])
            }
            Step::Arriving if waited >= REQUEST_LATENCY * 5 => return self.finish(now),
            _ if waited > STEP_TIMEOUT => return self.finish(now),
            _ => return Vec::new(),
        };
        (self.step, self.since) = (next, now);
        actions
    }

    /// Ends the scenario and releases all held traffic.
    pub fn finish(&mut self, now: Duration) -> Vec<RaceAction> {
        let Participants { leader, follower, controller } = self.participants;
        let actions = match self.step {
            Step::Waiting | Step::Reported => vec![RaceAction::Release(leader, controller)],
            Step::Lost { .. } => vec![RaceAction::Release(leader, controller), RaceAction::Release(follower, leader)],
            Step::Arriving => vec![RaceAction::Release(follower, leader)],
        };
        self.since = now;
        self.participants.leader = 0;
        actions
    }

    /// Whether the scenario has completed or been abandoned.
    pub fn is_over(&self) -> bool {
        self.participants.leader == 0
    }

    fn has_caught_up(&self, nodes: &[NodeView]) -> bool {
        let Participants { leader, follower, .. } = self.participants;
        let find_node = |id: i32| nodes.iter().find(|view| view.id == id);
        let (Some(leading), Some(following)) = (find_node(leader), find_node(follower)) else { return false };
        let led = leading.node.partitions().all();
        let mut candidates =
            led.iter().filter(|partition| partition.leader().0 == leader && partition.log_end_offset() > 0);
        candidates.any(|partition| {
            let other = following.node.partitions().get_by_id(partition.topic_id(), partition.index());
            other.is_some_and(|other| other.log_end_offset() >= partition.high_watermark())
        })
    }
}
