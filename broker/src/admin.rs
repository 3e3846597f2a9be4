//! Administrative operations as a Kafka client, shared by the command line and the console.
//!
//! Every operation consists of Kafka requests, so the brokers authorize, throttle and audit it. Operations on many
//! partitions or groups send a few requests per broker. The caller supplies the connections through a [`Connector`].

pub(crate) mod acls;
pub(crate) mod backup;
mod client;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod consume;
pub(crate) mod doctor;
pub(crate) mod elections;
mod error;
mod format;
pub(crate) mod groups;
mod mirrors;
pub(crate) mod offsets;
pub(crate) mod placement;
pub(crate) mod produce;
pub(crate) mod queue_summaries;
pub(crate) mod queues;
pub(crate) mod quotas;
pub(crate) mod redrive;
pub(crate) mod reset;
pub(crate) mod survey;
mod tiering;
pub(crate) mod topics;
pub(crate) mod transactions;
mod undelete;
pub(crate) mod users;

pub(crate) use client::{Admin, Connection, Connector, TIMEOUT_MS, Target};
pub(crate) use error::{AdminError, ErrorKind, Result, check};

/// Converts Kafka's -1 for "unknown" to `None`.
fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

/// Returns the result for the only item of a request.
fn single<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| AdminError::new(ErrorKind::Failed, "the broker's response has no result"))
}
