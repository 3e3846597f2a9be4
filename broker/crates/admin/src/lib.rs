//! The administration client and its commands.
//!
//! [`Admin`] sends Kafka requests like any other client, for the console and for the [`commands`] of `goatq`.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

mod admin;
pub mod commands;

pub use admin::*;
