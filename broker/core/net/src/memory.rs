//! What a connection holds of the node's memory pools, and when it is closed to free them.
//!
//! 1. A client's connection leases a fixed amount, which covers [`ALLOWANCE`] bytes of requests and of responses. So
//!    heartbeats, commits and small records pass, however full the other pools are.
//! 2. Other nodes use the replication pool, which clients cannot take. The first request shows who a peer is, so a node
//!    at its limit still accepts some connections on probation.
//! 3. While anyone waits for a pool, a client that holds some of it and stalls is closed.

use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::budget::{Charge, MemoryBudget};
use goatq_runtime::resources::{Holder, Lease, Pool, Resource, Resources, SharedBuffers, Shortage};
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};

use super::close::CloseReason;
use super::info::ConnectionInfo;
use super::service::{Chunk, Peer, Reply};

/// The bytes of requests in flight, and of one response, that a connection's own lease covers.
pub const ALLOWANCE: usize = 4 << 10;
/// A connection's task, state and small buffers, with both allowances. TLS doubles it.
const CONNECTION_BYTES: usize = 16 << 10;
/// What connections on probation may hold in a full pool, and so may those of an operator.
const SPARE_BYTES: usize = 64 * CONNECTION_BYTES;
/// What a TLS connection buffers of a response: a piece of a file, and its encrypted copy.
const TLS_BUFFER_BYTES: usize = 512 << 10;
/// How long a connection on probation may take to show that it comes from another node.
const PROBATION: Duration = Duration::from_secs(3);
/// How long the largest holder may stall while others wait. Other clients get twice as long.
const STALL_GRACE: Duration = Duration::from_secs(3);
/// How long a slow transfer may take while others wait. This is the default request timeout of Kafka's clients.
const SLOW_GRACE: Duration = Duration::from_secs(30);

/// The memory that the connections of one server share.
#[derive(Debug)]
pub(super) struct ServerMemory {
    pub(super) requests: MemoryBudget,
    /// Absent on controller listeners, which count only their requests.
    pools: Option<NodePools>,
    pub(super) buffers: SharedBuffers,
    log: SharedLogLimiter,
}

#[derive(Debug)]
struct NodePools {
    connections: Pool,
    responses: Pool,
    replication: MemoryBudget,
}

impl ServerMemory {
    pub(super) fn new(requests: MemoryBudget, resources: Option<&Resources>) -> Self {
        let pools = resources.map(|resources| NodePools {
            connections: resources.pool(Resource::Connections).clone(),
            responses: resources.pool(Resource::Responses).clone(),
            replication: MemoryBudget::of(resources.pool(Resource::Replication)),
        });
        let requests = resources.map_or(requests, |resources| MemoryBudget::of(resources.pool(Resource::Requests)));
        Self { requests, pools, buffers: SharedBuffers::default(), log: SharedLogLimiter::default() }
    }

    /// Returns whether a further connection fits, if only on probation. Some do even after the limit was lowered.
    pub(super) fn may_accept(&self) -> bool {
        self.pools.as_ref().is_none_or(|NodePools { connections, .. }| {
            connections.used() < connections.limit() || connections.held_by(&unidentified()) < SPARE_BYTES
        })
    }
}

fn unidentified() -> Holder {
    Holder::new("", "(no-request-yet)")
}

/// The memory of one connection.
pub(super) struct ConnectionMemory {
    server: Arc<ServerMemory>,
    pub(super) requests: MemoryBudget,
    holder: Holder,
    is_identified: bool,
    lease: Option<Lease>,
    has_tls: bool,
    exceeds_max_connections: bool,
    is_on_probation: bool,
}

impl ConnectionMemory {
    pub(super) fn new(server: &Arc<ServerMemory>, has_tls: bool, exceeds_max_connections: bool) -> Self {
        let holder = unidentified();
        let bytes = if has_tls { 2 * CONNECTION_BYTES } else { CONNECTION_BYTES };
        let pool = server.pools.as_ref().map(|pools| &pools.connections);
        Self {
            is_on_probation: exceeds_max_connections || pool.is_some_and(|pool| pool.room(&holder) < bytes),
            lease: pool.map(|pool| pool.force(&holder, bytes)),
            requests: server.requests.for_holder(&holder),
            server: Arc::clone(server),
            holder,
            is_identified: false,
            has_tls,
            exceeds_max_connections,
        }
    }

    pub(super) fn is_identified(&self) -> bool {
        self.is_identified
    }

    pub(super) fn is_on_probation(&self) -> bool {
        self.is_on_probation
    }

    pub(super) fn allowance(&self) -> usize {
        if self.server.pools.is_some() { ALLOWANCE } else { 0 }
    }

    /// Charges the connection to its peer from now on.
    ///
    /// # Errors
    /// The peer is a client, and has no room for another connection.
    pub(super) fn identify(&mut self, peer: Peer, info: &ConnectionInfo) -> Result<(), CloseReason> {
        self.holder = info.latest_holder();
        self.is_identified = true;
        self.is_on_probation = false;
        self.requests = self.requests.for_holder(&self.holder);
        let Some(pools) = &self.server.pools else { return Ok(()) };
        let bytes = self.lease.take().map_or(0, |lease| lease.bytes());
        if peer == Peer::Node {
            info.set_node();
            self.requests = pools.replication.for_holder(&self.holder);
            return Ok(());
        }
        let pool = &pools.connections;
        if peer == Peer::Operator && (pool.used() < pool.limit() || pool.held_by(&self.holder) < SPARE_BYTES) {
            self.lease = Some(pool.force(&self.holder, bytes));
            return Ok(());
        }
        self.lease = pool.try_lease(&self.holder, bytes);
        if self.lease.is_none() || self.exceeds_max_connections { Err(self.refuse(info)) } else { Ok(()) }
    }

