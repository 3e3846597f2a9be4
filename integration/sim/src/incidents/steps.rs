//! Carries out the steps of a plan.

use std::time::Duration;

use goatq_storage::io::sim::SimDisk;
use rand::RngExt;

use super::cluster::Condition;
use super::plan::Step;
use super::{Run, checks};
use crate::lasting::fault::{Calls, Fault, Kind};
use crate::lasting::network::{Action, Rule};
use crate::machine::PORT;

impl Run {
    pub(super) fn take(&mut self, step: Step) -> Result<(), String> {
        self.note(&format!("step {step:?}"));
        self.availability.restart_deadlines();
        match step {
            Step::Start(id) => self.cluster.start(id),
            Step::Stop(id) => self.stop(id)?,
            Step::Crash(id, kind) => self.cluster.crash(id, kind),
            Step::Pause(id) => self.set_paused(id, true),
            Step::Resume(id) => self.set_paused(id, false),
            Step::Relocate(id) => self.cluster.relocate(id),
            Step::ReplaceDisk(id) => {
                let member = self.cluster.member(id);
                member.machine.state.lock().disk = SimDisk::new(self.rng.random());
                member.disk_bytes = None;
            }
            Step::Break(fault) => self.inject(fault),
            Step::Cut(brokers, calls, action) => self.cut(&brokers, calls, action),
            Step::Isolate(id) => self.isolate(id),
            Step::Guard(is_on) => self.clients.guards_acks_one.set(is_on),
            Step::Mend => self.mend(),
            Step::SetClock(id, by_ms) => self.cluster.member(id).machine.jump_clock(by_ms),
            Step::Add(id, disk_bytes) => {
                self.cluster.layout.topology.brokers.push(id);
                self.cluster.add(id);
                self.cluster.member(id).disk_bytes = disk_bytes;
            }
            Step::Omit(id, keys) => self.cluster.member(id).omitted = keys,
            Step::Duplicate(id) => self.duplicate(id)?,
            Step::Throttle(is_on) => self.complete("the throttle has changed", self.clients.clone().throttle(is_on))?,
            Step::CreateTopic => {
                let factor = self.cluster.image.brokers.unfenced().count().min(3) as i16;
                self.complete("a topic is created", self.clients.clone().create_idle_topic(factor))?;
            }
            Step::Expire => {
                self.complete("expired records are written", self.clients.clone().write_expired())?;
                self.run_until("expired records are deleted", |run| checks::has_expired(&run.cluster))?;
            }
            Step::Wait(seconds) => self.run_for(Duration::from_secs(seconds))?,
            Step::Hold(seconds) => {
                self.run_for(Duration::from_secs(seconds))?;
                let since = self.now();
                self.run_until("all that must work has worked", |run| run.availability.has_worked_after(since))?;
            }
            Step::AwaitShare(id) => self.run_until("an equal new broker has a replica", |run| {
                run.cluster.partitions().any(|partition| partition.isr.contains(&id))
            })?,
            Step::Settle => {
                self.run_until("the cluster is whole", |run| run.cluster.is_settled())?;
                self.cluster.members.values_mut().for_each(|member| member.is_untouched = true);
            }
        }
        Ok(())
    }

    fn stop(&mut self, id: i32) -> Result<(), String> {
        self.begin_stop(id);
        self.await_exit(id)
    }

    pub(super) fn begin_stop(&mut self, id: i32) {
        let condition = if self.cluster.has_quorum() { Condition::HandedOver } else { Condition::Faulty };
        self.cluster.afflict(id, condition);
        self.cluster.member(id).machine.stop();
    }

    pub(super) fn await_exit(&mut self, id: i32) -> Result<(), String> {
        self.run_until("the node has stopped", |run| run.cluster.member(id).process.is_none())
    }

    fn set_paused(&mut self, id: i32, is_paused: bool) {
        self.cluster.afflict(id, if is_paused { Condition::Faulty } else { Condition::Healthy });
        self.cluster.member(id).process.as_mut().expect("all nodes of a settled cluster run").is_paused = is_paused;
        self.clients.paused.set(is_paused.then_some(id));
    }

    fn inject(&mut self, fault: Fault) {
        self.cluster.afflict(fault.node, Condition::Faulty);
        if let Kind::HungDisk(path) = fault.kind {
            self.cluster.member(fault.node).machine.disk().stall(path);
        }
        self.cluster.rules.extend(fault.rules());
        self.cluster.apply_rules();
    }

    fn cut(&mut self, brokers: &[i32], calls: Calls, action: Action) {
        let rule = |caller, callee| Rule { caller: Some(caller), callee: Some(callee), port: Some(PORT), action };
        for &id in brokers {
            self.cluster.afflict(id, Condition::CutOff);
            for &other in self.cluster.layout.topology.brokers.iter().filter(|other| !brokers.contains(other)) {
                if calls != Calls::Incoming {
                    self.cluster.rules.push(rule(id, other));
                }
                if calls != Calls::Outgoing {
                    self.cluster.rules.push(rule(other, id));
                }
            }
        }
        self.cluster.apply_rules();
    }

    fn isolate(&mut self, id: i32) {
        self.cluster.afflict(id, Condition::Faulty);
        for other in self.cluster.layout.topology.nodes().into_iter().filter(|other| *other != id) {
            self.cluster
                .rules
                .extend(Fault { node: id, kind: Kind::Blocked(Calls::Between(other), None, Action::Drop) }.rules());
        }
        self.cluster.apply_rules();
    }

    fn mend(&mut self) {
        for member in self.cluster.members.values_mut() {
            member.machine.disk().resume();
            member.condition = Condition::Healthy;
        }
        self.cluster.rules.clear();
        self.cluster.apply_rules();
    }

    fn duplicate(&mut self, id: i32) -> Result<(), String> {
        self.cluster.start_duplicate(id);
        self.run_until("the machine with a copied node id has exited", |run| {
            run.cluster.duplicate.iter().all(|duplicate| duplicate.process.is_none())
        })?;
        let refusal = self.cluster.duplicate.take().and_then(|duplicate| duplicate.machine.refusal());
        self.note(&refusal.ok_or("the machine with a copied node id has exited without an error")?);
        Ok(())
    }
}
