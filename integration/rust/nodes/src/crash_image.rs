//! Power-loss tests on real file systems, using copies of a disk image taken at random moments under load.
//!
//! ```text
//!  a file (loop device)
//!  └─ XFS with reflinks: the image store
//!     ├─ image (loop device, direct I/O) ── ext4 or XFS ── data of the node under load
//!     └─ atomic reflink copy of that image ── ext4 or XFS, journal replayed ── a recovering node
//! ```
//!
//! A copy contains what was synced to the device, but nothing held only in the process, the page cache or the inner
//! file system's memory. Unlike a simulated disk, this shows how ext4 and XFS really treat file names, lengths and
//! journals.
//!
//! - [`disk`]: the image store, images and mounts, all removed on drop.
//! - [`record`]: self-identifying records, so that anything read back can be verified.
//! - [`history`]: the history of what the node acknowledged, and when.
//! - [`load`]: the workload. [`producer`]: its producers.
//! - [`contents`]: reads a node's contents as a client. [`check`]: compares them with the history.
//! - [`campaign`]: runs one node on one image and checks many copies.

pub mod campaign;
pub mod check;
pub mod contents;
pub mod disk;
pub mod history;
pub mod load;
pub mod producer;
pub mod record;
