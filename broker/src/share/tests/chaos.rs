//! Checks randomly joining, leaving, slow and failing members against a per-record model.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytestring::ByteString;
use proptest::prelude::*;

use super::{Batch, RULES, Run, Verdict, World, counts};
use crate::coordinator::share::state::Fate;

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
    Say {
        member: u8,
        of: usize,
        verdict: u8,
    },
    Gone(u8),
    Pause(u64),
    Save,
    /// Completes a save: whether the share coordinator persisted it, and whether its response arrived.
    Saved {
        reached: bool,
        told: bool,
    },
    Elect,
}

fn step() -> impl Strategy<Value = Step> {
    let member = 0_u8..3;
    prop_oneof![
        2 => (0_i64..5).prop_map(Step::Append),
        5 => (member.clone(), 1_i64..8, any::<bool>())
            .prop_map(|(member, records, exact)| Step::Fetch { member, records, exact }),
        5 => (member.clone(), 1_usize..8, 0_u8..4).prop_map(|(member, of, verdict)| Step::Say { member, of, verdict }),
        1 => member.prop_map(Step::Gone),
        1 => (1_u64..40).prop_map(Step::Pause),
        4 => Just(Step::Save),
        4 => (any::<bool>(), any::<bool>())
            .prop_map(|(reached, told)| Step::Saved { reached: reached || told, told }),
        1 => Just(Step::Elect),
    ]
}

/// The records that each member believes it holds, and those confirmed as done by the share coordinator.
#[derive(Default)]
struct Model {
    held: BTreeMap<i64, (ByteString, Duration)>,
    settling: BTreeMap<i64, (Fate, ByteString, Duration)>,
    done: BTreeSet<i64>,
    readable: BTreeSet<i64>,
}

impl Model {
    fn check_given(&mut self, world: &World, member: &ByteString, given: &BTreeMap<i64, i16>) {
        for (offset, count) in given {
            assert!(self.readable.contains(offset), "{offset} is not a deliverable record");
            assert!(!self.done.contains(offset), "{offset} was redelivered after being accepted or rejected");
            assert!(
                !self.settling.contains_key(offset),
                "{offset} was delivered while its acknowledgement was pending"
            );
            assert!(
                *count >= 1 && *count <= world.rules.max_deliveries,
                "{offset} has an invalid delivery count of {count}"
            );
            let before = self.held.insert(*offset, (member.clone(), world.now + world.rules.lock));
            assert!(before.is_none_or(|(_, until)| until <= world.now), "{offset} has two holders");
        }
    }

    fn say(&mut self, world: &mut World, member: &ByteString, of: usize, verdict: u8) {
        let own = |(_, (holder, until)): &(&i64, &(ByteString, Duration))| holder == member && *until > world.now;
        let offsets: Vec<i64> = self.held.iter().filter(own).map(|(offset, _)| *offset).take(of).collect();
        let fate = [Some(Fate::Acknowledged), Some(Fate::Available), Some(Fate::Archived), None][usize::from(verdict)];
        let value = fate.map_or(Verdict::Renew, Verdict::Settle);
        let verdicts: Vec<_> = offsets.iter().map(|offset| Run { first: *offset, last: *offset, value }).collect();
        world.settle(member, &verdicts).expect("the member holds the records");
        for offset in offsets {
            let (holder, until) = self.held.remove(&offset).expect("the record is held");
            match fate {
                Some(fate) => drop(self.settling.insert(offset, (fate, holder, until))),
                None => drop(self.held.insert(offset, (holder, world.now + world.rules.lock))),
            }
        }
    }
}

/// Resolves the acknowledgements made before the save started.
fn on_saved(model: &mut Model, world: &mut World, asked: &BTreeSet<i64>, (reached, told): (bool, bool)) {
    world.saved(reached, told);
    for offset in asked {
        let Some((fate, holder, until)) = model.settling.remove(offset) else { continue };
        match (told, fate) {
            (true, Fate::Available) => {}
            (true, _) => drop(model.done.insert(*offset)),
            (false, _) => drop(model.held.insert(*offset, (holder, until))),
        }
    }
}

fn play(steps: Vec<Step>) {
    let mut world = World::new(RULES);
    let mut model = Model::default();
    let mut asked = BTreeSet::new();
    for step in steps {
        match step {
            Step::Append(size) => {
                let first = world.log_end();
                let last = first + (size - 1).max(0);
                world.log.push(Batch { first, last, is_readable: size > 0 });
                if size > 0 {
                    model.readable.extend(first..=last);
                }
            }
            Step::Fetch { member, records, exact } => {
                let member = member.to_string().into();
                let given = counts(&world.fetch(&member, records, exact));
                assert!(!exact || i64::try_from(given.len()).expect("few") <= records);
                model.check_given(&world, &member, &given);
            }
            Step::Say { member, of, verdict } => model.say(&mut world, &member.to_string().into(), of, verdict),
            Step::Gone(member) => {
                let member: ByteString = member.to_string().into();
                world.partition.release(&member, &world.rules);
                model.held.retain(|_, (holder, _)| *holder != member);
            }
            Step::Pause(seconds) => world.now += Duration::from_secs(seconds),
            Step::Save => {
                if world.saving.is_none() && world.save().is_some() {
                    asked = model.settling.keys().copied().collect();
                }
            }
            Step::Saved { reached, told } => {
                if world.saving.is_some() {
                    on_saved(&mut model, &mut world, &std::mem::take(&mut asked), (reached, told));
                }
            }
            Step::Elect => {
                world.elect();
                (model.held, model.settling) = Default::default();
                asked.clear();
            }
        }
    }
    finish(&mut world, &mut model);
}

/// After any history, one healthy member can consume all remaining records.
fn finish(world: &mut World, model: &mut Model) {
    world.now += RULES.lock * 2;
    world.saved(true, true);
    world.save();
    world.saved(true, true);
    (model.held, model.settling) = Default::default();
    let member = "last".into();
    for _ in 0..2_000 {
        let given = world.fetch(&member, 100, false);
        model.check_given(world, &member, &counts(&given));
        let accept = Verdict::Settle(Fate::Acknowledged);
        let verdicts: Vec<_> =
            given.iter().map(|run| Run { first: run.first, last: run.last, value: accept }).collect();
        world.settle(&member, &verdicts).expect("the member holds the records");
        world.save();
        world.saved(true, true);
        if world.known.start_offset == world.log_end() {
            return;
        }
    }
    panic!("the group is stuck at {} of {}", world.known.start_offset, world.log_end());
}

proptest! {
    #[test]
    fn a_record_has_one_holder_and_none_once_it_is_done_with(steps in prop::collection::vec(step(), 1..120)) {
        play(steps);
    }
}
