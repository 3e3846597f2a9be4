//! A small batch that decompresses to 32 MiB is validated, or rejected at the size limit, using very little memory.
//!
//! This test runs in its own process so that other tests do not affect its resident memory.

#![expect(clippy::unwrap_used, reason = "a test may panic")]

use goatq_protocol::record::{
    Batch, BatchBuilder, BatchError, BatchErrorKind, BatchOptions, Compression, Limits, NewRecord, Validation,
};

const DECOMPRESSED_BYTES: usize = 32 << 20;
const MIB: usize = 1 << 20;

/// Returns this process's resident memory in bytes, without mapped files such as its binary.
fn resident() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).unwrap();
    let kib: usize = line.split_whitespace().nth(1).unwrap().parse().unwrap();
    kib * 1024
}

fn bomb(compression: Compression) -> Batch {
    let options = BatchOptions { compression, compression_level: Some(1), ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    let value = vec![0; DECOMPRESSED_BYTES / 32];
    for timestamp in 0..32 {
        builder.push(NewRecord { timestamp, value: Some(&value), ..NewRecord::default() }).unwrap();
    }
    builder.build_batch().unwrap()
}

/// Decompresses the batch in chunks and returns the peak growth of resident memory.
fn peak_while_decompressing(batch: &Batch) -> usize {
    let before = resident();
    let mut peak = before;
    let codec = batch.header().compression().unwrap();
    let mut decompressor = codec.decompress(batch.body().clone(), u64::MAX).unwrap();
    let mut part = [0; 32 * 1024];
    let mut until_sample = 0;
    loop {
        let count = decompressor.read(&mut part).unwrap();
        if count == 0 {
            break;
        }
        if until_sample < count {
            peak = peak.max(resident());
            until_sample = 4 * MIB;
        }
        until_sample -= count;
    }
    assert!(decompressor.produced() >= DECOMPRESSED_BYTES as u64);
    peak.max(resident()) - before
}

#[test]
fn decompression_uses_bounded_memory() {
    for (codec, bound) in [
        (Compression::Gzip, MIB),
        (Compression::Snappy, MIB),
        (Compression::Lz4, MIB),
        // The zstd window is 2 MiB at the default level.
        (Compression::Zstd, 4 * MIB),
    ] {
        let batch = bomb(codec);
        assert!(batch.size() < DECOMPRESSED_BYTES / 20, "{codec}: {}", batch.size());
        let used = peak_while_decompressing(&batch);
        assert!(used <= bound, "{codec} used {used} bytes");

        let before = resident();
        let stats = batch.validate_records(Validation::default()).unwrap();
        assert!(stats.decompressed_bytes > DECOMPRESSED_BYTES as u64);
        let limits = Limits { max_decompressed_bytes: (DECOMPRESSED_BYTES / 2) as u64 };
        let error: BatchError = batch.validate_records(Validation { limits, require_keys: false }).unwrap_err();
        assert_eq!(error.kind(), BatchErrorKind::TooLarge);
        let grown = resident().saturating_sub(before);
        assert!(grown <= bound, "{codec} kept {grown} bytes");
    }
}
