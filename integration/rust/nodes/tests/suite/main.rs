//! Tests that run real broker processes. They share one binary to save build time.

#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "tests use real time and files, and may panic")]

mod admin;
mod bad_input;
mod cli;
mod client_metrics;
mod config;
mod crash;
mod data_safety;
mod descriptors;
mod elasticity;
mod fetch;
mod fetch_min_bytes;
mod fetch_sessions;
mod groups;
mod hangup;
mod host_names;
mod http_limits;
mod kafka_metrics;
mod mirror;
mod node_settings;
mod output;
mod queues;
mod quorum;
mod reference;
mod replication;
mod request_metrics;
mod security;
mod serve;
mod transactions;
