//! Network faults: partitions, resets and flapping links.

use std::time::Duration;

use super::Fault;
use crate::faults::testbed::Testbed;

/// Duration of a network partition; longer than the broker session timeout.
const PARTITION_DURATION: Duration = Duration::from_secs(12);
/// Maximum quorum terms that one network partition may consume.
const MAX_TERMS: i32 = 3;

/// A two-way partition: a node from its peers, a node from peers and clients, or two nodes from each other (an open
/// ring of three).
#[derive(Debug, Default)]
pub struct NetworkPartition;

impl Fault for NetworkPartition {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let (leader, controller) = (testbed.leader(0)?, testbed.controller()?.0);
        let description = match round % 5 {
            0 => {
                testbed.network.partition_from_peers(leader)?;
                format!("partitioned leader {leader} from the other nodes")
            }
            1 => {
                testbed.network.isolate(controller)?;
                format!("isolated active controller {controller}")
            }
            2 => {
                let other = testbed.follower(0)?;
                testbed.network.partition(leader, other)?;
                format!("partitioned leader {leader} from node {other}")
            }
            3 => {
                testbed.network.isolate(leader)?;
                format!("isolated leader {leader}")
            }
            _ => {
                for id in testbed.brokers() {
                    testbed.network.partition_from_peers(id)?;
                }
                "partitioned all nodes from each other".to_owned()
            }
        };
        testbed.hold(PARTITION_DURATION);
        Ok(description)
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.network.heal()
    }
}

/// Drops packets in one direction.
#[derive(Debug, Default)]
pub struct OneWay {
    /// The quorum term before the fault.
    term: i32,
}

impl Fault for OneWay {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let (leader, (controller, term)) = (testbed.leader(0)?, testbed.controller()?);
        self.term = term;
        let drop_inbound =
            |id: i32| testbed.network.others(id).try_for_each(|other| testbed.network.drop_from(id, other));
        let drop_outbound =
            |id: i32| testbed.network.others(id).try_for_each(|other| testbed.network.drop_from(other, id));
        let description = match round % 5 {
            0 => {
                drop_inbound(leader)?;
                format!("dropped packets from other nodes to leader {leader}")
            }
            1 => {
                drop_outbound(controller)?;
                format!("dropped packets from active controller {controller} to other nodes")
            }
            2 => {
                drop_outbound(leader)?;
                format!("dropped packets from leader {leader} to other nodes")
            }
            3 => {
                drop_inbound(controller)?;
                format!("dropped packets from other nodes to active controller {controller}")
            }
            _ => {
                let follower = testbed.follower(0)?;
                testbed.network.drop_from(follower, leader)?;
                format!("dropped packets from leader {leader} to follower {follower}")
            }
        };
        testbed.hold(PARTITION_DURATION);
        Ok(description)
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.network.heal()
    }

    fn verify(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        let terms = testbed.controller()?.1 - self.term;
        anyhow::ensure!(terms <= MAX_TERMS, "an election storm: {terms} terms");
        Ok(())
    }
}

/// Blackholes a node's loopback address: it can connect to others, but cannot be reached.
#[derive(Debug, Default)]
pub struct Blackhole;

impl Fault for Blackhole {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let id = if round.is_multiple_of(2) { testbed.leader(0)? } else { testbed.controller()?.0 };
        testbed.network.drop_to(id)?;
        testbed.hold(PARTITION_DURATION);
        Ok(format!("blackholed the address of node {id}"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.network.heal()
    }
}

/// Connections are reset and refused.
#[derive(Debug, Default)]
pub struct Reset;

impl Fault for Reset {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let id = if round.is_multiple_of(2) { testbed.leader(0)? } else { testbed.controller()?.0 };
        testbed.network.reset(id)?;
        testbed.hold(Duration::from_secs(6));
        Ok(format!("connections of {id} are reset"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        testbed.network.heal()
    }
}

/// Takes a link down and up repeatedly.
#[derive(Debug, Default)]
pub struct Flap {
    down: Option<i32>,
}

impl Fault for Flap {
    fn inject(&mut self, testbed: &mut Testbed, round: usize) -> anyhow::Result<String> {
        let id = if round.is_multiple_of(2) { testbed.leader(0)? } else { testbed.controller()?.0 };
        self.down = Some(id);
        for pause_ms in [200, 500, 1_000, 100, 2_000] {
            testbed.network.set_link(id, false)?;
            testbed.hold(Duration::from_millis(pause_ms));
            testbed.network.set_link(id, true)?;
            testbed.hold(Duration::from_millis(pause_ms / 2));
        }
        Ok(format!("flapped the link of node {id}"))
    }

    fn heal(&mut self, testbed: &mut Testbed) -> anyhow::Result<()> {
        self.down.take().map_or(Ok(()), |id| testbed.network.set_link(id, true))
    }
}
