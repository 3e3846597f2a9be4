//! Ends a run with a mirror: the primary follows the promoted standby while its nodes crash, and takes over again.
//!
//! Every replica must then have the standby's records and no others, and every node the standby's users. The client
//! checks the group offsets and the schema ids.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use goatq_metadata::image::ConfigKind;
use goatq_traffic::checks::{Replicas, TxnRole};
use rand::RngExt;

use super::Simulation;
use super::combined::read_from_start;
use super::mirror::is_settled;
use crate::clients::fail_back::{FailBack, NEW_USER, Phase};
use crate::clients::mirror::MirrorOperator;
use crate::invariants::{self, NodeView};
use crate::machine::CrashKind;
use crate::nemesis::{Fault, Injection};

/// A mirror adds multiples of this to producer ids.
const PRODUCER_ID_SHIFT: i64 = 1 << 48;

impl Simulation {
    /// Compares `topics`, and returns the primary's logs unless the promotion has reported a gap.
    pub(super) fn fail_back(&mut self, topics: &[String], has_schemas: bool) -> Result<Option<Replicas>, String> {
        self.damage = None;
        self.invariants = invariants::despite_truncation();
        let fail_back = Rc::new(FailBack {
            shared: self.shared.clone(),
            standby: self.standby_ids(),
            has_schemas,
            operator: MirrorOperator::new(self.shared.config.nodes.clone()),
            phase: Cell::new(Phase::Diverging),
        });
        let client = fail_back.clone();
        self.sim.client("fail-back", async move { Ok(client.run().await?) });
        self.run_until("both clusters have changed", |_| fail_back.phase.get() >= Phase::Reversing)?;
        for _ in 0..2 {
            let due = self.sim.elapsed() + Duration::from_millis(self.rng.random_range(0..800));
            self.run_until("a crash is due", |simulation| simulation.sim.elapsed() >= due)?;
            let victim = self.machines[self.rng.random_range(0..self.machines.len())].id;
            let how = if self.page_cache || self.rng.random() { CrashKind::Kill } else { CrashKind::PowerCut };
            let duration = Duration::from_millis(self.rng.random_range(10..2_000));
            self.inject(Injection { fault: Fault::Crash(victim, how), duration });
        }
        self.run_until("the mirror is reversed", |_| fail_back.phase.get() >= Phase::Following)?;
        self.run_until("the primary has taken over", |_| fail_back.phase.get() == Phase::Checked)?;
        self.run_until("both clusters are stable", |simulation| {
            is_settled(&simulation.machines, |topic| topics.iter().any(|it| it == topic))
                && simulation.is_standby_settled()
        })?;
        let primary = self.nodes();
        compare(&self.standby_nodes(), &primary, topics)
            .map_err(|problem| format!("after the fail-back, {problem}"))?;
        let is_whole = fail_back.operator.gaps.borrow().is_empty();
        is_whole.then(|| read_from_start(&primary)).transpose()
    }
}

fn compare(standby: &[NodeView], primary: &[NodeView], topics: &[String]) -> Result<(), String> {
    for view in primary {
        let image = view.node.image();
        let users: Vec<_> = image.configs.of_kind(ConfigKind::ScramUser).map(|(user, _)| &user.name).collect();
        if users != [NEW_USER] {
            return Err(format!("node {} has the users {users:?}", view.id));
        }
    }
    // Each replica applies retention and tiering by itself.
    let mut starts = BTreeMap::new();
    for replica in standby.iter().chain(primary).flat_map(|view| view.node.partitions().all()) {
        let start = starts.entry((replica.topic().to_owned(), replica.index())).or_default();
        *start = replica.log().log_start_offset().max(replica.log_start_offset()).max(*start);
    }
    invariants::mirror::check(&read(standby, topics)?, &read(primary, topics)?, &starts, true)
}

fn read(nodes: &[NodeView], topics: &[String]) -> Result<Replicas, String> {
    let mut logs = read_from_start(nodes)?;
    logs.retain(|key, _| topics.contains(&key.0));
    let records = logs.values_mut().flat_map(BTreeMap::values_mut).flat_map(|replica| replica.records.values_mut());
    for TxnRole::Data(id) | TxnRole::Commit(id) | TxnRole::Abort(id) in records.flat_map(|it| &mut it.txn_role) {
        *id %= PRODUCER_ID_SHIFT;
    }
    Ok(logs)
}
