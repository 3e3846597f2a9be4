//! Network faults: partitions, resets and flapping links.

use std::time::Duration;

use super::Fault;
use crate::faults::field::Field;

/// Duration of a network partition; longer than the broker session timeout.
const LASTS: Duration = Duration::from_secs(12);
/// Maximum quorum terms that one network partition may consume.
const TERMS: i32 = 3;

/// A two-way partition: a node from its peers, a node from peers and clients, or two nodes from each other (an open
/// ring of three).
#[derive(Debug, Default)]
pub struct Cut;

impl Fault for Cut {
    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let (leader, controller) = (field.leader(0)?, field.controller()?.0);
        let what = match round % 5 {
            0 => {
                field.ground.cut_off(leader)?;
                format!("partitioned leader {leader} from the other nodes")
            }
            1 => {
                field.ground.isolate(controller)?;
                format!("isolated active controller {controller}")
            }
            2 => {
                let other = field.follower(0)?;
                field.ground.cut(leader, other)?;
                format!("partitioned leader {leader} from node {other}")
            }
            3 => {
                field.ground.isolate(leader)?;
                format!("isolated leader {leader}")
            }
            _ => {
                for id in field.brokers() {
                    field.ground.cut_off(id)?;
                }
                "partitioned all nodes from each other".to_owned()
            }
        };
        field.hold(LASTS);
        Ok(what)
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        field.ground.heal()
    }
}

/// Drops packets in one direction.
#[derive(Debug, Default)]
pub struct OneWay {
    /// The quorum term before the fault.
    term: i32,
}

impl Fault for OneWay {
    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let (leader, (controller, term)) = (field.leader(0)?, field.controller()?);
        self.term = term;
        let deaf = |id: i32| field.ground.others(id).try_for_each(|other| field.ground.deafen(id, other));
        let mute = |id: i32| field.ground.others(id).try_for_each(|other| field.ground.deafen(other, id));
        let what = match round % 5 {
            0 => {
                deaf(leader)?;
                format!("dropped packets from other nodes to leader {leader}")
            }
            1 => {
                mute(controller)?;
                format!("dropped packets from active controller {controller} to other nodes")
            }
            2 => {
                mute(leader)?;
                format!("dropped packets from leader {leader} to other nodes")
            }
            3 => {
                deaf(controller)?;
                format!("dropped packets from other nodes to active controller {controller}")
            }
            _ => {
                let follower = field.follower(0)?;
                field.ground.deafen(follower, leader)?;
                format!("dropped packets from leader {leader} to follower {follower}")
            }
        };
        field.hold(LASTS);
        Ok(what)
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        field.ground.heal()
    }

    fn look(&mut self, field: &mut Field) -> anyhow::Result<()> {
        let terms = field.controller()?.1 - self.term;
        anyhow::ensure!(terms <= TERMS, "an election storm: {terms} terms");
        Ok(())
    }
}

/// Blackholes a node's loopback address: it can connect to others, but cannot be reached.
#[derive(Debug, Default)]
pub struct DropTo;

impl Fault for DropTo {
    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let id = if round.is_multiple_of(2) { field.leader(0)? } else { field.controller()?.0 };
        field.ground.drop_to(id)?;
        field.hold(LASTS);
        Ok(format!("blackholed the address of node {id}"))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        field.ground.heal()
    }
}

/// Connections are reset and refused.
#[derive(Debug, Default)]
pub struct Reset;

impl Fault for Reset {
    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let id = if round.is_multiple_of(2) { field.leader(0)? } else { field.controller()?.0 };
        field.ground.reset(id)?;
        field.hold(Duration::from_secs(6));
        Ok(format!("connections of {id} are reset"))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        field.ground.heal()
    }
}

/// Takes a link down and up repeatedly.
#[derive(Debug, Default)]
pub struct Flap {
    down: Option<i32>,
}

impl Fault for Flap {
    fn strike(&mut self, field: &mut Field, round: usize) -> anyhow::Result<String> {
        let id = if round.is_multiple_of(2) { field.leader(0)? } else { field.controller()?.0 };
        self.down = Some(id);
        for pause_ms in [200, 500, 1_000, 100, 2_000] {
            field.ground.wire(id, false)?;
            field.hold(Duration::from_millis(pause_ms));
            field.ground.wire(id, true)?;
            field.hold(Duration::from_millis(pause_ms / 2));
        }
        Ok(format!("flapped the link of node {id}"))
    }

    fn heal(&mut self, field: &mut Field) -> anyhow::Result<()> {
        self.down.take().map_or(Ok(()), |id| field.ground.wire(id, true))
    }
}
