//! Black-box tests of the partition log: scripts, a reference model, and files written by Kafka.

mod aborted;
pub(crate) mod compaction;
mod derived;
mod last_block;
mod ranges;
mod real_disk;
mod recycled;
mod salvage;
mod scripts;
mod start_reads;
mod timestamps;
mod views;

use crate::bench;
use crate::hooked_disk;
