//! Links with a bandwidth. Each node has one for each direction, which its connections share equally.

use std::collections::{BTreeMap, BTreeSet};

use super::CLIENTS;

/// One direction of a connection that has data to send.
pub(super) struct Flow {
    pub(super) connection: u64,
    pub(super) side: usize,
    pub(super) from: i32,
    pub(super) to: i32,
    pub(super) bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Direction {
    In,
    Out,
}

impl Flow {
    /// The links that limit the flow. The clients' own have no limit.
    fn links(&self) -> impl Iterator<Item = (i32, Direction)> {
        let links = [(self.from, Direction::Out), (self.to, Direction::In)];
        links.into_iter().filter(|(node, _)| *node != CLIENTS && self.from != self.to)
    }
}

struct Link {
    bytes_left: usize,
    flows_left: usize,
}

/// Lowers each flow's bytes to its share of links that carry `capacity` bytes. Returns the nodes with a full link.
pub(super) fn share(flows: &mut [Flow], capacity: usize) -> BTreeSet<i32> {
    let mut links = BTreeMap::new();
    for key in flows.iter().flat_map(Flow::links) {
        links.entry(key).or_insert(Link { bytes_left: capacity, flows_left: 0 }).flows_left += 1;
    }
    // What a small flow leaves goes to the larger ones.
    flows.sort_by_key(|flow| flow.bytes);
    for flow in flows {
        flow.bytes =
            flow.links().map(|key| links[&key].bytes_left / links[&key].flows_left).fold(flow.bytes, usize::min);
        for key in flow.links() {
            links.entry(key).and_modify(|link| {
                link.bytes_left -= flow.bytes;
                link.flows_left -= 1;
            });
        }
    }
    links.into_iter().filter(|(_, link)| link.bytes_left == 0).map(|((node, _), _)| node).collect()
}
