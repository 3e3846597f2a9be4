//! What a fetch may use of the node's memory. Followers have pools of their own.

use std::sync::Arc;

use goatq_net::CloseReason;
use goatq_partition::fetch::session::{Owner, PARTITION_BYTES};
use goatq_runtime::budget::MemoryBudget;
use goatq_runtime::purgatory::Purgatory;
use goatq_runtime::resources::{Holder, Lease, Resource, Shortage};
use parking_lot::Mutex;

use crate::RequestContext;

/// A response takes at most this part of its client's room. Responses thus shrink as slow readers fill the pool, and
/// many of those fit before anyone waits.
const CONSUMER_PART: usize = 16;
/// Followers are few.
const FOLLOWER_PART: usize = 4;
/// A fetch may name this many partitions on the smallest node.
const MIN_PARTITION_LIMIT: usize = 100_000;

pub(super) struct FetchMemory<'a> {
    cx: &'a RequestContext,
    holder: Holder,
    is_follower: bool,
    /// For the records in the response.
    pub(super) budget: MemoryBudget,
    pub(super) purgatory: &'a Arc<Purgatory>,
}

/// Keeps a connection's newest session from counting as abandoned.
#[derive(Clone, Default)]
struct CurrentSession(Arc<Mutex<Arc<()>>>);

impl<'a> FetchMemory<'a> {
    pub(super) fn new(cx: &'a RequestContext, is_follower: bool) -> Self {
        let fetch = &cx.node.fetch;
        let holder = cx.holder();
        let budget = fetch.response_budget(is_follower, &holder);
        Self { cx, holder, is_follower, budget, purgatory: fetch.purgatory_of(is_follower) }
    }

    /// Returns the most bytes of records to read. The first batch may exceed it.
    pub(super) fn max_bytes(&self) -> i32 {
        let part = if self.is_follower { FOLLOWER_PART } else { CONSUMER_PART };
        i32::try_from((self.budget.available() / part).max(goatq_net::ALLOWANCE)).unwrap_or(i32::MAX)
    }

    /// Leases the state that a fetch keeps for its partitions while it waits for records. Returns `None` if it must not
    /// wait: waiting fetches may fill only half of the request pool, because producers need the rest.
    ///
    /// # Errors
    /// The state would not fit into the whole pool.
    pub(super) fn lease_wait(&self, partitions: usize) -> Result<Option<Lease>, CloseReason> {
        let pool = self.cx.node.metrics.resources.pool(Resource::Requests);
        let bytes = partitions.saturating_mul(PARTITION_BYTES);
        if partitions > MIN_PARTITION_LIMIT && bytes > pool.limits().hard {
            return Err(CloseReason::InvalidRequest(format!("{partitions} partitions: {}", pool.refuse(bytes))));
        }
        if self.is_follower || bytes <= goatq_net::ALLOWANCE {
            return Ok(Some(pool.force(&self.holder, 0)));
        }
        if !pool.has_plenty(pool.held_by(&self.holder) / 4 + bytes) {
            pool.record(Shortage::Delayed, 1);
            return Ok(None);
        }
        Ok(Some(pool.force(&self.holder, bytes)))
    }

    /// Returns the owner of a new session. The connection's previous session is abandoned from now on.
    pub(super) fn session_owner(&self) -> Owner {
        let extensions = &self.cx.connection.extensions;
        extensions.keep(CurrentSession::default);
        let token = Arc::new(());
        let connection = Arc::downgrade(&token);
        *extensions.get::<CurrentSession>().unwrap_or_default().0.lock() = token;
        Owner { holder: self.holder.clone(), connection: Some(connection) }
    }
}
