//! The whole node in a world that is made from a seed: several of them in one thread, on a simulated network, disks and clocks.
//!
//! Equal seeds give equal worlds, to the last event, in a process that does nothing else: what neither turmoil nor the world draws
//! (the keys of hash maps, tokio's and Raft's chances) comes from the process's own source of randomness, which the binary
//! `goatq-sim` seeds before it begins. So that is the way to run one.
//!
//! - [`simulation`]: phases, and what strikes when. [`nemesis`]: which faults there are; [`isr_race`]: one that waits for its moment; [`crash_budget`]: what
//!   of it is borne.
//! - [`machine`]: a disk, clocks and the node on it; `illness`: what its disk goes through; [`net`], [`clock`]: the node's seams.
//! - [`operator`]: runs in which an operator wipes, swaps or restores disks and changes the configuration.
//! - Clients, what they are told and the verdict on it: [`crate::traffic`].
//! - [`invariants`]: what must be true, one file each. [`defect`]: what is broken on purpose, to see that they notice.

pub mod clock;
pub mod crash_budget;
pub mod defect;
mod disk_faults;
pub mod invariants;
pub mod isr_race;
pub mod machine;
pub mod nemesis;
pub mod net;
pub mod operator;
pub mod simulation;
