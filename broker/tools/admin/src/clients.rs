//! Who is doing what: the traffic and the connections of the clients, on all brokers.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use goatq_rpc::clients::{ClientsCall, ClientsRequest, Connection, Connections, MAX_INTERVAL, Measured, VERSION};
use goatq_runtime::telemetry::traffic::{ClientFilter, Scope, Source, Usage};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::client::PROBE_TIMEOUT;
use super::plan::{invalid, typed_principal};
use super::{Admin, AdminError, ErrorKind, Result};

/// What rows can be grouped by. A client is a principal, a client id and an address.
const DIMENSIONS: [&str; 5] = ["client", "principal", "client_id", "address", "topic"];
/// What rows can be sorted by.
const ORDERS: [&str; 6] = ["bytes", "in", "out", "requests", "errors", "throttled"];
pub const DEFAULT_INTERVAL: Duration = Duration::from_secs(3);
pub const DEFAULT_LIMIT: usize = 20;

/// Selects clients, as it was typed.
#[derive(Debug, Default)]
pub struct ClientSelection {
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub address: Option<String>,
}

#[derive(Debug)]
pub struct TrafficQuery {
    pub clients: ClientSelection,
    pub topic: Option<String>,
    /// Comma-separated [`DIMENSIONS`]. `None` gives a row per client.
    pub by: Option<String>,
    /// One of [`ORDERS`].
    pub sort: Option<String>,
    pub interval: Duration,
    pub limit: usize,
}

#[derive(Debug, Serialize)]
pub struct Top {
    pub by: Vec<&'static str>,
    /// The heaviest first.
    pub rows: Vec<TrafficRow>,
    /// The sum of the rows beyond the limit.
    pub other: Option<Rates>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct TrafficRow {
    /// A name for each dimension. `None` stands for names that did not fit, and for topics that the user may not see.
    #[serde(flatten)]
    pub names: BTreeMap<&'static str, Option<String>>,
    #[serde(flatten)]
    pub rates: Rates,
}

/// Each is per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Rates {
    pub bytes_in: f64,
    pub bytes_out: f64,
    pub requests: f64,
    pub errors: f64,
    pub throttled_ms: f64,
}

#[derive(Debug, Serialize)]
pub struct OpenConnections {
    pub connections: Vec<Connection>,
    pub warnings: Vec<String>,
}

