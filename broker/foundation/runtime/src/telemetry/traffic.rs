//! Measures which clients cause a broker's traffic, for `goatq cluster top`.
//!
//! The broker counts requests only during a [measurement](Traffic::measure). Clients choose their ids and topic names,
//! so a measurement keeps the heaviest rows and sums the others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

/// The most measurements that run at a time.
pub const MAX_MEASUREMENTS: usize = 16;
/// The most rows of one measurement.
const MAX_ROWS: usize = 4096;
/// Longer names are truncated.
const MAX_NAME_BYTES: usize = 255;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub requests: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The error codes in the responses.
    pub errors: u64,
    pub throttled_ms: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.requests += other.requests;
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.errors += other.errors;
        self.throttled_ms += other.throttled_ms;
    }
}

/// The sender of a request.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    pub principal: &'a str,
    pub client_id: &'a str,
    pub address: IpAddr,
}

/// Whose traffic a row counts. `None` stands for the names that did not fit.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Source {
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub address: Option<IpAddr>,
    pub topic: Option<String>,
}

/// Selects clients by their exact names.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientFilter {
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub address: Option<IpAddr>,
}

impl ClientFilter {
    pub fn matches(&self, client: Client<'_>) -> bool {
        self.principal.as_deref().is_none_or(|wanted| shortened(wanted) == shortened(client.principal))
            && self.client_id.as_deref().is_none_or(|wanted| shortened(wanted) == shortened(client.client_id))
            && self.address.is_none_or(|wanted| wanted.to_canonical() == client.address)
    }
}

/// What a measurement counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// All requests and responses, with their whole size.
    Requests,
    /// The records that are written to and read from each topic.
    Topics,
    Topic(String),
}

impl Scope {
    fn covers(&self, topic: Option<&str>) -> bool {
        match self {
            Self::Requests => topic.is_none(),
            Self::Topics => topic.is_some(),
            Self::Topic(wanted) => topic == Some(wanted),
        }
    }
}

fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(MAX_NAME_BYTES)]
}

#[derive(Debug, Default)]
struct Table(BTreeMap<Source, Usage>);

impl Table {
    fn add(&mut self, source: Source, usage: Usage) {
        *self.0.entry(source).or_default() += usage;
        if self.0.len() > MAX_ROWS {
            self.shrink();
        }
    }

    /// Halves the table. Light rows lose their client id first, so a user that floods through many ids still shows.
    fn shrink(&mut self) {
        let blurs: [fn(&mut Source); 4] =
            [|it| it.client_id = None, |it| it.address = None, |it| it.topic = None, |it| it.principal = None];
        for blur in blurs {
            if self.0.len() <= MAX_ROWS / 2 {
                return;
            }
            let rows = std::mem::take(&mut self.0);
            let is_heavy = heaviest(&Vec::from_iter(rows.values().copied()));
            for ((mut source, usage), is_heavy) in rows.into_iter().zip(is_heavy) {
                if !is_heavy {
                    blur(&mut source);
                }
                *self.0.entry(source).or_default() += usage;
            }
        }
    }
}

/// Marks the rows that lead in any measure, which are at most a third of a full table.
fn heaviest(rows: &[Usage]) -> Vec<bool> {
    const PER_MEASURE: usize = MAX_ROWS / 16;
    let measures: [fn(&Usage) -> u64; 5] =
        [|it| it.requests, |it| it.bytes_in, |it| it.bytes_out, |it| it.errors, |it| it.throttled_ms];
    let mut is_heavy = vec![false; rows.len()];
    for measure in measures {
        let mut ranked: Vec<_> = rows.iter().map(|row| Reverse(measure(row))).zip(0..).collect();
        let (leaders, ..) = ranked.select_nth_unstable(PER_MEASURE);
        for &(Reverse(value), index) in &*leaders {
            is_heavy[index] |= value > 0;
        }
    }
    is_heavy
}

#[derive(Debug)]
struct Meter {
    filter: ClientFilter,
    scope: Scope,
    table: Mutex<Table>,
}

/// A broker's running measurements.
#[derive(Debug, Default)]
pub struct Traffic {
    is_measured: AtomicBool,
    meters: RwLock<Vec<Arc<Meter>>>,
}

impl Traffic {
    /// Returns whether [`Self::record`] has any effect.
    pub fn is_measured(&self) -> bool {
        self.is_measured.load(Ordering::Relaxed)
    }

