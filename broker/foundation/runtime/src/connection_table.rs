//! The connections of an HTTP port. A full port closes one to admit the next, so no client can lock out another.
//!
//! It closes the longest idle connection of the address that has the most. If nearly all of those have a request in
//! progress, it closes the one whose request is the oldest.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::resources::{Holder, Lease, Pool, Shortage};

/// The connections that each port can have even when other ports have used up the pool.
pub const RESERVED_CONNECTIONS: usize = 128;
/// So few connections may all be new, with requests that the server has yet to read. They are spared.
const FEW: usize = 16;
/// The buffers of the HTTP library and the connection's task, and what TLS adds.
const HTTP_BYTES: usize = 24 << 10;
const TLS_BYTES: usize = 16 << 10;
/// The part of [`HTTP_BYTES`] that a parked connection frees.
const BUFFER_BYTES: usize = 20 << 10;

pub struct ConnectionTable {
    /// The config key of the port's address.
    port: &'static str,
    limit: usize,
    connection_bytes: usize,
    pool: Pool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    connections: BTreeMap<u64, Connection>,
    all: Order,
    by_address: BTreeMap<IpAddr, Order>,
    by_count: BTreeSet<(usize, IpAddr)>,
    /// Counts events, to order them.
    sequence: u64,
    evictions: u64,
}

struct Connection {
    address: IpAddr,
    is_busy: bool,
    since: u64,
    evicted: CancellationToken,
    lease: Option<Lease>,
}

/// The ids of connections, by their last event.
#[derive(Default)]
struct Order {
    idle: BTreeMap<u64, u64>,
    busy: BTreeMap<u64, u64>,
}

impl Order {
    fn len(&self) -> usize {
        self.idle.len() + self.busy.len()
    }

    fn list(&mut self, connection: &Connection) -> &mut BTreeMap<u64, u64> {
        if connection.is_busy { &mut self.busy } else { &mut self.idle }
    }

    fn victim(&self) -> Option<u64> {
        let list = if self.idle.len() >= FEW.min(self.busy.len()) { &self.idle } else { &self.busy };
        list.values().next().copied()
    }
}

impl State {
    fn insert(&mut self, id: u64, mut connection: Connection) {
        self.sequence += 1;
        connection.since = self.sequence;
        self.reorder(connection.address, |order| order.list(&connection).insert(connection.since, id));
        self.connections.insert(id, connection);
    }

    fn remove(&mut self, id: u64) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        self.reorder(connection.address, |order| order.list(&connection).remove(&connection.since));
        Some(connection)
    }

    fn reorder(&mut self, address: IpAddr, change: impl Fn(&mut Order) -> Option<u64>) {
        change(&mut self.all);
        let own = self.by_address.entry(address).or_default();
        self.by_count.remove(&(own.len(), address));
        change(own);
        match own.len() {
            0 => _ = self.by_address.remove(&address),
            count => _ = self.by_count.insert((count, address)),
        }
    }

    fn evict(&mut self) -> Option<Connection> {
        let largest = self.by_count.last().filter(|(count, _)| *count > FEW.min(self.all.len() / 2));
        let order = largest.and_then(|(_, address)| self.by_address.get(address)).unwrap_or(&self.all);
        let victim = self.remove(order.victim()?)?;
        victim.evicted.cancel();
        self.evictions += 1;
        Some(victim)
    }
}

impl ConnectionTable {
    pub fn new(port: &'static str, limit: usize, has_tls: bool, pool: Pool) -> Arc<Self> {
        let connection_bytes = HTTP_BYTES + if has_tls { TLS_BYTES } else { 0 };
        Arc::new(Self { port, limit, connection_bytes, pool, state: Mutex::default() })
    }

