//! The working memory that reading or rewriting a batch needs, known before it is allocated.

use std::io::{self, BufReader, Read};

use bytes::Buf;
use goatq_protocol::record::{Batch, Compression, Decompressor, Limits};

/// Read buffers, and the tables of any codec.
const BASE_BYTES: usize = 512 << 10;
const ZSTD_BLOCK_BYTES: usize = 128 << 10;
/// The decoders refuse more than these without allocating it.
const MAX_ZSTD_WINDOW: usize = 128 << 20;
const MAX_SNAPPY_RATIO: usize = 22;

/// Returns the most memory that the codec uses to decompress a batch as a stream. It reads only headers.
pub fn codec_bytes(batch: &Batch) -> usize {
    let mut body = &batch.body()[..];
    let window = match batch.header().compression() {
        Ok(Compression::None) | Err(_) => return 0,
        Ok(Compression::Gzip) => 0,
        Ok(Compression::Lz4) => body.get(5).map_or(0, |descriptor| 2 << (8 + 2 * ((descriptor >> 4) & 7))),
        Ok(Compression::Snappy) => largest_snappy_block(body),
        Ok(Compression::Zstd) => std::iter::from_fn(|| zstd_frame(&mut body)).max().unwrap_or(0),
    };
    BASE_BYTES + window
}

/// Returns the memory to hold `size` bytes of records and to compress them.
pub(super) fn rewrite_bytes(size: usize, codec: Compression, level: Option<i32>) -> usize {
    /// zstd sizes its tables for the input, up to a limit for each level.
    const TABLE_BYTES_PER_BYTE: usize = 32;
    let tables: usize = match (codec, level) {
        (Compression::Zstd, Some(20..)) => 800 << 20,
        (Compression::Zstd, Some(10..)) => 96 << 20,
        (Compression::Zstd, Some(4..)) => 16 << 20,
        (Compression::Zstd, _) => 4 << 20,
        _ => 0,
    };
    BASE_BYTES + 2 * size + tables.min(size.saturating_mul(TABLE_BYTES_PER_BYTE))
}

/// Decompresses a batch as a stream, and returns the size of its largest record up to the first fault.
pub fn largest_record(batch: &Batch, limits: Limits) -> usize {
    let limit = limits.max_decompressed_bytes;
    let Ok(stream) = batch.header().compression().and_then(|it| it.decompress(batch.body().clone(), limit)) else {
        return 0;
    };
    let mut stream = BufReader::new(UntilFault(stream));
    let sizes = (0..batch.header().record_count).map_while(|_| {
        let length = varint(&mut stream)? / 2;
        io::copy(&mut stream.by_ref().take(length as u64), &mut io::sink()).ok()
    });
    sizes.max().unwrap_or(0) as usize
}

struct UntilFault(Decompressor);

impl Read for UntilFault {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        Ok(self.0.read(out).unwrap_or(0))
    }
}

fn varint(input: &mut impl Read) -> Option<usize> {
    let mut value = 0;
    let mut byte = [0];
    for shift in (0..usize::BITS).step_by(7) {
        input.read_exact(&mut byte).ok()?;
        value |= usize::from(byte[0] & 0x7f) << shift;
        if byte[0] < 0x80 {
            return Some(value);
        }
    }
    None
}

fn largest_snappy_block(body: &[u8]) -> usize {
    let size = |mut block: &[u8]| (block.len() * MAX_SNAPPY_RATIO).min(varint(&mut block).unwrap_or(0));
    let Some(mut blocks) = body.get(16..) else { return size(body) };
    if !body.starts_with(b"\x82SNAPPY\0") {
        return size(body);
    }
    let next = || {
        let length = blocks.try_get_u32().ok()? as usize;
        blocks.split_off(..length)
    };
    std::iter::from_fn(next).map(size).max().unwrap_or(0)
}

/// Skips a frame (RFC 8878), and returns how much of its window its blocks can fill.
fn zstd_frame(input: &mut &[u8]) -> Option<usize> {
    const SKIPPABLE_MAGIC: u32 = 0x184d_2a50;
    let skip = |input: &mut &[u8], bytes: usize| Buf::advance(input, bytes.min(input.len()));
    if input.try_get_u32_le().ok()? & !0xf == SKIPPABLE_MAGIC {
        let length = input.try_get_u32_le().ok()?;
        skip(input, length as usize);
        return Some(0);
    }
    let flags = usize::from(input.try_get_u8().ok()?);
    let is_single_segment = flags & 0x20 != 0;
    let window = if is_single_segment {
        MAX_ZSTD_WINDOW
    } else {
        let descriptor = usize::from(input.try_get_u8().ok()?);
        ((8 + (descriptor & 7)) << (7 + (descriptor >> 3))).min(MAX_ZSTD_WINDOW)
    };
    let dictionary_id_bytes = [0, 1, 2, 4][flags & 3];
    let content_size_bytes = [usize::from(is_single_segment), 2, 4, 8][flags >> 6];
    skip(input, dictionary_id_bytes + content_size_bytes);
    let mut output = 0;
    while let Ok(header) = input.try_get_uint_le(3) {
        let size = (header >> 3) as usize;
        // A block is raw, one repeated byte, or compressed.
        let (stored, decompressed) = match (header >> 1) & 3 {
            0 => (size, size),
            1 => (1, size),
            _ => (size, ZSTD_BLOCK_BYTES),
        };
        skip(input, stored);
        output += decompressed;
        if header & 1 == 1 {
            break;
        }
    }
    let checksum_bytes = flags & 4;
    skip(input, checksum_bytes);
    Some(window.min(output))
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    #[test]
    fn a_stream_needs_its_window_whatever_its_size() {
        use Compression::{Gzip, Lz4, Snappy, Zstd};
        for (compression, window) in [(Gzip, 0), (Snappy, 32 << 10), (Lz4, 128 << 10), (Zstd, 2 << 20)] {
            let mut builder = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
            for size in [10, 3 << 20, 10] {
                builder.push(NewRecord { value: Some(&vec![7; size]), ..NewRecord::default() }).unwrap();
            }
            let batch = builder.build_batch().unwrap();
            assert_eq!(codec_bytes(&batch), BASE_BYTES + window, "{compression}");
            assert_eq!(largest_record(&batch, Limits::default()) >> 10, 3 << 10, "{compression}");
        }
    }

    #[test]
    fn a_large_zstd_window_counts_as_far_as_it_is_filled() {
        let frame =
            |blocks| [vec![0x28, 0xb5, 0x2f, 0xfd, 0, 17 << 3], [2, 0, 16, 7].repeat(blocks), vec![1, 0, 0]].concat();
        let frames = [frame(1), frame(2_000)].concat();
        let mut input = &frames[..];
        let windows = Vec::from_iter(std::iter::from_fn(|| zstd_frame(&mut input)));
        assert_eq!(windows, [ZSTD_BLOCK_BYTES, MAX_ZSTD_WINDOW]);
    }
}
