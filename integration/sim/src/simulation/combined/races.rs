//! What every combined run has so that reads race with changes of their logs.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use goatq_traffic::client::Client;
use goatq_traffic::committer::{self, Commits};
use goatq_traffic::{ClientFuture, creator};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::time::sleep;

use super::{CombinedRun, Feature};
use crate::clients::churn::{self, Churn};
use crate::clients::combined::{Ledger, moves};
use crate::delays;
use crate::machine::{DATA, Machine, SECOND_DATA};

/// How long the races outlast the faults, during which some clusters serve few reads.
const OVERTIME: Duration = Duration::from_millis(2_500);
/// The largest batch that fits the budgets of a scarce run.
const SCARCE_BATCH_BYTES: usize = 8 << 10;
/// With the most metadata that a broker allows, a commit is large enough for the tail cache to split it.
const COMMITS: Commits = Commits { group: "bookmarks", topic: "bookmarked", metadata_bytes: 4_096 };

/// Delays reads and jobs, and makes most reads miss the caches. In most runs, one node keeps its whole tail cache.
pub(super) fn prepare(machines: &[Arc<Machine>], has_moves: bool, rng: &mut StdRng) {
    delays::start(rng.random());
    let caching = rng.random_range(0..=machines.len());
    for (index, machine) in machines.iter().enumerate() {
        machine.disk().set_uncached(rng.random_range(50..=100));
        let mut state = machine.state.lock();
        state.has_second_disk = has_moves;
        let settings = &mut state.operator.settings;
        settings.push(("log.retention.check.interval.ms", rng.random_range(300..700).to_string()));
        settings.push(("log.cleaner.backoff.ms", rng.random_range(400..1_000).to_string()));
        if index != caching {
            settings.push(("log.tail.cache.bytes", if rng.random_bool(0.7) { "0" } else { "65536" }.to_owned()));
        }
        if has_moves {
            settings.push(("log.dirs", format!("{DATA},{SECOND_DATA}")));
        }
    }
}

async fn end_races(ledger: &Ledger) {
    while !ledger.shared.draining() {
        sleep(Duration::from_millis(100)).await;
    }
    sleep(OVERTIME).await;
    ledger.is_racing.set(false);
    delays::heal();
}

impl CombinedRun {
    /// Returns the clients, which count as working until they finish.
    pub(super) fn racing_clients(&mut self) -> ClientFuture {
        let ledger = self.ledger.clone();
        let may_tier = self.has(Feature::Tiering);
        let has_moves = self.has(Feature::DiskMoves);
        let max_batch_bytes = if self.has(Feature::Scarcity) { SCARCE_BATCH_BYTES } else { churn::MAX_BATCH_BYTES };
        let rng = &mut self.simulation.rng;
        let [stream, queue] =
            churn::TOPICS.map(|name| Churn::draw(ledger.clone(), name, rng.random(), may_tier, max_batch_bytes));
        let mut client = Client::new(&ledger.shared, StdRng::seed_from_u64(rng.random()));
        ledger.shared.working.update(|working| working + 1);
        Box::pin(async move {
            let mut clients = FuturesUnordered::new();
            clients.extend([stream, queue].map(|topic| topic.run().boxed_local()));
            clients.push(Box::pin(async {
                creator::create(&ledger.shared, &mut client, (COMMITS.topic, &[]), 1).await;
                committer::commit_until_drained(&ledger.shared, &mut client, COMMITS).await;
            }));
            clients.push(Box::pin(moves::move_coordinators(&ledger)));
            clients.push(Box::pin(end_races(&ledger)));
            if has_moves {
                clients.push(Box::pin(moves::move_logs(&ledger)));
                clients.push(Box::pin(moves::move_awaited_log(&ledger)));
            }
            clients.count().await;
            ledger.shared.working.update(|working| working - 1);
        })
    }
}
