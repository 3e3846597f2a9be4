//! `goatq cluster top` and `goatq cluster connections`: who is doing what.

use std::fmt::Display;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::clients::{ClientSelection, DEFAULT_INTERVAL, DEFAULT_LIMIT, Rates, TrafficQuery};

use crate::connect::{ClientArgs, warn};
use crate::parse;
use crate::table::{Table, age, optional, size};

/// Stands for the names that did not fit, and for the rows beyond the limit.
const OTHER: &str = "(other)";

#[derive(Debug, Args)]
struct Selection {
    /// Only the clients of this principal.
    #[arg(long, visible_alias = "user")]
    principal: Option<String>,
    /// Only the clients with this id.
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Only the clients at this address.
    #[arg(long, value_name = "IP")]
    address: Option<String>,
}

impl Selection {
    fn typed(&self) -> ClientSelection {
        ClientSelection {
            principal: self.principal.clone(),
            client_id: self.client_id.clone(),
            address: self.address.clone(),
        }
    }
}

#[derive(Debug, Args)]
pub struct Top {
    /// Only the requests that write or read this topic.
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    clients: Selection,
    /// One row per client, principal, client-id, address or topic, or several of these with commas [default: client].
    #[arg(long, value_name = "COLUMNS")]
    by: Option<String>,
    /// What comes first: the most bytes, in, out, requests, errors or throttled [default: bytes].
    #[arg(long, value_name = "COLUMN")]
    sort: Option<String>,
    /// How long to measure, up to 20s [default: 3s].
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    interval: Option<Duration>,
    /// The most rows. A last row sums the others.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_LIMIT)]
    limit: usize,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl Top {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let query = TrafficQuery {
            clients: self.clients.typed(),
            topic: self.topic.clone(),
            by: self.by.clone(),
            sort: self.sort.clone(),
            interval: self.interval.unwrap_or(DEFAULT_INTERVAL),
            limit: self.limit,
        };
        let top = admin.top(&query).await?;
        top.warnings.iter().for_each(|warning| warn(warning));
        self.args.finish(&top, || {
            let names: Vec<_> = top.by.iter().map(|name| name.replace('_', " ").to_uppercase()).collect();
            let rates = ["IN/S", "OUT/S", "REQUESTS/S", "ERRORS/S", "THROTTLED MS/S"];
            let mut table = Table::new(&Vec::from_iter(names.iter().map(String::as_str).chain(rates)));
            for row in &top.rows {
                add_row(&mut table, top.by.iter().map(|name| row.names[name].as_deref().unwrap_or(OTHER)), row.rates);
            }
            if let Some(other) = top.other {
                add_row(&mut table, top.by.iter().map(|_| OTHER), other);
            }
            table.or(&format!("No such traffic within {:?}.", query.interval))
        })
    }
}

fn add_row<'a>(table: &mut Table, names: impl Iterator<Item = &'a str>, rates: Rates) {
    let sizes = [rates.bytes_in, rates.bytes_out].map(|bytes| size(bytes.round() as u64));
    let counts = [rates.requests, rates.errors, rates.throttled_ms].map(|count| format!("{count:.1}"));
    let cells: Vec<_> = names.map(str::to_owned).chain(sizes).chain(counts).collect();
    table.row(&Vec::from_iter(cells.iter().map(|cell| cell as &dyn Display)));
}

#[derive(Debug, Args)]
pub struct Connections {
    #[command(flatten)]
    clients: Selection,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl Connections {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let open = admin.connections(&self.clients.typed()).await?;
        open.warnings.iter().for_each(|warning| warn(warning));
        self.args.finish(&open, || {
            let headers =
                ["BROKER", "LISTENER", "ADDRESS", "PRINCIPAL", "CLIENT ID", "SOFTWARE", "VERSION", "AGE", "THROTTLED"];
            let mut table = Table::new(&headers);
            for it in &open.connections {
                table.row(&[
                    &it.broker,
                    &it.listener,
                    &it.address,
                    &it.principal,
                    &it.client_id,
                    &optional(it.software.as_ref()),
                    &optional(it.software_version.as_ref()),
                    &age(it.age_ms.try_into().ok()),
                    &optional((it.throttled_ms > 0).then(|| format!("{} ms", it.throttled_ms))),
                ]);
            }
            table.or("No such connection.")
        })
    }
}
