//! What exists only so that programs written against a release still compile.
//!
//! Old method names must stay in the crate of their type, which has a `compat` module for them.

pub mod balance;
pub mod pace;
pub(crate) mod paths;
