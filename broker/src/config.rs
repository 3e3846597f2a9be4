//! Configuration: the key table, the value sources and typed views of the result.
//!
//! Names and defaults follow Kafka. Precedence for a broker key, highest first: per-broker dynamic, cluster-wide
//! dynamic, static (file, environment, `--set`), built-in default. A topic override takes precedence over all of these.

pub mod broker;
mod build;
pub mod check;
pub(crate) mod client_metrics;
mod clocks;
pub mod describe;
pub mod group;
pub(crate) mod http;
mod inter_node;
pub(crate) mod iso_duration;
pub mod key;
pub mod layers;
pub mod listener;
pub mod live;
pub mod machine;
pub(crate) mod overrides;
pub(crate) mod queue;
mod quorum;
mod restarts;
mod rules;
pub(crate) mod safeguards;
mod sasl;
pub mod security;
pub mod settings;
mod silence;
pub mod table;
pub mod throttled;
pub(crate) mod tiering;
pub mod topic;
pub mod validator;

pub use broker::BrokerConfig;
pub use group::GroupSettings;
pub use live::LiveConfig;
pub use settings::Settings;
pub use topic::TopicConfig;

#[cfg(test)]
mod tests;
