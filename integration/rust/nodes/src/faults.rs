//! Fault injection on real processes. Each row of the fault matrix runs under load in its own small cluster.
//!
//! A row runs in its own process, in mount, PID and network namespaces that disappear however it exits. Three nodes
//! serve the [`crate::traffic`] clients and librdkafka. A fault is injected, held and healed. Every partition must then
//! acknowledge writes within ten seconds, and all replicas must return to the ISR. This repeats until the row's time is
//! up. Finally, every client must finish, and the clients' history is checked against the files of all replicas.
//!
//! - [`rows`]: the matrix. [`row`]: the faults, one file per family.
//! - [`campaign`]: runs one row. [`testbed`]: the cluster that faults act on.
//! - [`network`]: the network. [`volume`]: disks. [`test_node`]: one node. [`system`]: the program under test, goatq or
//!   Kafka as a control.
//! - [`lasting`]: faults during which the cluster must keep working.
//! - [`gaps`]: failover time as seen by clients.
//! - [`driver`], [`librdkafka`]: clients. [`replicas`]: reads the nodes' log files.

pub mod campaign;
pub mod driver;
pub mod gaps;
pub mod lasting;
pub mod librdkafka;
pub mod network;
pub mod replicas;
pub mod row;
pub mod rows;
pub mod system;
pub mod test_node;
pub mod testbed;
pub mod volume;