    /// Adds a connection, in place of another if the port or the pool is full.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Slot {
        let holder = Holder::new(self.port, &address.to_string());
        let mut state = self.state.lock();
        let count = state.connections.len();
        let lacks_memory = count >= RESERVED_CONNECTIONS && self.pool.room(&holder) < self.connection_bytes;
        let victim = if count >= self.limit || lacks_memory { state.evict() } else { None };
        let is_charged = victim.as_ref().map_or(count >= RESERVED_CONNECTIONS, |victim| victim.lease.is_some());
        let lease = is_charged.then(|| self.pool.force(&holder, self.connection_bytes));
        let id = state.sequence;
        let evicted = CancellationToken::new();
        state.insert(id, Connection { address, is_busy: false, since: 0, evicted: evicted.clone(), lease });
        let closed = state.evictions;
        drop(state);
        if let Some(victim) = &victim {
            self.pool.record(Shortage::Evicted, u64::from(count < self.limit));
            if closed.is_power_of_two() {
                tracing::warn!(port = self.port, connections = count, limit = self.limit, client = %victim.address, closed, "an HTTP port is full, and closes old connections to admit new ones; check this client for leaked connections");
            }
        }
        Slot { table: self.clone(), id, holder, evicted, has_interrupted: victim.is_some_and(|it| it.is_busy) }
    }
}

/// A connection's place in the table, until this is dropped.
pub struct Slot {
    table: Arc<ConnectionTable>,
    id: u64,
    /// Names the port and the client's address.
    pub holder: Holder,
    /// Cancelled when the connection must close.
    pub evicted: CancellationToken,
    /// Whether it has replaced a connection with a request in progress.
    pub has_interrupted: bool,
}

impl Slot {
    /// Notes activity, and whether the server now works on a request.
    pub fn set_busy(&self, is_busy: bool) {
        let mut state = self.table.state.lock();
        if let Some(connection) = state.remove(self.id) {
            state.insert(self.id, Connection { is_busy, ..connection });
        }
    }

    /// Notes whether the connection waits without buffers.
    pub fn set_parked(&self, is_parked: bool) {
        if let Some(Connection { lease: Some(lease), .. }) = self.table.state.lock().connections.get_mut(&self.id) {
            lease.resize(self.table.connection_bytes - if is_parked { BUFFER_BYTES } else { 0 });
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.table.state.lock().remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::Resource;

    fn table(limit: usize, bytes: usize) -> Arc<ConnectionTable> {
        ConnectionTable::new("port", limit, false, Pool::new(Resource::Connections, bytes))
    }

    fn connect(table: &Arc<ConnectionTable>, host: u8, count: usize) -> Vec<Slot> {
        (0..count).map(|_| table.admit([127, 0, 0, host].into())).collect()
    }

    fn evicted(slots: &[Slot]) -> Vec<usize> {
        (0..slots.len()).filter(|at| slots[*at].evicted.is_cancelled()).collect()
    }

    #[test]
    fn the_largest_address_loses_its_longest_idle_connections() {
        let table = table(64, 0);
        let (small, large) = (connect(&table, 2, 4), connect(&table, 1, 60));
        large[0].set_busy(true);
        large[1].set_busy(false);
        let _new = connect(&table, 3, 2);
        assert_eq!((evicted(&small), evicted(&large)), (vec![], vec![2, 3]));
    }

    #[test]
    fn new_connections_outlast_slow_requests() {
        let table = table(64, 0);
        let slow = connect(&table, 1, 64);
        slow.iter().for_each(|slot| slot.set_busy(true));
        let new = connect(&table, 1, 3);
        assert_eq!((evicted(&slow), evicted(&new)), (vec![0, 1, 2], vec![]));
    }

    #[test]
    fn memory_limits_the_connections_beyond_the_reserve() {
        let table = table(1_000, 10 * HTTP_BYTES);
        let slots = connect(&table, 1, 500);
        assert_eq!(slots.len() - evicted(&slots).len(), RESERVED_CONNECTIONS + 8);
        drop(slots);
        assert_eq!((table.pool.used(), table.state.lock().by_address.len()), (0, 0));
    }
}
