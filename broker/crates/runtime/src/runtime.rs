//! Threads, time, memory budgets and other building blocks that depend on no other part of the broker.

pub mod budget;
pub mod clock;
pub mod connection_table;
pub mod purgatory;
pub mod re2;
pub mod resources;
pub mod script_args;
pub mod threads;
pub mod throttle;

pub use goatq_controller::backoff;
