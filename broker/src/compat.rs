//! What exists only so that programs written against a release still compile.
//!
//! Old method names must stay in the crate of their type, which has a `compat` module for them.

#[cfg_attr(not(test), deprecated(note = "the broker no longer uses this policy"))]
#[allow(deprecated, reason = "its items use each other")]
pub mod balance;
#[cfg_attr(not(test), deprecated(note = "the broker no longer uses this policy"))]
#[allow(deprecated, reason = "its items use each other")]
pub mod pace;
pub(crate) mod paths;
