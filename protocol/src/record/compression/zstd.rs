use std::io::{self, Read, Write};

use bytes::{Buf, Bytes};
use zstd::stream::read::Decoder;
use zstd::stream::write::Encoder;

/// Allows windows up to 128 MiB, as Java and librdkafka do, because levels 20 to 22 declare large windows regardless of
/// batch size. Only the part filled with decompressed data is ever touched.
const MAX_WINDOW_LOG: u32 = 27;
const DEFAULT_LEVEL: i32 = 3;

pub(super) fn reader(input: Bytes) -> io::Result<impl Read + Send + Sync + 'static> {
    let mut decoder = Decoder::with_buffer(input.reader())?;
    decoder.window_log_max(MAX_WINDOW_LOG)?;
    Ok(decoder)
}

pub(super) fn compress(level: Option<i32>, plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
    let level = level.unwrap_or(DEFAULT_LEVEL).clamp(-131_072, 22);
    let mut encoder = Encoder::new(out, level)?;
    // Pledging the size keeps the declared window no larger than the data, which bounds the reader's memory.
    encoder.set_pledged_src_size(Some(plain.len() as u64))?;
    encoder.write_all(plain)?;
    encoder.finish().map(drop)
}
