//! Threads, time, memory budgets and other building blocks that depend on no other broker module.

pub(crate) mod backoff;
pub mod budget;
pub mod clock;
pub mod purgatory;
pub(crate) mod re2;
#[cfg(test)]
pub(crate) mod script_args;
pub mod threads;
