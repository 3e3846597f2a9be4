//! Paths of the last release, kept so that programs written against it still compile.
//!
//! Old names inside a module that still exists are `#[doc(hidden)]` items of that module.

pub use crate::commit::group_commit;
pub use crate::commit::journal;
