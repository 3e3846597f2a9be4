//! Replication on real processes: acknowledged records survive kill -9, restarted replicas catch up, and all replicas
//! end up byte-identical.

mod deleted;
mod frozen;
mod groups;
mod idle;
mod kills;
mod lost_disks;
mod min_insync;
mod racks;
mod rolling;
mod rot;
mod support;
