//! Who holds how much of a pool, and who may take more.
//!
//! A client may grow until it holds [`CLIENT_FACTOR`] times what is left. Alone it can therefore use 80 % of a pool.
//! As the pool fills, the client that holds the most is stopped first, and smaller ones still find room. The same rule
//! with [`PRINCIPAL_FACTOR`] stops a principal that uses many client ids.

use std::collections::{BTreeMap, BTreeSet};

use super::Holder;

const CLIENT_FACTOR: usize = 4;
const PRINCIPAL_FACTOR: usize = 15;
/// A client's entries in a ledger, without its names.
const CLIENT_BYTES: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) limit: usize,
    used: usize,
    /// The memory of the ledger itself.
    pub(super) own_bytes: usize,
    principals: BTreeMap<Box<str>, Principal>,
}

#[derive(Debug, Default)]
struct Principal {
    held: usize,
    clients: BTreeMap<Holder, usize>,
    by_size: BTreeSet<(usize, Holder)>,
}

/// What a client's principal holds in all, and what the client holds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Holding {
    pub(super) principal: usize,
    pub(super) client: usize,
}

impl Ledger {
    pub(super) fn used(&self) -> usize {
        self.used
    }

    pub(super) fn free(&self) -> usize {
        self.limit.saturating_sub(self.used)
    }

    pub(super) fn holding(&self, holder: &Holder) -> Holding {
        let Some(principal) = self.principals.get(holder.principal()) else { return Holding::default() };
        Holding { principal: principal.held, client: principal.clients.get(holder).copied().unwrap_or(0) }
    }

    /// Returns an equal holder that shares its names with the client's other leases.
    pub(super) fn shared(&self, holder: &Holder) -> Holder {
        let known = self.principals.get(holder.principal()).and_then(|it| it.clients.get_key_value(holder));
        known.map_or(holder, |(known, _)| known).clone()
    }

    /// Returns the most that `holder` may add now.
    pub(super) fn room(&self, holder: &Holder) -> usize {
        // The largest `more` with `held + more <= factor * (free - more)`.
        let room = |held, factor: usize| self.free().saturating_mul(factor).saturating_sub(held) / (factor + 1);
        let holding = self.holding(holder);
        room(holding.client, CLIENT_FACTOR).min(room(holding.principal, PRINCIPAL_FACTOR))
    }

    /// Returns whether a small client may add `bytes` although loaded state fills the pool. A restart or a failover
    /// forgets who caused that state, and it must not lock everyone out.
    pub(super) fn admits_beside_loaded(&self, holder: &Holder, bytes: usize) -> bool {
        let loaded = self.holding(&Holder::default()).client;
        // The client that has filled this node's pool has usually filled that of the failed node too.
        let clients = self.principals.values().filter_map(|principal| principal.by_size.last());
        let largest = clients.filter(|(_, holder)| holder.is_client()).map(|(held, _)| *held).max().unwrap_or(0);
        let of_clients = self.used - loaded - if loaded > self.limit / 8 { largest } else { 0 };
        holder.is_client()
            && self.holding(holder).client + bytes <= self.limit / 32
            && of_clients + bytes <= self.limit / 4
            && self.used / 2 < self.limit
    }

    /// Records that one of `holder`'s leases has changed its size.
    pub(super) fn resize(&mut self, holder: &Holder, from: usize, to: usize) {
        if from == to {
            return;
        }
        self.used = self.used - from + to;
        let principal = match self.principals.get_mut(holder.principal()) {
            Some(principal) => principal,
            None => self.principals.entry(holder.principal().into()).or_default(),
        };
        principal.held = principal.held - from + to;
        let before = principal.clients.remove(holder).unwrap_or(0);
        principal.by_size.remove(&(before, holder.clone()));
        let after = before - from + to;
        let entry = CLIENT_BYTES + holder.principal().len() + holder.client_id().len();
        self.own_bytes = self.own_bytes + after.min(1) * entry - before.min(1) * entry;
        if after > 0 {
            principal.clients.insert(holder.clone(), after);
            principal.by_size.insert((after, holder.clone()));
        } else if principal.held == 0 {
            self.principals.remove(holder.principal());
        }
    }

    /// Returns the largest client of the largest principal.
    pub(super) fn largest(&self) -> Option<Holder> {
        let principal = self.principals.values().max_by_key(|principal| principal.held)?;
        principal.by_size.last().map(|(_, holder)| holder.clone())
    }

    pub(super) fn top_clients(&self, count: usize) -> Vec<(Holder, usize)> {
        let clients = self.principals.values().flat_map(|principal| principal.by_size.iter().rev().take(count));
        top(clients.map(|(held, holder)| (holder.clone(), *held)), count)
    }

    pub(super) fn top_principals(&self, count: usize) -> Vec<(String, usize)> {
        top(self.principals.iter().map(|(name, principal)| (name.to_string(), principal.held)), count)
    }
}

fn top<T>(all: impl Iterator<Item = (T, usize)>, count: usize) -> Vec<(T, usize)> {
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(_, held)| std::cmp::Reverse(*held));
    all.truncate(count);
    all
}