/// Finds a typed word in a list, where `-` may stand for `_`.
fn one_of(text: &str, words: &[&'static str]) -> Result<&'static str> {
    let word = words.iter().find(|word| word.eq_ignore_ascii_case(&text.trim().replace('-', "_")));
    word.copied().ok_or_else(|| invalid(format!("{text:?} is not one of {}", words.join(", ").replace('_', "-"))))
}

fn dimensions(list: &str) -> Result<Vec<&'static str>> {
    let named = list.split(',').map(|word| one_of(word, &DIMENSIONS)).collect::<Result<Vec<_>>>()?;
    let is_wanted = |it: &&str| named.contains(it) || (*it != "topic" && named.contains(&"client"));
    Ok(DIMENSIONS[1..].iter().copied().filter(is_wanted).collect())
}

impl ClientSelection {
    fn parse(&self) -> Result<ClientFilter> {
        let address = |text: &str| text.trim().parse().map_err(|_| invalid(format!("{text:?} is not an IP address")));
        Ok(ClientFilter {
            principal: self.principal.as_deref().map(str::trim).map(typed_principal).transpose()?,
            client_id: self.client_id.clone(),
            address: self.address.as_deref().map(address).transpose()?,
        })
    }
}

impl Rates {
    fn of(usage: Usage, elapsed: Duration) -> Self {
        let rate = |count: u64| count as f64 / elapsed.as_secs_f64().max(0.001);
        Self {
            bytes_in: rate(usage.bytes_in),
            bytes_out: rate(usage.bytes_out),
            requests: rate(usage.requests),
            errors: rate(usage.errors),
            throttled_ms: rate(usage.throttled_ms),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            bytes_in: self.bytes_in + other.bytes_in,
            bytes_out: self.bytes_out + other.bytes_out,
            requests: self.requests + other.requests,
            errors: self.errors + other.errors,
            throttled_ms: self.throttled_ms + other.throttled_ms,
        }
    }

    fn in_order(&self, order: &str) -> f64 {
        match order {
            "in" => self.bytes_in,
            "out" => self.bytes_out,
            "requests" => self.requests,
            "errors" => self.errors,
            "throttled" => self.throttled_ms,
            _ => self.bytes_in + self.bytes_out,
        }
    }
}

fn name(source: &Source, dimension: &str) -> Option<String> {
    match dimension {
        "principal" => source.principal.clone(),
        "client_id" => source.client_id.clone(),
        "address" => source.address.map(|address| address.to_string()),
        _ => source.topic.clone(),
    }
}

/// Sums the brokers' rows by the dimensions, and sorts them.
fn group(measured: Vec<Measured>, by: &[&'static str], order: &str) -> Vec<TrafficRow> {
    let mut groups = BTreeMap::<_, Rates>::new();
    for Measured { elapsed, rows } in measured {
        for (source, usage) in rows {
            let rates = groups.entry(by.iter().map(|&it| (it, name(&source, it))).collect()).or_default();
            *rates = rates.plus(Rates::of(usage, elapsed));
        }
    }
    let mut rows: Vec<_> = groups.into_iter().map(|(names, rates)| TrafficRow { names, rates }).collect();
    rows.sort_by(|a, b| b.rates.in_order(order).total_cmp(&a.rates.in_order(order)));
    rows
}

impl Admin {
    /// Measures on all brokers at once. With topics, it counts only the requests that write or read records.
    pub async fn top(&self, query: &TrafficQuery) -> Result<Top> {
        let by = dimensions(query.by.as_deref().unwrap_or("client"))?;
        let order = one_of(query.sort.as_deref().unwrap_or(ORDERS[0]), &ORDERS)?;
        let interval = query.interval;
        if !(Duration::from_millis(100)..=MAX_INTERVAL).contains(&interval) {
            return Err(invalid(format!("the interval must be between 100 ms and {} s", MAX_INTERVAL.as_secs())));
        }
        let mut warnings = Vec::new();
        let scope = match query.topic.as_deref().map(str::trim) {
            Some(topic) => {
                if self.topics(Some(&[topic.to_owned()])).await.is_err_and(|error| error.kind == ErrorKind::NotFound) {
                    warnings.push(format!("Topic {topic} does not exist."));
                }
                Scope::Topic(topic.to_owned())
            }
            None if by.contains(&"topic") => Scope::Topics,
            None => Scope::Requests,
        };
        let call = ClientsCall::Measure { filter: query.clients.parse()?, scope, interval };
        let measured = self.ask_about_clients(&call, interval, &mut warnings).await?;
        let mut rows = group(measured.into_iter().map(|(_, measured)| measured).collect(), &by, order);
        let other = rows.drain(query.limit.min(rows.len())..).map(|row| row.rates).reduce(Rates::plus);
        Ok(Top { by, rows, other, warnings })
    }

    /// Lists the clients' connections, the oldest first.
    pub async fn connections(&self, clients: &ClientSelection) -> Result<OpenConnections> {
        let call = ClientsCall::Connections(clients.parse()?);
        let mut warnings = Vec::new();
        let mut connections = Vec::new();
        for (id, Connections { listed, total }) in self.ask_about_clients(&call, Duration::ZERO, &mut warnings).await? {
            if total > listed.len() {
                let count = listed.len();
                warnings
                    .push(format!("Broker {id} lists the oldest {count} of {total} connections. Narrow the search."));
            }
            connections.extend(listed);
        }
        connections.sort_by_key(|connection| Reverse(connection.age_ms));
        Ok(OpenConnections { connections, warnings })
    }

    /// Returns the results of the brokers that respond, and warns of the others. Fails if none responds.
    async fn ask_about_clients<T: DeserializeOwned>(
        &self,
        call: &ClientsCall,
        wait: Duration,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<(i32, T)>> {
        self.require_release().await?;
        let cluster = self.cluster().await?;
        let offline = cluster.brokers.iter().filter(|broker| broker.fenced);
        warnings.extend(offline.map(|broker| format!("Broker {} is offline, so its clients are left out.", broker.id)));
        let request = ClientsRequest { json: serde_json::to_vec(call).unwrap_or_default().into() };
        let requests = cluster.live_brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut results = Vec::new();
        let mut failure = AdminError::new(ErrorKind::Unreachable, "no broker is online");
        for (id, response) in self.query_each_within(requests, VERSION, wait + PROBE_TIMEOUT).await {
            match response.and_then(|response| Ok(response.outcome.result()?)) {
                Ok(result) => results.push((id, result)),
                Err(error) => {
                    warnings.push(format!("The clients of broker {id} are left out: {error}"));
                    failure = error;
                }
            }
        }
        if results.is_empty() { Err(failure) } else { Ok(results) }
    }
}
