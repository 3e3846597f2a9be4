//! The partition log in Kafka's on-disk format, with its indexes and disk I/O.
//!
//! - [`log`]: the log of one partition: append, read, truncation, retention, compaction and recovery. See also
//!   [`config`] and [`error`].
//! - [`io`]: the file system abstraction, [`io::Disk`], and its implementations.
//! - [`commit::group_commit`]: makes appended data durable, for many logs at a time.
//! - [`commit::journal`]: makes the small appends of many logs durable with one write.
//! - [`log_dir`]: a directory of partition logs, with its lock, identity, health and checkpoints.
//!
//! See `docs/internals/storage.md` for the byte formats, the crash model and the invariants.

mod cache;
pub mod commit;
pub mod config;
pub mod error;
pub mod health;
pub mod io;
pub mod layout;
pub mod log;
pub mod log_dir;
mod producer;
mod segment;
pub mod timed_mutex;
pub mod transaction;
mod types;

pub use producer::{account as producer_account, retained as retained_batches};