    /// Counts a whole request or response, or with a `topic`, that topic's part of it.
    pub fn record(&self, client: Client<'_>, topic: Option<&str>, usage: Usage) {
        let meters = self.meters.read();
        for meter in meters.iter().filter(|meter| meter.scope.covers(topic) && meter.filter.matches(client)) {
            let source = Source {
                principal: Some(shortened(client.principal).to_owned()),
                client_id: Some(shortened(client.client_id).to_owned()),
                address: Some(client.address),
                topic: topic.map(|topic| shortened(topic).to_owned()),
            };
            meter.table.lock().add(source, usage);
        }
    }

    /// Starts to count. Returns `None` if [`MAX_MEASUREMENTS`] are running.
    pub fn measure(&self, filter: ClientFilter, scope: Scope) -> Option<Measurement<'_>> {
        let mut meters = self.meters.write();
        if meters.len() == MAX_MEASUREMENTS {
            return None;
        }
        let meter = Arc::new(Meter { filter, scope, table: Mutex::default() });
        meters.push(meter.clone());
        self.is_measured.store(true, Ordering::Relaxed);
        Some(Measurement { traffic: self, meter })
    }
}

/// Counts until it is finished or dropped.
pub struct Measurement<'a> {
    traffic: &'a Traffic,
    meter: Arc<Meter>,
}

impl Measurement<'_> {
    pub fn finish(self) -> Vec<(Source, Usage)> {
        std::mem::take(&mut self.meter.table.lock().0).into_iter().collect()
    }
}

impl Drop for Measurement<'_> {
    fn drop(&mut self) {
        let mut meters = self.traffic.meters.write();
        meters.retain(|meter| !Arc::ptr_eq(meter, &self.meter));
        self.traffic.is_measured.store(!meters.is_empty(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn client<'a>(principal: &'a str, client_id: &'a str, address: u32) -> Client<'a> {
        Client { principal, client_id, address: Ipv4Addr::from(address).into() }
    }

    fn sent(bytes_in: u64) -> Usage {
        Usage { requests: 1, bytes_in, ..Usage::default() }
    }

    #[test]
    fn heavy_clients_stand_out_among_50_000_short_lived_ones() {
        for has_own_addresses in [false, true] {
            let traffic = Traffic::default();
            let measurement = traffic.measure(ClientFilter::default(), Scope::Requests).unwrap();
            for number in 0..50_000 {
                let address = if has_own_addresses { number } else { 7 };
                traffic.record(client("User:jobs", &format!("job-{number}"), address), None, sent(500));
                // One begins late with small requests, and the other only fails.
                if number >= 40_000 && number % 100 == 0 {
                    traffic.record(client("User:shop", "flood", 1), None, sent(100));
                    traffic.record(client("User:shop", "broken", 1), None, Usage { errors: 1, ..Usage::default() });
                }
            }
            let rows = measurement.finish();
            assert!(rows.len() <= MAX_ROWS);
            let total = |wanted: &dyn Fn(&Source) -> bool| {
                let mut total = Usage::default();
                rows.iter().filter(|(source, _)| wanted(source)).for_each(|(_, usage)| total += *usage);
                total
            };
            assert_eq!(total(&|it| it.client_id.as_deref() == Some("flood")).bytes_in, 100 * 100);
            assert_eq!(total(&|it| it.client_id.as_deref() == Some("broken")).errors, 100);
            assert_eq!(total(&|it| it.principal.as_deref() == Some("User:jobs")).bytes_in, 50_000 * 500);
        }
    }

    #[test]
    fn a_measurement_counts_only_its_scope_and_its_clients_while_it_runs() {
        let traffic = Traffic::default();
        let ada = ClientFilter { principal: Some("User:ada".into()), ..ClientFilter::default() };
        let measurement = traffic.measure(ada, Scope::Topic("orders".into())).unwrap();
        let mut others: Vec<_> =
            std::iter::from_fn(|| traffic.measure(ClientFilter::default(), Scope::Topics)).collect();
        assert_eq!(others.len(), MAX_MEASUREMENTS - 1);
        for principal in ["User:ada", "User:bob"] {
            for topic in [None, Some("orders"), Some("logs")] {
                traffic.record(client(principal, "app", 1), topic, sent(10));
            }
        }
        assert_eq!(Vec::from_iter(measurement.finish().into_iter().map(|(_, usage)| usage)), [sent(10)]);
        assert_eq!(others.remove(0).finish().len(), 4);
        assert!(traffic.is_measured());
        drop(others);
        assert!(!traffic.is_measured());
    }
}
