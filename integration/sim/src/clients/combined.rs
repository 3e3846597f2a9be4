//! The clients that only combined runs have, and the ledger of what users have asked to remove.

pub(crate) mod configs;
pub(crate) mod maintenance;
pub(crate) mod moves;
pub(crate) mod purger;
pub(crate) mod schemas;
pub(crate) mod table;
pub(crate) mod topics;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::StdRng;

use goatq_traffic::Shared;
use goatq_traffic::checks::StoredRecord;
use goatq_traffic::client::Client;
use goatq_traffic::history::{PartitionKey, Value};

/// What has happened to one partition, besides the acknowledgements in the history.
#[derive(Debug, Clone, Default)]
pub(crate) struct Account {
    /// In time order: from this wall time on, a user's rule allows the removal of the records below this offset.
    removable: Vec<(i64, i64)>,
    /// The highest acknowledged DeleteRecords offset.
    pub(crate) removed: i64,
    /// The highest last stable offset that a replica has had.
    pub(crate) stable: i64,
    /// The last wall time at which a node did not have the topic.
    pub(crate) absent_ms: i64,
}

impl Account {
    /// Returns the offset below which records may have been removed by a time.
    pub(crate) fn removable_at(&self, time_ms: i64) -> i64 {
        self.removable.iter().take_while(|(from_ms, _)| *from_ms <= time_ms).last().map_or(0, |(_, offset)| *offset)
    }
}

pub(crate) type Accounts = BTreeMap<PartitionKey, Account>;

/// The state that the clients and checks of a combined run share.
pub(crate) struct Ledger {
    pub(crate) shared: Rc<Shared>,
    /// Has every partition that the run's features act on.
    pub(crate) accounts: RefCell<Accounts>,
    /// The records that a client read before it deleted them.
    pub(crate) purged: RefCell<BTreeMap<PartitionKey, BTreeMap<i64, StoredRecord>>>,
    /// The key and value at each offset of the compacted topic.
    pub(crate) table: RefCell<BTreeMap<i64, (u8, Option<Value>)>>,
    /// Whether reads are slow, logs move and the churn topics change. That outlasts the faults a little.
    pub(crate) is_racing: Cell<bool>,
    /// At which node and since when the worker of the churn queue waits for jobs that are committed.
    pub(crate) waiting_worker: Cell<Option<(i32, Duration)>>,
}

impl Ledger {
    pub(crate) fn new(shared: Rc<Shared>, partitions: impl IntoIterator<Item = PartitionKey>) -> Rc<Self> {
        let accounts = RefCell::new(partitions.into_iter().map(|key| (key, Account::default())).collect());
        Rc::new(Self {
            shared,
            accounts,
            purged: RefCell::default(),
            table: RefCell::default(),
            is_racing: Cell::new(true),
            waiting_worker: Cell::new(None),
        })
    }

    pub(crate) fn partitions(&self) -> Vec<PartitionKey> {
        self.accounts.borrow().keys().cloned().collect()
    }

    pub(crate) fn topics(&self) -> Vec<String> {
        self.partitions().into_iter().filter(|key| key.1 == 0).map(|key| key.0).collect()
    }

    /// Records that the records below an offset may be removed from a time on.
    pub(crate) fn allow_removal(&self, key: &PartitionKey, offset: i64, now_ms: i64) {
        let mut history = self.shared.history.borrow_mut();
        if offset > history.deleted_to(key) {
            history.deleted.insert(key.clone(), offset);
            self.accounts.borrow_mut().entry(key.clone()).or_default().removable.push((now_ms, offset));
        }
    }

    /// Returns a client once the topics exist. The number distinguishes its randomness from that of the others.
    async fn client(&self, number: u64) -> Client {
        Client::once_ready(&self.shared, StdRng::seed_from_u64(self.shared.seed ^ (number << 32))).await
    }

    fn note(&self, event: std::fmt::Arguments<'_>) {
        self.shared.history.borrow_mut().trace.note(self.shared.now(), event);
    }
}
