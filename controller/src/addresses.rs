//! The addresses from which other nodes have recently connected.
//!
//! A replaced pod keeps its name and gets a new address, which DNS caches hide for a while. The node connects to the
//! voters at once, so they learn the address, and their beacons pass it on. An address is only a hint: a node that
//! connects to it must check which node responds.

use core::net::IpAddr;
use std::{collections::BTreeMap, time::Duration};

use crate::raft::admission::MAX_LEARNERS;

/// How long an address counts. By then DNS caches have expired, and a name that still fails is wrong.
const LIFETIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Entry {
    address: IpAddr,
    expires: Duration,
    /// Whether the node itself connected. Only these are passed on, so that nodes do not keep an address alive.
    is_direct: bool,
}

/// Holds at most one address for each of [`MAX_LEARNERS`] nodes.
#[derive(Debug, Default)]
pub(crate) struct Addresses(BTreeMap<i32, Entry>);

impl Addresses {
    /// Records an authenticated connection from a node.
    pub(crate) fn on_connection(&mut self, id: i32, address: IpAddr, now: Duration) {
        self.insert(id, Entry { address, expires: now + LIFETIME, is_direct: true }, now);
    }

    /// Records what a voter has reported. This node's own observation takes precedence until it expires.
    pub(crate) fn on_report(&mut self, reported: &BTreeMap<i32, IpAddr>, now: Duration) {
        for (&id, &address) in reported {
            if self.live(id, now).is_none_or(|known| !known.is_direct && known.address != address) {
                self.insert(id, Entry { address, expires: now + LIFETIME, is_direct: false }, now);
            }
        }
    }

    /// Returns a node's address.
    pub(crate) fn get(&self, id: i32, now: Duration) -> Option<IpAddr> {
        self.live(id, now).map(|entry| entry.address)
    }

    /// Returns the addresses to report.
    pub(crate) fn observed(&self, now: Duration) -> BTreeMap<i32, IpAddr> {
        let observed = self.0.iter().filter(|(_, entry)| entry.is_direct && now < entry.expires);
        observed.map(|(id, entry)| (*id, entry.address)).collect()
    }

    fn live(&self, id: i32, now: Duration) -> Option<&Entry> {
        self.0.get(&id).filter(|entry| now < entry.expires)
    }

    fn insert(&mut self, id: i32, entry: Entry, now: Duration) {
        self.0.retain(|known, entry| *known != id && now < entry.expires);
        if self.0.len() < MAX_LEARNERS {
            self.0.insert(id, entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_passed_on_once_and_expires() {
        let (old, new, at) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]), Duration::from_secs);
        let (mut voter, mut broker) = (Addresses::default(), Addresses::default());
        for (address, now) in [(old, at(0)), (new, at(10))] {
            voter.on_connection(7, address, now);
            broker.on_report(&voter.observed(now), now);
            assert_eq!(broker.get(7, now), Some(address));
        }
        assert!(broker.observed(at(10)).is_empty());
        voter.on_report(&[(7, old)].into(), at(11));
        assert_eq!(voter.get(7, at(11)), Some(new));
        broker.on_report(&voter.observed(at(69)), at(69));
        assert_eq!((voter.get(7, at(70)), broker.get(7, at(70))), (None, None));
    }
}
