//! The part of a tiered partition's log that is in the object store (KIP-405), and how a broker reads it.
//!
//! ```text
//! log start          local start      remote end      last stable offset
//!     |-------------------|---------------|------------------|----------
//!     | only in the store | in both       | only on the replicas
//! ```
//!
//! 1. The manifest in the metadata decides which objects exist. Only the current leader changes it.
//! 2. Remote records are committed and their transactions are decided. No election truncates them.
//! 3. A replica deletes its copy only after the manifest lists the object and the replica itself has opened it.
//! 4. An object is deleted only when the manifest does not list it and never can, and no other cluster may need it.
//! 5. No fetch waits for the store while it has other records to return.
//! 6. A node uploads, deletes objects and deletes its copies only after it has checked the store's identity.
//!
//! `goatq_cluster::tiering` uploads and deletes.

mod cache;
mod manifest;
mod read;
mod rebuild;
mod replacement;
mod store;
mod times;

pub use manifest::ObjectId;
pub use manifest::RemoteLog;
pub use rebuild::is_gap;
pub use replacement::is_damage;
pub use store::RemoteStore;

type Result<T> = std::result::Result<T, goatq_objects::ObjectError>;
