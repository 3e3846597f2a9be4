//! Record batches of message format v2 (KIP-98): the bytes that producers send, logs store and consumers get.
//!
//! - [`BatchHeader`] and [`Batch`] read a batch without copying it; [`split`] splits a record set into batches.
//! - [`Batch::views`], [`Batch::scan_records`] and [`Batch::validate_records`] stream the records of any codec in
//!   bounded memory. [`Batch::records`] also decodes every header, so it suits trusted batches only.
//! - [`BatchBuilder`] writes batches; [`control`] handles the keys and values of control records.
//!
//! All input is untrusted: no function panics, overflows or allocates from a length that was not checked against the
//! available bytes.
//!
//! Memory while inflating, besides the compressed batch itself: 32 KiB of read buffer plus the codec's own state. That
//! is about 50 KiB for gzip, one block for snappy in xerial framing (32 KiB from Java), the inflated data for raw
//! snappy (which cannot exceed 22 times its input), twice the block size for lz4 (64 KiB from Java, 4 MiB at most), and
//! the smaller of the window and the inflated size for zstd (2 MiB at the default level, 128 MiB at most).

mod batch;
mod builder;
mod compression;
pub mod control;
mod error;
mod header;
mod iter;
mod parse;
mod rewrite;
mod scan;
mod validate;
mod varint;
mod view;
mod visit;

#[cfg(test)]
mod tests;

pub use batch::{Batch, Split, split};
pub use builder::{BatchBuilder, BatchOptions, BuildError, NewRecord};
pub use compression::{Compression, Decompressor};
pub use error::{BatchError, BatchErrorKind, HeaderFault, RecordFault};
pub use header::{
    BATCH_HEADER_LEN, BatchHeader, LOG_OVERHEAD, NO_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE,
    NO_TIMESTAMP, TimestampType, add_sequence,
};
pub use iter::{Record, RecordHeader, RecordIter, RecordViews};
pub use scan::RecordSummary;
pub use validate::{Limits, RecordStats, Validation, memory_limit};
pub use view::RecordView;
pub use visit::RecordRef;
