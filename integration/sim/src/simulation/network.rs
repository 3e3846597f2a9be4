//! Applies and removes network faults.

use std::time::Duration;

use super::super::invariants::NodeView;
use super::super::invariants::silence::cuts_off;
use super::super::machine::host;
use super::super::nemesis::Fault;
use super::{Simulation, TICK};
use goatq_traffic as traffic;

impl Simulation {
    fn others(&self, id: i32) -> Vec<String> {
        let machines = self.machines.iter().filter(|machine| machine.id != id).map(|machine| machine.host.clone());
        // In all but ordinary runs the clients keep their links, so that a deposed leader still serves them.
        let keeps_clients = self.is_queue || self.store.is_some() || self.neighbors.is_some() || self.damage.is_some();
        machines.chain(traffic::names().filter(|_| !keeps_clients)).collect()
    }

    pub(super) fn check_silence(&mut self, nodes: &[NodeView], now: Duration) -> Result<(), String> {
        if let Some((Fault::Isolate(id), _)) = self.network_fault {
            self.silence.record_isolation(id, now);
        }
        let is_reachable = |id| {
            self.machines.iter().any(|machine| machine.id == id && machine.is_serving())
                && self.isr_race.is_none()
                && self.network_fault.as_ref().is_none_or(|(fault, _)| !cuts_off(fault, id))
        };
        self.silence.check(nodes, is_reachable, now)
    }

    pub(super) fn break_network(&self, fault: &Fault) {
        match fault {
            Fault::Isolate(id) => {
                self.others(*id).iter().for_each(|other| self.sim.partition(host(*id), other.as_str()))
            }
            Fault::Partition(one, other) => self.sim.partition(host(*one), host(*other)),
            Fault::OneWay(from, to) => self.sim.partition_oneway(host(*from), host(*to)),
            Fault::Hold(one, other) => self.sim.hold(host(*one), host(*other)),
            Fault::HoldAll(id) => self.others(*id).iter().for_each(|other| self.sim.hold(host(*id), other.as_str())),
            Fault::Slow(latency) => self.sim.set_max_message_latency(*latency),
            Fault::Crash(..) | Fault::CrashAll(_) | Fault::Stop(_) | Fault::ClockJump(..) | Fault::Disk(..) => {}
        }
    }

    pub(super) fn repair_network(&self, fault: &Fault) {
        match fault {
            Fault::Isolate(id) => self.others(*id).iter().for_each(|other| self.sim.repair(host(*id), other.as_str())),
            Fault::Partition(one, other) => self.sim.repair(host(*one), host(*other)),
            Fault::OneWay(from, to) => self.sim.repair_oneway(host(*from), host(*to)),
            Fault::Hold(one, other) => self.sim.release(host(*one), host(*other)),
            Fault::HoldAll(id) => self.others(*id).iter().for_each(|other| self.sim.release(host(*id), other.as_str())),
            Fault::Slow(_) => self.sim.set_max_message_latency(TICK * 5),
            Fault::Crash(..) | Fault::CrashAll(_) | Fault::Stop(_) | Fault::ClockJump(..) | Fault::Disk(..) => {}
        }
    }
}
