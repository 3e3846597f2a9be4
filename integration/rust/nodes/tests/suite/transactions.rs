//! Transactions on real nodes. The differential test compares their APIs with Kafka's.

mod authorization;
mod back_to_back;
pub(crate) mod producer;
mod reused_sequences;
