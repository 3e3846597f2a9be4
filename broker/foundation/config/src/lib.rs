//! Configuration: the key table, the value sources and typed views of the result.
//!
//! Names and defaults follow Kafka. Precedence for a broker key, highest first: per-broker dynamic, cluster-wide
//! dynamic, static (file, environment, `--set`), built-in default. A topic override takes precedence over all of these.
//! For retention and the settings that elections rely on, the value stored in the metadata replaces the static one.

mod audit;
pub mod broker;
mod build;
pub mod check;
pub mod client_metrics;
pub mod describe;
pub mod foreign;
pub mod group;
pub mod http;
mod inter_node;
pub mod internal_topic;
pub mod key;
pub mod layers;
pub mod listener;
pub mod live;
pub mod machine;
mod memory;
pub mod overrides;
pub mod partitioner;
pub mod queue;
mod quorum;
mod rules;
pub mod safeguards;
mod sasl;
pub mod schemas;
pub mod scrub;
pub mod security;
pub mod settings;
pub mod sqs;
pub mod table;
pub mod throttled;
pub mod tiering;
pub mod topic;
pub mod validator;

pub use broker::BrokerConfig;
pub use group::GroupSettings;
pub use live::LiveConfig;
pub use sasl::ConfiguredUsers;
pub use settings::Settings;
pub use topic::TopicConfig;

#[cfg(test)]
mod tests;
