//! The replication protocol as pure state machines.
//!
//! [`leader`] tracks each replica's progress and derives the high watermark and the ISR. [`follower`] decides what to
//! fetch and how a response changes the log. [`returning`] checks whether a restarted replica still has all the records
//! it acknowledged. The inputs are time, logs and broker status; the outputs are effects. In tests, `model` runs leader
//! and follower against the controller's rules through every event order in a small cluster.

pub mod follower;
pub mod leader;
pub mod returning;

#[cfg(test)]
mod model;
#[cfg(test)]
mod scripts;
