//! Differential testing: sends the same seeded request sequences to goatQ and Apache Kafka and compares the responses.
//!
//! A scenario is a function that draws requests from a [`Sequence`]. It sees only Kafka's responses and Kafka's ids;
//! the sequence translates ids for goatQ and records every difference. `docs/reference/kafka-differences.md` lists the
//! intended ones.

#![allow(clippy::disallowed_methods, reason = "drives real processes in real time")]

mod compare;
mod connection;
mod exchange;
mod fixtures;
mod ids;
mod intended;
mod launch;
mod principal;
mod report;
mod run;
mod scenarios;
mod sequence;
#[cfg(test)]
mod tests;
mod value;

pub use connection::{Connection, PASSWORD, Server, poll};
pub use exchange::{Exchange, Pending};
pub use fixtures::Topic;
pub use principal::{Operation, Permission};
pub use run::{Options, run};
pub use sequence::{ADMIN, Client, Sequence};