    /// Ends a probation that has lasted too long.
    pub(super) fn check_probation(&self, age: Duration, info: &ConnectionInfo) -> Option<CloseReason> {
        (self.is_on_probation && age >= PROBATION && info.node.get().is_none()).then(|| self.refuse(info))
    }

    fn refuse(&self, info: &ConnectionInfo) -> CloseReason {
        match &self.server.pools {
            Some(pools) if !self.exceeds_max_connections => self.close(&pools.connections, Shortage::Refused, info),
            _ => {
                log_limited!(self.server.log, warn, peer = %info.peer, client = %self.holder, "connection rejected: too many connections (max.connections)");
                CloseReason::Broken(std::io::ErrorKind::ConnectionRefused)
            }
        }
    }

    fn close(&self, pool: &Pool, shortage: Shortage, info: &ConnectionInfo) -> CloseReason {
        pool.record(shortage, 1);
        let name = pool.resource().name();
        log_limited!(self.server.log, warn, peer = %info.peer, client = %self.holder, "connection closed: the memory for {name} is exhausted; correct the client, add memory, or raise {name} in memory.limits");
        CloseReason::Broken(std::io::ErrorKind::OutOfMemory)
    }

    /// Makes a response's charge match what it holds.
    ///
    /// # Errors
    /// Only a fetch can wait for room beforehand. Another large response is dropped if the pool has overflowed and its
    /// client holds much of it, or if the pool holds twice its limit.
    pub(super) fn charge(&self, reply: &mut Reply, info: &ConnectionInfo) -> Result<(), CloseReason> {
        let Some(pools) = &self.server.pools else { return Ok(()) };
        let in_memory = reply.chunks.iter().filter(|chunk| matches!(chunk, Chunk::Memory(_)));
        let mut bytes: usize = in_memory.map(Chunk::len).sum();
        if self.has_tls {
            bytes += reply.chunks.iter().map(Chunk::len).sum::<usize>().min(TLS_BUFFER_BYTES);
        }
        match &mut reply.charge {
            Some(charge) => charge.lease_mut().resize(bytes),
            None if bytes <= ALLOWANCE => {}
            None if info.is_node() => reply.charge = Some(pools.replication.pool().force(&self.holder, bytes).into()),
            None => {
                let pool = &pools.responses;
                let excess = pool.used().saturating_sub(pool.limit());
                let is_over = excess > pool.limit() || (excess > 0 && pool.held_by(&self.holder) > pool.limit() / 2);
                if is_over && bytes > 4 * CONNECTION_BYTES {
                    return Err(self.close(pool, Shortage::Refused, info));
                }
                reply.charge = Some(pool.force(&self.holder, bytes).into());
            }
        }
        Ok(())
    }

    /// Closes the connection if others need the memory of its unfinished request or response.
    pub(super) fn evict(&self, charge: &Charge, delay: Delay, info: &ConnectionInfo) -> Option<CloseReason> {
        let pool = charge.lease().pool();
        let holder = charge.lease().holder();
        let is_needed = || pool.waiting() > 0 || pool.used() > pool.limit().saturating_add(charge.bytes());
        let is_evicted = self.server.pools.is_some()
            && delay.is_too_long(|| pool.largest().as_ref() == Some(holder))
            && (!info.is_node() || delay.stalled >= STALL_GRACE)
            && is_needed();
        is_evicted.then(|| self.close(pool, Shortage::Evicted, info))
    }
}

/// How long a transfer has waited for the peer.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Delay {
    total: Duration,
    /// Since its last progress.
    stalled: Duration,
}

impl Delay {
    fn is_too_long(self, is_largest: impl FnOnce() -> bool) -> bool {
        self.total >= SLOW_GRACE || self.stalled >= 2 * STALL_GRACE || (self.stalled >= STALL_GRACE && is_largest())
    }
}

/// Follows the transfers in one direction of a connection from tick to tick.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    last: Option<(Position, Duration)>,
    delay: Delay,
}

/// How far an unfinished transfer has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    /// The connection's requests so far. A change shows that a transfer has ended.
    pub(super) requests: u64,
    pub(super) bytes: u64,
}

impl Transfer {
    /// Returns the delay, if the transfer was already unfinished at the previous tick.
    pub(super) fn on_tick(&mut self, position: Option<Position>, now: Duration) -> Option<Delay> {
        let last = std::mem::replace(&mut self.last, position.map(|position| (position, now)));
        let delay = std::mem::take(&mut self.delay);
        let ((before, then), position) = last.zip(position).filter(|((old, _), new)| old.requests == new.requests)?;
        let elapsed = now.saturating_sub(then);
        let stalled = if before == position { delay.stalled + elapsed } else { Duration::ZERO };
        self.delay = Delay { total: delay.total + elapsed, stalled };
        Some(self.delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_holder_is_evicted_first_and_progress_earns_time() {
        let evicted_at = |position: fn(u64) -> Position, is_largest| {
            let mut transfer = Transfer::default();
            (0..100).find(|second| {
                let delay = transfer.on_tick(Some(position(*second)), Duration::from_secs(*second));
                delay.is_some_and(|delay| delay.is_too_long(|| is_largest))
            })
        };
        assert_eq!(evicted_at(|_| Position { requests: 1, bytes: 9 }, true), Some(3));
        assert_eq!(evicted_at(|_| Position { requests: 1, bytes: 9 }, false), Some(6));
        assert_eq!(evicted_at(|second| Position { requests: 1, bytes: second }, true), Some(30));
        assert_eq!(evicted_at(|second| Position { requests: second / 20, bytes: second }, true), None);
    }
}
