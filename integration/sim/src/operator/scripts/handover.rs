//! Scripts for planned changes of the leader while a producer writes with `acks=1`.
//!
//! The follower that would take over gets no records, but stays in the ISR. The other follower keeps up, so no
//! acknowledged record may be lost. A fourth node is the only voter.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use goatq_protocol::ErrorCode;
use goatq_protocol::message::elect_leaders::ElectLeadersRequest;
use goatq_protocol::record::BatchOptions;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::{LOAD, mover};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::{ensure, finish};
use crate::clients::combined::maintenance;
use crate::lasting::log_lines::has_logged;
use crate::machine::{DiskMode, host};
use crate::operator::steps::{batch, topic};
use crate::operator::{Run, load};
use crate::scenario::require;
use crate::simulation::{Options, Report};

const VOTER: i32 = 1;
const LEADER: i32 = 2;
const LAGGING: i32 = 3;
const COMPLETE: i32 = 4;
const REPLICAS: [i32; 3] = [LEADER, LAGGING, COMPLETE];
const PRODUCE_INTERVAL: Duration = Duration::from_millis(40);

/// A name, whether the controller restores preferred leaders, and the change.
type Script = (&'static str, bool, fn(&mut Run) -> Result<(), String>);

pub(super) const SCRIPTS: [Script; 7] = [
    ("a stop beside a lagging follower", false, stop),
    ("maintenance beside a lagging follower", false, maintain),
    ("a leader is removed beside a lagging follower", false, |run| reassign_away(run, vec![LAGGING, COMPLETE])),
    ("a leader is replaced beside a lagging follower", false, |run| reassign_away(run, vec![LAGGING, COMPLETE, VOTER])),
    ("an operator's election of a lagging follower", false, operator_election),
    ("an automatic election of a lagging follower", true, automatic_election),
    ("only a lagging follower keeps its replica", false, reassign_to_lagging),
];

pub(super) fn run((name, restores_leaders, change): Script, seed: u64, options: Options) -> (Report, String) {
    let mut run = Run::assemble(StdRng::seed_from_u64(seed), options, COMPLETE, VOTER, DiskMode::Reliable);
    run.configure(&[
        ("replica.lag.time.max.ms", "30000"),
        ("replica.socket.timeout.ms", "30000"),
        ("controlled.shutdown.max.wait.ms", "0"),
        ("auto.leader.rebalance.enable", &restores_leaders.to_string()),
        ("leader.imbalance.check.interval.seconds", "2"),
    ]);
    let outcome = under_load(&mut run, change);
    (Report::new(seed, &run.shared, run.sim.elapsed(), 1, outcome), name.to_owned())
}

fn under_load(run: &mut Run, change: fn(&mut Run) -> Result<(), String>) -> Result<(), String> {
    run.reach("the cluster has started", Run::is_in_sync)?;
    run.create(vec![topic(LOAD, &REPLICAS, &[])])?;
    let producer = Rc::new(Producer::default());
    let writes = producer.clone().write(run.new_client(), run.now_ms());
    run.sim.client("producer", writes);
    producer.await_more(run, 3)?;
    run.sim.hold(host(LEADER), host(LAGGING));
    let missed = run.rng.random_range(4..20);
    producer.await_more(run, missed)?;
    require(end_of(run, LAGGING) < end_of(run, COMPLETE), "one follower lacks acknowledged records")?;

    change(run)?;
    release(run)?;
    producer.await_more(run, 3)?;
    producer.is_stopping.set(true);
    run.reach("the producer has stopped", |_| Rc::strong_count(&producer) == 1)?;
    run.reach("all records are committed", |run| {
        let Some(assigned) = run.assignment(LOAD) else { return false };
        let end = end_of(run, assigned.leader);
        assigned.replicas.iter().all(|id| run.replica(*id, LOAD).map(|it| it.high_watermark()) == end)
    })?;
    run.shared
        .history
        .borrow_mut()
        .acked
        .insert((LOAD.to_owned(), 0), producer.acknowledged.take().into_iter().collect());
    finish(run)
}

/// Ends the stall once the lagging follower knows the current leader. If it still followed the old one, the records in
/// flight would hide a wrong choice.
fn release(run: &mut Run) -> Result<(), String> {
    run.reach("the lagging follower has applied the leader", |run| {
        let applied = run.replica(LAGGING, LOAD).map(|it| it.leader());
        applied == run.assignment(LOAD).map(|it| (it.leader, it.leader_epoch))
    })?;
    run.sim.release(host(LEADER), host(LAGGING));
    Ok(())
}

fn stop(run: &mut Run) -> Result<(), String> {
    run.machine(LEADER).stop();
    await_successor(run)?;
    run.reach("the leader has stopped", |run| run.machine(LEADER).node().is_none())?;
    run.start_one(LEADER);
    Ok(())
}

fn maintain(run: &mut Run) -> Result<(), String> {
    let request = maintenance::request(&LEADER.to_string());
    run.client(async move |mut client| client.request(VOTER, &request, 1).await.ok())?;
    await_successor(run)
}

fn reassign_away(run: &mut Run, replicas: Vec<i32>) -> Result<(), String> {
    reassign(run, replicas)?;
    await_successor(run)
}

fn reassign_to_lagging(run: &mut Run) -> Result<(), String> {
    let shared = run.shared.clone();
    let mut client = run.new_client();
    run.sim.client("operator", async move {
        mover::reassign(&shared, &mut client, (LOAD, 0), vec![LAGGING]).await;
        Ok(())
    });
    run.pause(3_000)?;
    release(run)?;
    run.reach("the only replica leads", |run| leader_of(run) == LAGGING)
}

fn operator_election(run: &mut Run) -> Result<(), String> {
    reassign(run, vec![LAGGING, LEADER, COMPLETE])?;
    let refusal = elect(run)?;
    if refusal == 0 {
        // The final check names the records that this has cost.
        return Ok(());
    }
    ensure(refusal == ErrorCode::PreferredLeaderNotAvailable.code(), "the election has failed otherwise")?;
    require(is_lagging_in_sync(run), "the preferred replica is in sync")?;
    release(run)?;
    ensure(elect(run)? == 0, "a replica that has caught up was not elected")
}

fn automatic_election(run: &mut Run) -> Result<(), String> {
    reassign(run, vec![LAGGING, LEADER, COMPLETE])?;
    run.reach("the election is due", |run| has_logged("put off the election") || leader_of(run) != LEADER)?;
    release(run)?;
    run.reach("the preferred replica leads", |run| leader_of(run) == LAGGING)
}

fn await_successor(run: &mut Run) -> Result<(), String> {
    run.reach("the leadership has moved", |run| leader_of(run) != LEADER)?;
    require(is_lagging_in_sync(run), "the lagging follower could have taken over")
}

/// The response may come after the client's timeout, because it follows the drain.
fn reassign(run: &mut Run, replicas: Vec<i32>) -> Result<(), String> {
    let shared = run.shared.clone();
    run.client(async move |mut client| mover::reassign(&shared, &mut client, (LOAD, 0), replicas).await).map(drop)
}

/// Returns the error code of the partition's preferred election.
fn elect(run: &mut Run) -> Result<i16, String> {
    let request = ElectLeadersRequest { topic_partitions: None, timeout_ms: 5_000, ..Default::default() };
    let limit = Duration::from_secs(5);
    let response = run.client(async move |mut client| client.request_within(limit, VOTER, &request, 2).await.ok())?;
    let topic = response.and_then(|it| it.replica_election_results.into_iter().find(|topic| topic.topic == LOAD));
    Ok(topic.ok_or("the election has no result")?.partition_result[0].error_code)
}

fn leader_of(run: &Run) -> i32 {
    run.assignment(LOAD).map_or(LEADER, |it| it.leader)
}

fn is_lagging_in_sync(run: &Run) -> bool {
    run.assignment(LOAD).is_some_and(|it| it.isr.contains(&LAGGING))
}

fn end_of(run: &Run, id: i32) -> Option<i64> {
    run.replica(id, LOAD).map(|it| it.log_end_offset())
}

#[derive(Default)]
struct Producer {
    acknowledged: RefCell<Vec<(Value, i64)>>,
    is_stopping: Cell<bool>,
}

impl Producer {
    /// Writes steadily with `acks=1`. After a failure it tries the next node.
    async fn write(self: Rc<Self>, mut client: Client, timestamp: i64) -> turmoil::Result {
        let mut node = LEADER;
        for number in (0..u32::MAX).take_while(|_| !self.is_stopping.get()) {
            let value = Value { producer: 0, number };
            let records = batch(BatchOptions::default(), timestamp, &[value]);
            match load::send_with_acks(&mut client, node, &(LOAD.to_owned(), 0), records, 1).await {
                Some(offset) => self.acknowledged.borrow_mut().push((value, offset)),
                None => node = node % COMPLETE + 1,
            }
            tokio::time::sleep(PRODUCE_INTERVAL).await;
        }
        Ok(())
    }

    fn await_more(&self, run: &mut Run, records: usize) -> Result<(), String> {
        let target = self.acknowledged.borrow().len() + records;
        run.reach("the producer has written more", |_| self.acknowledged.borrow().len() >= target)
    }
}
