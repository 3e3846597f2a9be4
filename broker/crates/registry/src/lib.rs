//! The schema registry's rules: Confluent's API as a state machine over the records of `_schemas`.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.
