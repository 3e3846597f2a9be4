mod gzip;
mod lz4;
mod snappy;
mod zstd;

use std::fmt;
use std::io::{self, ErrorKind, Read};

use bytes::{Buf, Bytes};

use super::BatchError;

/// A batch's compression codec. Ids match the batch attributes, and names match `compression.type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub enum Compression {
    /// Not compressed.
    #[default]
    None = 0,
    /// RFC 1952.
    Gzip = 1,
    /// Raw snappy, or snappy-java's block framing ("xerial"). Always written with that framing.
    Snappy = 2,
    /// LZ4 frame format.
    Lz4 = 3,
    /// Zstandard (KIP-110, Produce v7 and Fetch v10 on).
    Zstd = 4,
}

impl Compression {
    /// All codecs, in id order.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// Looks up a codec by id.
    ///
    /// # Errors
    /// Returns [`BatchError::UnsupportedCompression`] for ids above 4.
    pub fn from_codec(codec: u8) -> Result<Self, BatchError> {
        Self::ALL.get(usize::from(codec)).copied().ok_or(BatchError::UnsupportedCompression { codec })
    }

    /// Returns the id used in the batch attributes.
    pub fn codec(self) -> u8 {
        self as u8
    }

    /// Returns the codec's maximum ratio of decompressed to compressed size.
    pub(super) fn max_expansion(self) -> usize {
        match self {
            Self::None => 1,
            // A 3-byte copy instruction yields 64 bytes.
            Self::Snappy => 22,
            Self::Lz4 => 255,
            // A 2-bit code yields 258 bytes.
            Self::Gzip => 1_032,
            // A 4-byte block yields 128 KiB.
            Self::Zstd => 32_768,
        }
    }

    /// Returns Kafka's name: `none`, `gzip`, `snappy`, `lz4` or `zstd`.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Looks up a codec by name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|codec| codec.name() == name)
    }

    /// Compresses `plain` and appends the result to `out`.
    ///
    /// `level` follows Kafka's `compression.<codec>.level` (KIP-390): 1 to 9 or -1 for gzip, 1 to 17 for lz4, -131072
    /// to 22 for zstd. Other values are clamped, and `None` selects Kafka's default. Snappy has no level.
    ///
    /// # Errors
    /// Fails only if the codec does, for example on an allocation failure.
    pub fn compress(self, level: Option<i32>, plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::None => {
                out.extend_from_slice(plain);
                Ok(())
            }
            Self::Gzip => gzip::compress(level, plain, out),
            Self::Snappy => snappy::compress(plain, out),
            Self::Lz4 => lz4::compress(level, plain, out),
            Self::Zstd => zstd::compress(level, plain, out),
        }
    }

    /// Returns a stream that decompresses `input` and fails once the output exceeds `limit` bytes.
    ///
    /// # Errors
    /// Returns [`BatchError::Decompress`] if the codec cannot be initialized.
    pub fn decompress(self, input: Bytes, limit: u64) -> Result<Decompressor, BatchError> {
        let inner: io::Result<Box<dyn Read + Send + Sync>> = match self {
            Self::None => Ok(Box::new(input.reader())),
            Self::Gzip => Ok(Box::new(gzip::reader(input))),
            Self::Snappy => Ok(Box::new(snappy::Reader::new(input, limit))),
            Self::Lz4 => lz4::Reader::new(input).map(|reader| Box::new(reader) as _),
            Self::Zstd => zstd::reader(input).map(|reader| Box::new(reader) as _),
        };
        match inner {
            Ok(inner) => Ok(Decompressor { codec: self, inner, produced: 0, limit }),
            Err(error) => Err(BatchError::Decompress { codec: self, reason: error.to_string() }),
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A streaming decompressor with an output limit, created by [`Compression::decompress`].
pub struct Decompressor {
    codec: Compression,
    inner: Box<dyn Read + Send + Sync>,
    produced: u64,
    limit: u64,
}

impl Decompressor {
    /// Reads decompressed bytes into `out` and returns the count, which is 0 at the end of the data or if `out` is
    /// empty.
    ///
    /// # Errors
    /// Returns [`BatchError::TooLarge`] above the limit, and [`BatchError::Decompress`] for corrupt or truncated data.
    pub fn read(&mut self, out: &mut [u8]) -> Result<usize, BatchError> {
        // Read one byte past the limit, to distinguish a stream that ends there from one that exceeds it.
        let max_read = usize::try_from((self.limit - self.produced).saturating_add(1)).unwrap_or(usize::MAX);
        let end = out.len().min(max_read);
        loop {
            match self.inner.read(&mut out[..end]) {
                Ok(count) => {
                    self.produced = self.produced.saturating_add(count as u64);
                    if self.produced > self.limit {
                        self.produced = self.limit;
                        return Err(BatchError::TooLarge { limit: self.limit });
                    }
                    return Ok(count);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::FileTooLarge => {
                    return Err(BatchError::TooLarge { limit: self.limit });
                }
                Err(error) => return Err(BatchError::Decompress { codec: self.codec, reason: error.to_string() }),
            }
        }
    }

    /// Returns the number of bytes decompressed so far.
    pub fn produced(&self) -> u64 {
        self.produced
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor")
            .field("codec", &self.codec)
            .field("produced", &self.produced)
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}
