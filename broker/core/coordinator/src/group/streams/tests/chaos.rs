//! Members come and go while responses are lost, writes fail and the coordinator moves. The group's invariants must hold
//! for the tasks that members believe they have, and the group must converge afterwards.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::App;
use crate::runtime::log::WriteError;

const MEMBERS: [&str; 6] = ["a1", "a2", "a3", "b1", "b2", "c1"];

#[test]
fn no_task_runs_twice() {
    for seed in 0..40 {
        let rng = &mut StdRng::seed_from_u64(seed);
        let partitions = rng.random_range(1..10);
        let mut app = App::new(partitions, 1);
        app.settings.offloads_assignor = seed % 2 == 0;
        app.heartbeat(MEMBERS[0]);
        for _ in 0..250 {
            app.shard.log.fail_appends(rng.random_bool(0.1).then_some(WriteError::TooLarge));
            let member = MEMBERS[rng.random_range(0..MEMBERS.len())];
            match rng.random_range(0..30) {
                0 => app.shard.reload(),
                1 => app.settings.standby_replicas = rng.random_range(0..3),
                2 => drop(app.members.remove(member)),
                3..5 => drop(app.send(member, |request| request.member_epoch = -1)),
                5..8 => drop(app.call(app.request(member))),
                8..10 => app.shard.advance(Duration::from_secs(rng.random_range(1..15))),
                10..14 => _ = app.shard.run_jobs(),
                _ => drop(app.send(member, |_| {})),
            }
            let (mut active, mut by_process) = (BTreeSet::new(), BTreeSet::new());
            for (id, (_, tasks)) in app.members.iter().filter(|(id, _)| app.group().members.contains_key(id.as_str())) {
                assert!(tasks.active.iter().all(|task| active.insert(task)), "seed {seed}: {:?}", app.members);
                let mut held = tasks.active.iter().chain(&tasks.standby);
                assert!(held.all(|task| by_process.insert((&id[..1], task))), "seed {seed}: {:?}", app.members);
            }
        }
        app.shard.log.fail_appends(None);
        app.converge(&MEMBERS);
        let active: usize = MEMBERS.iter().map(|member| app.task_counts(member).0).sum();
        assert_eq!(active, partitions as usize, "seed {seed}");
    }
}
