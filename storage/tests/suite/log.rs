//! Black-box tests of the partition log: scripts, a reference model, and files written by Kafka.

#![expect(clippy::unwrap_used, reason = "a test may panic")]

#[path = "log/aborted.rs"]
mod aborted;
#[path = "log/bench.rs"]
#[allow(dead_code, reason = "some helpers are only used by the crash tests")]
mod bench;
#[path = "log/compaction.rs"]
mod compaction;
#[path = "log/hooked_disk.rs"]
mod hooked_disk;
#[path = "log/last_block.rs"]
mod last_block;
#[path = "log/ranges.rs"]
mod ranges;
#[path = "log/real_disk.rs"]
mod real_disk;
#[path = "log/recycled.rs"]
mod recycled;
#[path = "log/scripts.rs"]
mod scripts;
#[path = "log/start_reads.rs"]
mod start_reads;
#[path = "log/timestamps.rs"]
mod timestamps;
