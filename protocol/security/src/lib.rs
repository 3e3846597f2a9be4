//! Kafka's transport security, shared by the broker, its commands and `goatq-perf`.
//!
//! Everything is configured with Kafka's setting names. The caller owns the Kafka connection.

pub mod client;
pub mod names;
pub mod providers;
pub mod reads;
pub mod sasl;
pub mod sigv4;
pub mod tls;

pub use goatq_text::properties;

/// Settings by Kafka's names, such as `ssl.keystore.location`, without listener prefixes. Values may be secrets.
pub type Properties = std::collections::BTreeMap<String, String>;
