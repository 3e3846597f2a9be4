//! `#[derive(Message)]`: a struct and its attributes define the schema of a Kafka message or nested structure.
//!
//! ```ignore
//! #[derive(Debug, Clone, PartialEq, Message)]
//! #[message(key = Heartbeat, versions = "0-4", flexible = "4+")]
//! pub struct HeartbeatRequest {
//!     pub group_id: ByteString,
//!     pub generation_id: i32,
//!     pub member_id: ByteString,
//!     #[field(versions = "3+")]
//!     pub group_instance_id: Option<ByteString>,
//! }
//! ```
//!
//! A top-level message takes `#[message(versions = "0-4", flexible = "4+", key = Heartbeat)]`. Omit `flexible` if no
//! version is flexible, and `key` if the message belongs to no API (internal topics). With a key, the struct's name
//! must end in `Request` or `Response`; a request is paired with the response of the same prefix.
//!
//! A field takes `#[field(versions = "9+", nullable = "3+", tag = 0, default = "-1")]`:
//! - `versions`: the message versions that carry the field. Defaults to all.
//! - `nullable`: for an `Option`, the versions that allow null. Defaults to all.
//! - `tag`: makes it a tagged field in every version that has it.
//! - `default`: a Rust expression for the value when the version lacks the field or the peer omits it. Defaults to
//!   `Default::default()`.
//!
//! Version ranges use Kafka's notation: `3`, `3-5` or `3+`.
//!
//! The expansion is kept small (one call per field, no generics), because every other crate's build waits for it. It
//! refers to `::goatq_protocol`, so users must depend on that crate without renaming it.

mod expand;
mod schema;

use proc_macro::TokenStream;
use syn::{DeriveInput, parse_macro_input};

/// Derives `Message` and `Default`. For top-level messages, also derives `Versioned` and `Request` or `Response` from
/// `goatq_protocol::wire`.
#[proc_macro_derive(Message, attributes(message, field))]
pub fn derive_message(input: TokenStream) -> TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    match schema::Struct::parse(&input) {
        Ok(parsed) => expand::expand(&parsed).into(),
        Err(error) => error.into_compile_error().into(),
    }
}
