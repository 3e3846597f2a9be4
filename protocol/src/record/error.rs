use super::Compression;

/// Why a record batch was rejected.
///
/// The broker maps [`BatchError::kind`] to an error code. The text goes to the log and the response's error message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The data is shorter than the header or the declared batch length.
    #[error("record batch is truncated: {needed} bytes needed, {available} available")]
    Truncated {
        /// The full size of the batch, or of its header, in bytes.
        needed: u64,
        /// The number of bytes available.
        available: usize,
    },
    /// The length field is below the smallest batch of its format.
    #[error("batch length {length} is smaller than a batch header")]
    InvalidLength {
        /// The length field as received.
        length: i32,
    },
    /// A message format other than v2 (magic 2). Kafka 4.0 removed formats 0 and 1 (KIP-724).
    #[error("message format with magic {magic} is not supported")]
    UnsupportedMagic {
        /// The magic byte as received.
        magic: i8,
    },
    /// The CRC-32C of the bytes after the CRC field differs from the stored value.
    #[error("record batch is corrupt: stored CRC {stored:#010x}, computed CRC {computed:#010x}")]
    CorruptCrc {
        /// The value in the header.
        stored: u32,
        /// The value computed over the bytes.
        computed: u32,
    },
    /// A header field that contradicts another one or the rules for produced batches.
    #[error("invalid batch header: {0}")]
    InvalidHeader(HeaderFault),
    /// A record inside the batch that contradicts the header or the record format.
    #[error("invalid record {index} of the batch: {fault}")]
    InvalidRecord {
        /// The record's zero-based index in the batch (`batch_index` in a Produce response).
        index: i32,
        /// Why the record is invalid.
        fault: RecordFault,
    },
    /// Codec ids 5 to 7 are undefined.
    #[error("unknown compression codec {codec}")]
    UnsupportedCompression {
        /// The low three bits of the attributes.
        codec: u8,
    },
    /// Decompression failed.
    #[error("{codec} data is corrupt: {reason}")]
    Decompress {
        /// The codec that the header names.
        codec: Compression,
        /// The codec's error message.
        reason: String,
    },
    /// The decompressed size exceeds [`Limits::max_decompressed_bytes`](super::Limits).
    #[error("the batch decompresses to more than {limit} bytes")]
    TooLarge {
        /// The limit that was passed in, in bytes.
        limit: u64,
    },
}

/// The classes of [`BatchError`] that a caller may have to treat differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchErrorKind {
    /// The CRC or length is wrong: `CORRUPT_MESSAGE`.
    Corrupt,
    /// The batch is intact but fails validation: `INVALID_RECORD`.
    Invalid,
    /// An unsupported message format: `INVALID_RECORD`.
    UnsupportedMagic,
    /// An unknown codec: `UNSUPPORTED_COMPRESSION_TYPE`.
    UnsupportedCompression,
    /// The decompressed size exceeds the limit: `MESSAGE_TOO_LARGE`.
    TooLarge,
}

impl BatchError {
    /// Returns the class of this error.
    pub fn kind(&self) -> BatchErrorKind {
        match self {
            Self::InvalidLength { .. } | Self::CorruptCrc { .. } => BatchErrorKind::Corrupt,
            Self::Truncated { .. } | Self::InvalidHeader(_) | Self::InvalidRecord { .. } | Self::Decompress { .. } => {
                BatchErrorKind::Invalid
            }
            Self::UnsupportedMagic { .. } => BatchErrorKind::UnsupportedMagic,
            Self::UnsupportedCompression { .. } => BatchErrorKind::UnsupportedCompression,
            Self::TooLarge { .. } => BatchErrorKind::TooLarge,
        }
    }

    pub(super) fn record(index: i32, fault: RecordFault) -> Self {
        Self::InvalidRecord { index, fault }
    }
}

/// Why a batch header is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HeaderFault {
    /// A producer sends base offset 0; the leader assigns the real one.
    #[error("base offset is not 0")]
    BaseOffset,
    /// The record count is negative, or 0 where records are required.
    #[error("record count is not positive")]
    RecordCount,
    /// The last offset delta is not the record count minus one.
    #[error("last offset delta does not match the record count")]
    LastOffsetDelta,
    /// More records than the remaining bytes can hold (an uncompressed record takes at least 7 bytes).
    #[error("record count is larger than the batch can hold")]
    RecordCountTooLarge,
    /// Only brokers write control batches.
    #[error("control batch from a client")]
    Control,
    /// Only the log cleaner sets a delete horizon.
    #[error("delete horizon from a client")]
    DeleteHorizon,
    /// A producer id without a sequence number or a producer epoch.
    #[error("producer id without epoch or sequence")]
    Sequence,
    /// Transactional without a producer id.
    #[error("transactional batch without producer id")]
    Transactional,
    /// The offsets of the batch do not fit 63 bits.
    #[error("offset overflow")]
    OffsetOverflow,
}

/// Why a record is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// The record's bytes end inside a field, or the batch ends before its record count is reached.
    #[error("the data ends inside the record")]
    Truncated,
    /// A length below what its field allows.
    #[error("negative length")]
    NegativeLength,
    /// A length extends past the end of the record or batch.
    #[error("length extends past the end of the data")]
    LengthTooLarge,
    /// A varint that is longer than its type.
    #[error("varint is too long")]
    Varint,
    /// The fields take fewer bytes than the record's length.
    #[error("record length does not match its content")]
    LengthMismatch,
    /// A header count that is negative or larger than the remaining bytes can hold.
    #[error("header count is out of range")]
    HeaderCount,
    /// Offset deltas must be 0, 1, 2, … in a produced batch. In a stored batch they must increase and not exceed the
    /// last offset delta.
    #[error("offset delta is out of order")]
    OffsetDelta,
    /// Compacted topics need a key in every record.
    #[error("compacted topic cannot accept a record without key")]
    NullKey,
    /// Extra bytes follow the last record.
    #[error("trailing data after the last record")]
    TrailingData,
}
