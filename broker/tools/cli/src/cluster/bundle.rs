//! `goatq cluster support-bundle`: one JSON file, which its sender can read before it goes out.
//!
//! It holds only what a user can describe. The command fetches no record, and brokers never describe a secret.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};
use goatq_admin::configs::{ConfigEntry, Resource};
use goatq_admin::{self as admin, Admin};
use goatq_runtime::clock::{Clock, SystemClock};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};

use crate::connect::ClientArgs;
use crate::progress::Progress;
use crate::table::{escape, size};

/// A sick cluster must not keep the other sections from being written.
const SECTION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct Bundle {
    /// The file to create, or - for standard output [default: goatq-support-TIME.json]
    file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

type Section<'a> = LocalBoxFuture<'a, Result<Value, String>>;

fn section<'a, T: Serialize>(collect: impl Future<Output = admin::Result<T>> + 'a) -> Section<'a> {
    let collected = async {
        let result = tokio::time::timeout(SECTION_TIMEOUT, collect).await;
        let result = result.map_err(|_| format!("no result within {SECTION_TIMEOUT:?}"))?;
        result.map(|value| json!(value)).map_err(|error| error.to_string())
    };
    collected.boxed_local()
}

/// Returns the configs that are set.
fn overrides(mut entries: Vec<ConfigEntry>) -> Vec<ConfigEntry> {
    entries.retain(|entry| entry.source != "default");
    entries.iter_mut().filter(|entry| entry.sensitive).for_each(|entry| entry.value = None);
    entries
}

/// Returns the host and path of a URL without its scheme.
fn place(url: &str) -> &str {
    match url.rsplit_once('@').unwrap_or(("", url)) {
        // Either the password has a `?`, or the query has an `@`.
        (before, _) if before.contains('?') => "(hidden)",
        (_, rest) => rest.split('?').next().unwrap_or_default(),
    }
}

/// Removes the user information and the query from the URLs in all texts, because they may hold credentials.
fn redact(value: &mut Value, url: &regex::Regex) {
    match value {
        Value::String(text) if text.contains("://") => {
            *text =
                url.replace_all(text, |found: &regex::Captures<'_>| format!("://{}", place(&found[1]))).into_owned();
        }
        Value::Array(items) => items.iter_mut().for_each(|item| redact(item, url)),
        Value::Object(fields) => fields.values_mut().for_each(|field| redact(field, url)),
        _ => {}
    }
}

async fn topic_configs(admin: &Admin) -> admin::Result<BTreeMap<String, Value>> {
    let described = admin.all_topic_configs().await?.into_iter();
    let value =
        |entries: admin::Result<_>| entries.map_or_else(|error| json!({ "error": error }), |it| json!(overrides(it)));
    Ok(described.map(|(topic, entries)| (topic, value(entries))).collect())
}

async fn collect(admin: &Admin, now: Timestamp) -> anyhow::Result<(Value, BTreeMap<String, String>)> {
    let levels = admin.format_levels().map(|levels| levels.map(|(level, _)| level));
    let mut sections: Vec<(String, Section<'_>)> = [
        ("cluster", section(admin.cluster())),
        ("format_level", section(levels)),
        ("quorum", section(admin.quorum())),
        ("doctor", section(admin.doctor())),
        ("log_dirs", section(admin.log_dirs(true))),
        ("topics", section(admin.topics(None))),
        ("topic_configs", section(topic_configs(admin))),
        ("reassignments", section(admin.reassignments())),
        ("groups", section(admin.groups(None))),
        ("queues", section(admin.list_queues())),
        ("transactions", section(admin.transactions())),
        ("mirrors", section(admin.mirrors())),
        ("quotas", section(admin.quotas())),
    ]
    .map(|(name, section)| (name.to_owned(), section))
    .into();
    for id in admin.cluster().await?.live_brokers() {
        let configs = async move { admin.configs(&Resource::Broker(id)).await.map(overrides) };
        sections.push((format!("broker_{id}_configs"), section(configs)));
        sections.push((format!("broker_{id}_activity"), section(admin.activity::<Value>(id))));
    }
    let mut bundle = json!({ "created": now.to_string(), "client_version": env!("CARGO_PKG_VERSION") });
    let mut missing = BTreeMap::new();
    for (name, result) in join_all(sections.into_iter().map(async |(name, section)| (name, section.await))).await {
        match result {
            Ok(value) => bundle[&name] = value,
            Err(reason) => _ = missing.insert(name, reason),
        }
    }
    bundle["missing"] = json!(missing);
    redact(&mut bundle, &regex::Regex::new(r"://(\S*)")?);
    Ok((bundle, missing))
}

impl Bundle {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let now = Timestamp::from_second(SystemClock::new().wall_ms() / 1000)?;
        let named_by_time = || format!("goatq-support-{}.json", now.strftime("%Y%m%dT%H%M%SZ")).into();
        let path = self.file.clone().unwrap_or_else(named_by_time);
        let (bundle, missing) = Progress::during("describing the cluster", collect(admin, now)).await?;
        let text = serde_json::to_string_pretty(&bundle)? + "\n";
        missing.iter().for_each(|(name, reason)| eprintln!("warning: the bundle lacks {name}: {}", escape(reason)));
        if path.as_os_str() == "-" {
            print!("{text}");
        } else {
            let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
            let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
            written.with_context(|| format!("cannot create {}", path.display()))?;
            self.args.print(&json!({ "path": path, "missing": missing }), || {
                let size = size(text.len() as u64);
                format!("Wrote {} ({size}). It names hosts, topics, groups and users.", path.display())
            })?;
        }
        Ok(crate::exit::success_if(missing.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_host_and_path_of_a_url_remain() {
        assert_eq!(place("host:1,SSL://other:2"), "host:1,SSL://other:2");
        assert_eq!(place("user:a,b@c@host/keys?key=d"), "host/keys");
        assert_eq!(place("host/keys?key=a@b"), "(hidden)");
    }
}
