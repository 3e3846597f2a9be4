//! The replication protocol as pure state machines.
//!
//! [`leader`] tracks each replica's progress and derives the high watermark and the ISR. [`follower`] decides what to
//! fetch and how a response changes the log. [`returning`] checks whether a restarted replica still has all the records
//! it acknowledged, and [`log_end`] decides whose records survive if it may not. The inputs are time, logs and broker
//! status; the outputs are effects. In tests, `model` runs them against the controller's rules through every event order
//! in a small cluster.

pub mod follower;
mod hung_log;
pub mod leader;
pub mod log_end;
pub mod returning;

#[cfg(test)]
mod model;
#[cfg(test)]
mod scripts;
