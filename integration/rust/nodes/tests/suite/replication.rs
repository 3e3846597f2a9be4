//! Replication on real processes: acknowledged records survive kill -9, restarted replicas catch up, and all replicas
//! end up byte-identical.

mod addresses;
mod deleted;
mod durability;
mod elections;
mod forks;
mod frozen;
mod groups;
mod identity;
mod idle;
mod kills;
mod lost_disks;
mod min_insync;
mod neighbors;
mod new_partitions;
mod pipelined;
mod racks;
mod restarts;
mod rolling;
mod rot;
mod sole_voter;
pub(crate) mod support;
