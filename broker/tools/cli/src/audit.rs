//! `goatq audit`: who changed what, and when.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::audit::{AuditPage, AuditQuery, DEFAULT_LIMIT, MAX_LIMIT};
use jiff::Timestamp;
use serde_json::json;

use super::connect::{ClientArgs, warn};
use super::parse;
use super::table::{Table, optional};

#[derive(Debug, Args)]
pub struct Audit {
    /// Only events from this time on: an age such as 2h, or a time such as 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse::past_ms)]
    since: Option<i64>,
    /// Only events up to this time.
    #[arg(long, value_name = "TIME", value_parser = parse::past_ms)]
    until: Option<i64>,
    /// Only the changes of this principal.
    #[arg(long, visible_alias = "user")]
    principal: Option<String>,
    /// Only changes whose resource or details contain this text, such as a topic's name.
    #[arg(long, value_name = "TEXT")]
    resource: Option<String>,
    /// The most events. The command prints the newest ones.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_LIMIT)]
    limit: usize,
    #[command(flatten)]
    args: ClientArgs,
}

fn time(time_ms: i64) -> String {
    Timestamp::from_millisecond(time_ms).map_or_else(|_| time_ms.to_string(), |time| format!("{time:.0}"))
}

impl Audit {
    pub fn run(&self) -> anyhow::Result<ExitCode> {
        self.args.run(async |admin| {
            let AuditPage { mut events, older, begins_ms, warnings } = self.search(admin).await?;
            events.reverse();
            warnings.iter().for_each(|warning| warn(warning));
            if older.is_some() {
                self.args
                    .note(format_args!("Older events may match. Raise --limit from {}, or add --until.", self.limit));
            }
            if let Some(begins_ms) = begins_ms {
                self.args.note(format_args!("The trail begins at {}.", time(begins_ms)));
            }
            let value =
                json!({ "events": events, "has_more": older.is_some(), "begins_ms": begins_ms, "warnings": warnings });
            self.args.finish(&value, || {
                let mut table = Table::new(&["TIME", "NODE", "PRINCIPAL", "ADDRESS", "ACTION", "RESOURCE", "DETAILS"]);
                for it in &events {
                    let address = optional(it.address);
                    table.row(&[
                        &time(it.time_ms),
                        &it.node,
                        &it.principal,
                        &address,
                        &it.action,
                        &it.resource,
                        &it.details,
                    ]);
                }
                table.or("No such event.")
            })
        })
    }

    /// Joins pages until it has the limit, or has searched the whole time.
    async fn search(&self, admin: &Admin) -> anyhow::Result<AuditPage> {
        let mut found = AuditPage::default();
        loop {
            let query = AuditQuery {
                since_ms: self.since,
                until_ms: self.until,
                principal: self.principal.clone(),
                resource: self.resource.clone(),
                limit: (self.limit - found.events.len()).min(MAX_LIMIT),
                before: found.older,
            };
            let mut page = admin.search_audit(&query).await?;
            found.events.append(&mut page.events);
            found = AuditPage { events: found.events, ..page };
            if found.older.is_none() || found.events.len() == self.limit {
                return Ok(found);
            }
        }
    }
}
