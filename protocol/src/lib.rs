//! The Kafka wire protocol: messages, record batches, errors and framing, without any I/O.
//!
//! See [`wire`] for the encoding rules, [`message`] for the message schemas and [`frame`] for framing.

// The derive macro refers to this crate by name, even when used inside it.
extern crate self as goatq_protocol;

mod api_key;
pub mod client;
mod error_code;
pub mod frame;
pub mod header;
pub mod message;
pub mod record;
mod uuid;
pub mod wire;

pub use api_key::{ApiKey, ListenerScope};
pub use error_code::ErrorCode;
pub use uuid::PartitionId;
pub use uuid::{ParseUuidError, Uuid};
