//! Checks randomly joining, leaving, slow and failing members against a per-record model.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytestring::ByteString;
use goatq_coordinator::share::state::DeliveryState;
use proptest::prelude::*;

use super::{AcknowledgeType, Batch, RULES, Run, Simulation, counts};

#[derive(Debug, Clone)]
enum Step {
    /// Appends this many records, or a marker for 0.
    Append(i64),
    Fetch {
        member: u8,
        records: i64,
        exact: bool,
    },
    /// The member acknowledges up to `limit` of its records.
    Acknowledge {
        member: u8,
        limit: usize,
        ack_type: u8,
    },
    Leave(u8),
    Pause(u64),
    Save,
    /// Completes a save: whether the share coordinator persisted it, and whether its response arrived.
    Saved {
        persisted: bool,
        confirmed: bool,
    },
    Elect,
}

fn step() -> impl Strategy<Value = Step> {
    let member = 0_u8..3;
    prop_oneof![
        2 => (0_i64..5).prop_map(Step::Append),
        5 => (member.clone(), 1_i64..8, any::<bool>())
            .prop_map(|(member, records, exact)| Step::Fetch { member, records, exact }),
        5 => (member.clone(), 1_usize..8, 0_u8..4).prop_map(|(member, of, verdict)| Step::Acknowledge { member, limit: of, ack_type: verdict }),
        1 => member.prop_map(Step::Leave),
        1 => (1_u64..40).prop_map(Step::Pause),
        4 => Just(Step::Save),
        4 => (any::<bool>(), any::<bool>())
            .prop_map(|(reached, acked)| Step::Saved { persisted: reached || acked, confirmed: acked }),
        1 => Just(Step::Elect),
    ]
}

/// The records that each member believes it holds, and those confirmed as done by the share coordinator.
#[derive(Default)]
struct Model {
    held: BTreeMap<i64, (ByteString, Duration)>,
    acknowledging: BTreeMap<i64, (DeliveryState, ByteString, Duration)>,
    done: BTreeSet<i64>,
    readable: BTreeSet<i64>,
}

impl Model {
    fn check_delivered(&mut self, sim: &Simulation, member: &ByteString, delivered: &BTreeMap<i64, i16>) {
        for (offset, count) in delivered {
            assert!(self.readable.contains(offset), "{offset} is not a deliverable record");
            assert!(!self.done.contains(offset), "{offset} was redelivered after being accepted or rejected");
            assert!(
                !self.acknowledging.contains_key(offset),
                "{offset} was delivered while its acknowledgement was pending"
            );
            assert!(
                *count >= 1 && *count <= sim.rules.max_deliveries,
                "{offset} has an invalid delivery count of {count}"
            );
            let before = self.held.insert(*offset, (member.clone(), sim.now + sim.rules.lock));
            assert!(before.is_none_or(|(_, until)| until <= sim.now), "{offset} has two holders");
        }
    }

    fn acknowledge(&mut self, sim: &mut Simulation, member: &ByteString, limit: usize, ack_type: u8) {
        let own = |(_, (holder, until)): &(&i64, &(ByteString, Duration))| holder == member && *until > sim.now;
        let offsets: Vec<i64> = self.held.iter().filter(own).map(|(offset, _)| *offset).take(limit).collect();
        let outcome =
            [Some(DeliveryState::Acknowledged), Some(DeliveryState::Available), Some(DeliveryState::Archived), None]
                [usize::from(ack_type)];
        let value = outcome.map_or(AcknowledgeType::Renew, AcknowledgeType::Resolve);
        let acks: Vec<_> = offsets.iter().map(|offset| Run { first: *offset, last: *offset, value }).collect();
        sim.acknowledge(member, &acks).expect("the member holds the records");
        for offset in offsets {
            let (holder, until) = self.held.remove(&offset).expect("the record is held");
            match outcome {
                Some(outcome) => drop(self.acknowledging.insert(offset, (outcome, holder, until))),
                None => drop(self.held.insert(offset, (holder, sim.now + sim.rules.lock))),
            }
        }
    }
}

/// Resolves the acknowledgements made before the save started.
fn on_saved(model: &mut Model, sim: &mut Simulation, in_save: &BTreeSet<i64>, (persisted, confirmed): (bool, bool)) {
    sim.saved(persisted, confirmed);
    for offset in in_save {
        let Some((outcome, holder, until)) = model.acknowledging.remove(offset) else { continue };
        match (confirmed, outcome) {
            (true, DeliveryState::Available) => {}
            (true, _) => drop(model.done.insert(*offset)),
            (false, _) => drop(model.held.insert(*offset, (holder, until))),
        }
    }
}

fn play(steps: Vec<Step>) {
    let mut sim = Simulation::new(RULES);
    let mut model = Model::default();
    let mut in_save = BTreeSet::new();
    for step in steps {
        match step {
            Step::Append(size) => {
                let first = sim.log_end();
                let last = first + (size - 1).max(0);
                sim.log.push(Batch { first, last, is_readable: size > 0 });
                if size > 0 {
                    model.readable.extend(first..=last);
                }
            }
            Step::Fetch { member, records, exact } => {
                let member = member.to_string().into();
                let delivered = counts(&sim.fetch(&member, records, exact));
                assert!(!exact || i64::try_from(delivered.len()).expect("few") <= records);
                model.check_delivered(&sim, &member, &delivered);
            }
            Step::Acknowledge { member, limit, ack_type } => {
                model.acknowledge(&mut sim, &member.to_string().into(), limit, ack_type)
            }
            Step::Leave(member) => {
                let member: ByteString = member.to_string().into();
                sim.partition.release(&member, &sim.rules);
                model.held.retain(|_, (holder, _)| *holder != member);
            }
            Step::Pause(seconds) => sim.now += Duration::from_secs(seconds),
            Step::Save => {
                if sim.saving.is_none() && sim.save().is_some() {
                    in_save = model.acknowledging.keys().copied().collect();
                }
            }
            Step::Saved { persisted, confirmed } => {
                if sim.saving.is_some() {
                    on_saved(&mut model, &mut sim, &std::mem::take(&mut in_save), (persisted, confirmed));
                }
            }
            Step::Elect => {
                sim.elect();
                (model.held, model.acknowledging) = Default::default();
                in_save.clear();
            }
        }
    }
    finish(&mut sim, &mut model);
}

/// After any history, one healthy member can consume all remaining records.
fn finish(sim: &mut Simulation, model: &mut Model) {
    sim.now += RULES.lock * 2;
    sim.saved(true, true);
    sim.save();
    sim.saved(true, true);
    (model.held, model.acknowledging) = Default::default();
    let member = "last".into();
    for _ in 0..2_000 {
        let delivered = sim.fetch(&member, 100, false);
        model.check_delivered(sim, &member, &counts(&delivered));
        let accept = AcknowledgeType::Resolve(DeliveryState::Acknowledged);
        let acks: Vec<_> =
            delivered.iter().map(|run| Run { first: run.first, last: run.last, value: accept }).collect();
        sim.acknowledge(&member, &acks).expect("the member holds the records");
        sim.save();
        sim.saved(true, true);
        if sim.stored.start_offset == sim.log_end() {
            return;
        }
    }
    panic!("the group is stuck at {} of {}", sim.stored.start_offset, sim.log_end());
}

proptest! {
    #[test]
    fn a_record_has_one_holder_and_none_once_completed(steps in prop::collection::vec(step(), 1..120)) {
        play(steps);
    }
}
