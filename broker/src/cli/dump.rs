//! `goatq log dump`: prints log files in readable form, matching the output of Kafka's tool where possible.
//!
//! File contents are untrusted, since finding corruption is the point. The dump continues past corruption only if the
//! next entry's position is certain.

mod index;
mod segment;
mod snapshot;
mod text;
mod transactions;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, bail};
use goatq_storage::io::blocking::BlockingDisk;
use goatq_storage::io::{Disk, DiskFile, OpenMode};

/// Dumps all files. Fails if any is corrupt or unreadable.
pub(super) fn run(files: &[PathBuf], records: bool) -> anyhow::Result<ExitCode> {
    let disk = BlockingDisk::new(1);
    let mut out = io::BufWriter::new(io::stdout().lock());
    let mut intact = true;
    for path in files {
        let file_name = || path.display().to_string();
        match dump(&disk, path, records, &mut out).with_context(file_name) {
            Ok(file_is_intact) => intact &= file_is_intact,
            // A closed pipe, as with `| head`, is not an error.
            Err(error) if is_closed_pipe(&error) => break,
            Err(error) => return Err(error),
        }
    }
    out.flush().or_else(|error| if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) })?;
    Ok(if intact { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn is_closed_pipe(error: &anyhow::Error) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

/// Dumps one file. Returns false if it is corrupt.
fn dump(disk: &dyn Disk, path: &Path, records: bool, out: &mut dyn Write) -> anyhow::Result<bool> {
    writeln!(out, "Dumping {}", path.display())?;
    let file = disk.open(path, OpenMode::Read)?;
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("log" | "aside") => segment::dump(&*file, base_offset_of(path), records, out),
        Some("recycled") => bail!(
            "this is a recycled segment that is being overwritten, and only the node knows its valid length; \
             dump the .log file it becomes when the segment rolls or the node stops"
        ),
        Some("index") => index::offsets(&*file, base_offset_of(path), out),
        Some("timeindex") => index::times(&*file, base_offset_of(path), out),
        Some("txnindex") => index::transactions(&*file, out),
        Some("snapshot") => snapshot::dump(&*file, out),
        _ => text::dump(&*file, out),
    }
}

/// Parses the base offset from a file name, defaulting to 0.
fn base_offset_of(path: &Path) -> i64 {
    path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.split('.').next()?.parse().ok()).unwrap_or(0)
}

/// Reads a small file into memory.
fn read_all(file: &dyn DiskFile, max_bytes: u64) -> anyhow::Result<Vec<u8>> {
    let len = file.len()?;
    if len > max_bytes {
        bail!("the file is too large for its type: {len} bytes");
    }
    let mut content = vec![0; usize::try_from(len)?];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(content)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, NewRecord};

    use super::*;

    fn batch(base_offset: i64, values: &[&str], compression: Compression) -> Bytes {
        let mut builder = BatchBuilder::new(BatchOptions { base_offset, compression, ..BatchOptions::default() });
        for value in values {
            let record =
                NewRecord { key: Some(b"k"), value: Some(value.as_bytes()), timestamp: 7, ..NewRecord::default() };
            builder.push(record).unwrap();
        }
        builder.build().unwrap()
    }

    fn dump_text(name: &str, content: &[u8]) -> (String, bool) {
        let folder = tempfile::tempdir().unwrap();
        let disk = BlockingDisk::new(1);
        let path = folder.path().join(name);
        let file = disk.open(&path, OpenMode::CreateNew).unwrap();
        file.write_at(&[io::IoSlice::new(content)], 0).unwrap();
        let mut out = Vec::new();
        let intact = dump(&disk, &path, true, &mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        let (_, body) = text.split_once('\n').unwrap();
        (body.to_owned(), intact)
    }

    #[test]
    fn dumps_segments_and_detects_corruption() {
        let mut content = batch(5, &["one", "two"], Compression::None).to_vec();
        let second = content.len();
        content.extend_from_slice(&batch(7, &["three"], Compression::Zstd));
        let (text, intact) = dump_text("00000000000000000005.log", &content);
        assert!(intact, "{text}");
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(lines[0], "Log starting offset: 5");
        assert!(lines[1].starts_with("baseOffset: 5 lastOffset: 6 count: 2 baseSequence: -1"), "{}", lines[1]);
        assert!(
            lines[1].contains(" position: 0 CreateTime: 7 ") && lines[1].ends_with("isvalid: true"),
            "{}",
            lines[1]
        );
        assert_eq!(
            lines[3],
            "| offset: 6 CreateTime: 7 keySize: 1 valueSize: 3 sequence: -1 headerKeys: [] key: k payload: two"
        );
        assert!(lines[4].contains(&format!("position: {second} ")) && lines[4].contains("compresscodec: zstd"));
        assert!(lines[5].ends_with("payload: three"));

        for (tail, is_padding) in [(0, true), (1, false)] {
            let (text, intact) = dump_text("00000000000000000005.log", &[&content[..], &[0; 5000], &[tail]].concat());
            assert_eq!([intact, text.contains("5001 bytes of zero padding")], [is_padding; 2], "{text}");
        }
        let last = content.len() - 1;
        content[last] ^= 1;
        let (text, intact) = dump_text("00000000000000000005.log", &content);
        assert!(!intact && text.contains("isvalid: false"), "{text}");
        let (text, intact) = dump_text("00000000000000000005.log", &content[..last]);
        assert!(!intact && text.contains("bytes of truncated or corrupt data"), "{text}");
    }

    #[test]
    fn dumps_indexes_and_detects_bad_entries() {
        let (text, intact) = dump_text("00000000000000000100.index", &[0, 0, 0, 3, 0, 0, 1, 0, 0, 0, 0, 9, 0, 0, 2, 0]);
        assert_eq!((text.as_str(), intact), ("offset: 103 position: 256\noffset: 109 position: 512\n", true));
        let (text, intact) = dump_text("00000000000000000000.index", &[0, 0, 0, 9, 0, 0, 1, 0, 0, 0, 0, 3, 0, 0, 2, 0]);
        assert!(!intact && text.contains("out of order"), "{text}");
        let (text, intact) = dump_text("00000000000000000000.index", &[0; 9]);
        assert!(!intact && text.contains("1 unexpected bytes"), "{text}");
        let mut entry = 1_000_i64.to_be_bytes().to_vec();
        entry.extend_from_slice(&4_i32.to_be_bytes());
        let (text, intact) = dump_text("00000000000000000010.timeindex", &entry);
        assert_eq!((text.as_str(), intact), ("timestamp: 1000 offset: 14\n", true));
    }

    #[test]
    fn text_files_are_shown_and_garbage_is_not() {
        assert_eq!(dump_text("leader-epoch-checkpoint", b"0\n1\n0 0\n"), ("0\n1\n0 0\n".to_owned(), true));
        let (text, intact) = dump_text("x", b"\xff\xfe\0");
        assert!(!intact && text.contains("not text"), "{text}");
        let (text, intact) = dump_text("00000000000000000000.snapshot", b"\0\x01\0\0\0\0\0\0\0\x01");
        assert!(!intact && text.contains("checksum"), "{text}");
    }
}
