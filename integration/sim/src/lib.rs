//! Seeded simulation of a cluster: complete nodes run on one thread, with a simulated network, disks and clocks.
//!
//! A seed reproduces every event, provided that the process runs nothing else. Randomness outside turmoil and the
//! simulation (hash map keys, tokio and Raft) comes from the process's own source. Run simulations with `goatq-sim`,
//! which seeds that source first.
//!
//! - [`simulation`]: phases and the fault schedule. [`nemesis`]: fault types. [`isr_race`]: a fault timed to an ISR
//!   change. [`crash_budget`]: limits on crashes.
//! - [`machine`]: a node with its disk and clocks. `disk_faults`: injected disk faults. [`net`], [`clock`]: the
//!   simulated network and clock. `store`: a faulty object store. `damage`: damaged files.
//! - `delays`: how long reads and blocking jobs take. [`overlaps`]: counts the reads whose log changed meanwhile.
//! - [`cases`]: counts the commits and recoveries of majority runs.
//! - [`operator`]: runs in which an operator wipes, swaps or restores disks and files, and scripted runs.
//! - [`lasting`]: the topologies, faults and checks of runs in which a fault lasts.
//! - [`incidents`]: the lasting and operator runs in which a cluster of any shape loses, regains and adds nodes.
//! - [`scenario`]: scripted lasting faults and incidents, by name.
//! - [`goatq_traffic`]: clients, their history and the checks on it. `clients`: the clients of special runs.
//! - [`invariants`]: one invariant per file. [`defect`]: planted defects that the invariants must detect.
//!   [`hunt`]: the violation that each must cause.

mod admin;
pub mod cases;
mod clients;
pub mod clock;
pub mod crash_budget;
mod damage;
pub mod defect;
pub mod delays;
mod disk_faults;
pub mod hunt;
pub mod incidents;
pub mod invariants;
pub mod isr_race;
pub mod lasting;
pub mod machine;
pub mod nemesis;
pub mod net;
pub mod operator;
pub mod overlaps;
mod routes;
pub mod scenario;
pub mod simulation;
mod store;
