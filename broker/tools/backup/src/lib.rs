//! Backups in an object store (docs/operate/backup.md). The command moves the data, so brokers need no access to the
//! store.
//!
//! 1. A backup exists once its manifest does, and the manifest names every segment that a restore needs.
//! 2. All markers of a transaction carry the time at which its coordinator decided it.
//! 3. A backup holds every marker whose time is not after the backup's.
//! 4. A restore keeps a transaction in a partition if the marker's time is not after the chosen one. By 2 and 3, all
//!    partitions decide alike, including those of `__consumer_offsets`.
//! 5. A backup holds every record from the log start offsets before its time on, or it fails.

mod calls;
pub mod compare;
mod copy;
pub mod create;
mod cut;
mod draft;
mod group_offsets;
mod history;
mod hold;
mod index;
mod inherit;
mod maintenance;
mod manifest;
mod pages;
pub mod prune;
mod queue_states;
mod references;
mod replay;
pub mod repository;
pub mod restore;
#[cfg(feature = "test-support")]
pub mod simulated;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::fmt::Display;

use goatq_admin::{AdminError, ErrorKind};
use goatq_metadata::image::ConfigKind;
use goatq_protocol::Uuid;
use goatq_rpc::backup::Settings;
use goatq_runtime::re2::Pattern;
use rand::TryRng;
use rand::rngs::SysRng;

/// What a backup holds besides topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    Offsets,
    Users,
    Acls,
    Quotas,
    Configs,
    Guardrails,
}

/// What to back up or restore.
pub struct Selection {
    /// Each pattern with its text. None selects all topics.
    pub topics: Vec<(String, Pattern)>,
    pub excluded_topics: Vec<(String, Pattern)>,
    pub skipped: Vec<Part>,
}

impl Selection {
    fn has_topic(&self, name: &str) -> bool {
        let matches = |patterns: &[(String, Pattern)]| patterns.iter().any(|(_, pattern)| pattern.matches(name));
        (self.topics.is_empty() || matches(&self.topics)) && !matches(&self.excluded_topics)
    }

    /// Returns a pattern that matches none of the names.
    fn unmatched<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Option<&str> {
        let unmatched = self.topics.iter().find(|(_, pattern)| !names.clone().any(|name| pattern.matches(name)));
        unmatched.map(|(text, _)| text.as_str())
    }

    /// Warns of the exclusions that match none of the names, because the topic that was meant is then included.
    fn idle_exclusions<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Vec<String> {
        let idle = self.excluded_topics.iter().filter(|(_, pattern)| !names.clone().any(|name| pattern.matches(name)));
        idle.map(|(text, _)| format!("--exclude-topics {text} matches no topic")).collect()
    }

    fn has(&self, part: Part) -> bool {
        !self.skipped.contains(&part)
    }

    fn filter(&self, mut settings: Settings) -> Settings {
        settings.acls.retain(|_| self.has(Part::Acls));
        settings.guardrails.retain(|_| self.has(Part::Guardrails));
        settings.access_keys.retain(|_, _| self.has(Part::Users));
        settings.configs.retain(|(resource, _)| match resource.kind {
            ConfigKind::ScramUser => self.has(Part::Users),
            ConfigKind::ClientQuota => self.has(Part::Quotas),
            _ => self.has(Part::Configs),
        });
        settings
    }
}

/// How far an operation has come. `done` and `total` count offsets or bytes.
#[derive(Debug, Default)]
pub struct Meter {
    pub done: Cell<u64>,
    pub total: Cell<u64>,
    /// Bytes that this run has transferred.
    pub bytes: Cell<u64>,
}

impl Meter {
    fn advance(&self, done: u64, bytes: u64) {
        self.done.update(|before| before.saturating_add(done));
        self.bytes.update(|before| before + bytes);
    }
}

fn new_id() -> Result<Uuid, AdminError> {
    let mut id = Uuid::ZERO;
    SysRng.try_fill_bytes(&mut id.0).map_err(failed)?;
    Ok(id)
}

fn failed(message: impl Display) -> AdminError {
    AdminError::new(ErrorKind::Failed, message.to_string())
}

fn not_found(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::NotFound, message)
}

/// Returns an error that [`goatq_admin::Admin::retrying`] retries.
fn transient(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::Unreachable, message)
}
