//! The subcommands of `goatq` that connect to a cluster, and what they share: arguments, output and exit codes.

#[macro_use]
pub mod output;

pub mod acl;
pub mod audit;
pub mod backup;
pub mod cluster;
pub mod connect;
pub mod execute;
pub mod exit;
pub mod group;
pub mod guardrail;
pub mod mirror;
mod names;
pub mod parse;
pub mod profile;
pub mod progress;
mod prompt;
pub mod queue;
pub mod quota;
pub mod role;
pub mod running_config;
pub mod schema;
pub mod signals;
pub mod table;
pub mod team;
pub mod topic;
pub mod transaction;
pub mod user;
pub mod whoami;
