//! The schema registry's rules: Confluent's API as a state machine over the records of `_schemas`.
//!
//! [`Registry::apply`] is the only way to change the state. [`Registry::handle`] runs a request on a snapshot, and
//! returns the response with the records that must be committed first.
//!
//! The other parts of the registry:
//!
//! | Part | Where |
//! |---|---|
//! | Parsing schemas, compatibility and decoding records | `goatq-schema` |
//! | Reading and writing `_schemas`, and validating records | `schemas` in `goatq-node` |
//! | Refusing copies whose [ids conflict](IdConflicts) | `schema_ids` in `goatq-mirror` and `goatq-backup` |
//! | Commands | `schema` in `goatq-cli`; `schemas` in `goatq-admin` |

mod access;
mod api;
mod cache;
mod conflicts;
mod content;
mod contract;
mod id_conflicts;
mod json;
mod outcome;
mod record;
mod references;
mod replay;
mod request;
mod settings;
mod state;
mod subject;

pub use access::{Access, Operation};
pub use api::Context;
pub use cache::Cache;
pub use id_conflicts::IdConflicts;
pub use outcome::{Change, Outcome, Response};
pub use record::{BadRecord, Record};
pub use request::{Kind, Request};
pub use state::{Counts, Registry, StoredSchema};
