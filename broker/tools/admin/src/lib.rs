//! Administrative operations as a Kafka client, shared by the command line and the console.
//!
//! Every operation consists of Kafka requests, so the brokers authorize, throttle and audit it. Operations on many
//! partitions or groups send a few requests per broker. The caller supplies the connections through a [`Connector`].

pub mod access;
pub mod access_keys;
pub mod acls;
pub mod audit;
pub mod backlog;
mod client;
pub mod clients;
pub mod cluster;
pub mod configs;
pub mod consume;
pub mod dead_letters;
pub mod doctor;
pub mod elections;
mod error;
mod format;
pub mod groups;
pub mod guardrails;
pub mod membership;
mod mirrors;
pub mod offsets;
pub mod peek;
pub mod placement;
pub mod plan;
pub mod produce;
pub mod queue_setup;
pub mod queue_summaries;
pub mod queues;
pub mod quotas;
pub mod redrive;
pub mod resend;
pub mod reset;
pub mod roles;
mod safeguards;
pub mod schemas;
pub mod scrub;
pub mod survey;
mod tiering;
pub mod topics;
pub mod transactional_ids;
pub(crate) mod transactions;
pub mod undelete;
pub mod unsynced;
pub mod users;
pub mod worker;

pub use client::Admin;
pub use client::Backoff;
pub use client::Connection;
pub use client::Connector;
pub(crate) use client::TIMEOUT_MS;
pub use client::Target;
pub use error::AdminError;
pub use error::ErrorKind;
pub use error::Result;
pub use error::{check, check_fetched, check_partition};

/// Converts Kafka's -1 for "unknown" to `None`.
fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

/// Returns the result for the only item of a request.
pub fn single<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| AdminError::new(ErrorKind::Failed, "the broker's response has no result"))
}

/// Formats `1 topic` or `2 topics`.
pub fn count(number: impl std::fmt::Display, noun: &str) -> String {
    format!("{number} {noun}{}", if number.to_string() == "1" { "" } else { "s" })
}

/// Formats a number of bytes, as in `1.5 GiB`.
pub fn size(bytes: u64) -> String {
    match bytes.max(1).ilog(1024) {
        0 => format!("{bytes} B"),
        power => {
            let unit = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power as usize - 1];
            format!("{:.1} {unit}", bytes as f64 / 1024_u64.pow(power) as f64)
        }
    }
}
