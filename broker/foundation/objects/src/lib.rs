//! Object storage for tiered storage and backups: the client, the key layout and the object formats.
//!
//! 1. Every key starts with the cluster id, so clusters can share a bucket.
//! 2. A segment object is never overwritten: each upload has its own id.
//! 3. A reader returns only checked bytes. The manifest's [`Seal`] covers the footer, which covers each block.

mod aws_keys;
mod bucket;
mod directory;
mod document;
mod footer;
mod http;
mod layout;
mod options;
mod reader;
mod settings;
#[cfg(test)]
mod tests;
mod transfer;
mod writer;

pub use aws_keys::ambient_aws_keys;
pub use bucket::Bucket;
pub use bucket::Listed;
pub use footer::Block;
pub use footer::Seal;
pub use footer::SegmentState;
pub use layout::Layout;
pub use layout::SegmentName;
pub use object_store::path::Path as Key;
pub use reader::SegmentReader;
pub use settings::StoreSettings;
pub use writer::SegmentSummary;
pub use writer::SegmentWriter;
pub use writer::max_timestamp;

/// Size of an upload's parts, and of the reads that go through a whole object. S3 requires at least 5 MiB.
const PART_BYTES: usize = 8 << 20;

/// Why an operation on the object store failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    #[error("cannot use the object store: {0}")]
    Settings(String),
    #[error("object {key} does not exist")]
    NotFound { key: String },
    #[error("object {key} is corrupt: {reason}")]
    Corrupt { key: String, reason: String },
    #[error("the object store request for \"{key}\" failed: {reason}")]
    Unavailable { key: String, reason: String },
}

impl ObjectError {
    fn settings(reason: impl ToString) -> Self {
        Self::Settings(reason.to_string())
    }

    pub fn corrupt(key: &Key, reason: impl ToString) -> Self {
        Self::Corrupt { key: key.to_string(), reason: reason.to_string() }
    }
}

type Result<T> = std::result::Result<T, ObjectError>;
