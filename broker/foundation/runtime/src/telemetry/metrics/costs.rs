//! The record bytes that cost money: those of each principal, and those that cross racks.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::encode::{Metric, shorten_label};
use super::requests::Fetcher;
use super::topics::Count;

/// The most principals with series of their own. They keep them until the node restarts.
const MAX_PRINCIPALS: usize = 1000;
/// The label of all further principals. A real one has a colon.
const OTHER: &str = "other";

/// A connection keeps a handle, so updates need no lookup.
#[derive(Debug, Default)]
pub struct PrincipalCounts {
    pub produced: Count,
    pub consumed: Count,
}

/// Where a reader is, seen from this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rack {
    Same,
    Other,
    /// The reader or the broker names no rack.
    Unknown,
}

impl Rack {
    pub fn of(reader: Option<&str>, own: Option<&str>) -> Self {
        match (reader, own) {
            (None | Some(""), _) | (_, None | Some("")) => Self::Unknown,
            _ if reader == own => Self::Same,
            _ => Self::Other,
        }
    }
}

#[derive(Debug, Default)]
pub struct CostMetrics {
    principals: RwLock<BTreeMap<String, Arc<PrincipalCounts>>>,
    /// By [`Fetcher`] and [`Rack`].
    fetched: [[Count; 3]; 2],
}

impl CostMetrics {
    pub fn principal(&self, name: &str) -> Arc<PrincipalCounts> {
        let mut name = name.to_owned();
        shorten_label(&mut name);
        if let Some(counts) = self.principals.read().get(&name) {
            return counts.clone();
        }
        let mut principals = self.principals.write();
        if principals.len() >= MAX_PRINCIPALS && !principals.contains_key(&name) {
            OTHER.clone_into(&mut name);
        }
        principals.entry(name).or_default().clone()
    }

    pub fn record_fetched(&self, reader: Fetcher, rack: Rack, bytes: u64) {
        self.fetched[reader as usize][rack as usize].add(bytes);
    }
}

impl Collector for CostMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let principals = self.principals.read();
        let help =
            "Bytes of the batches that a principal has written. After 1,000 principals, the rest count as other.";
        let mut metric = Metric::counter(&mut encoder, "goatq_principal_produced_bytes", help)?;
        principals.iter().try_for_each(|(name, counts)| metric.count(&[("principal", name)], counts.produced.get()))?;
        let help = "Bytes of the batches that a principal has read. After 1,000 principals, the rest count as other.";
        let mut metric = Metric::counter(&mut encoder, "goatq_principal_consumed_bytes", help)?;
        principals.iter().try_for_each(|(name, counts)| metric.count(&[("principal", name)], counts.consumed.get()))?;
        let help = "Bytes of the batches sent to a consumer or follower, whose rack is the same, other or unknown.";
        let mut metric = Metric::counter(&mut encoder, "goatq_fetched_bytes", help)?;
        for (reader, reader_label) in [(Fetcher::Consumer, "consumer"), (Fetcher::Follower, "follower")] {
            for (rack, rack_label) in [(Rack::Same, "same"), (Rack::Other, "other"), (Rack::Unknown, "unknown")] {
                let bytes = self.fetched[reader as usize][rack as usize].get();
                metric.count(&[("reader", reader_label), ("rack", rack_label)], bytes)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_beyond_the_limit_share_a_series() {
        let costs = CostMetrics::default();
        (0..MAX_PRINCIPALS + 50).chain(0..1).for_each(|user| costs.principal(&format!("User:{user}")).produced.add(1));
        let principals = costs.principals.read();
        assert_eq!(principals.len(), MAX_PRINCIPALS + 1);
        assert_eq!(["User:0", OTHER].map(|name| principals[name].produced.get()), [2, 50]);
    }
}
