//! The conformance suite for [`Disk`]. The `disk_conformance` test runs it on all three implementations.
//!
//! Each function works in its own directory, panics if the contract of [`crate::io`] is violated, and propagates
//! unexpected errors. Behaviour that only a power loss reveals is tested on the simulated disk.

use std::{
    fmt::Debug,
    future::Future,
    io::{self, ErrorKind, IoSlice},
    path::Path,
    pin::Pin,
    task::{Context, Waker},
};

use futures_util::future::{join_all, try_join_all};

use super::{
    AlignedBuffer, DirectMode, Disk, DiskFile, Entry, IoFuture, OpenMode, direct::ALIGNMENT, read_small_file,
    replace_file,
};

/// Runs the whole suite under `dir`, which must exist.
pub async fn all(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let fresh = |name: &str| -> io::Result<std::path::PathBuf> {
        let path = dir.join(name).join("inner");
        disk.create_dir_all(&path)?;
        Ok(path)
    };
    opening(disk, &fresh("opening")?)?;
    writing(disk, &fresh("writing")?).await?;
    reading(disk, &fresh("reading")?).await?;
    reading_from_memory(disk, &fresh("memory")?)?;
    lengths(disk, &fresh("lengths")?)?;
    names(disk, &fresh("names")?)?;
    moving(disk, &fresh("moving")?)?;
    removing(disk, &fresh("removing")?)?;
    syncing(disk, &fresh("syncing")?).await?;
    direct(disk, &fresh("direct")?).await?;
    concurrent_operations(disk, &fresh("many")?).await?;
    locking(disk, &fresh("locking")?)?;
    space(disk, &fresh("space")?)?;
    replacing(disk, &fresh("replacing")?)
}

#[track_caller]
fn assert_fails<T: Debug>(result: io::Result<T>, kind: ErrorKind) {
    match result {
        Err(error) => assert_eq!(error.kind(), kind, "{error}"),
        Ok(value) => panic!("{kind:?} expected, got {value:?}"),
    }
}

fn write(file: &dyn DiskFile, offset: u64, data: &[u8]) -> io::Result<()> {
    file.write_at(&[IoSlice::new(data)], offset)
}

fn read(file: &dyn DiskFile, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut buffer = vec![0xEE; len];
    let count = file.read_at(&mut buffer, offset)?;
    buffer.truncate(count);
    Ok(buffer)
}

fn create_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    write(&*disk.open(path, OpenMode::CreateNew)?, 0, content)
}

fn opening(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join("file");
    assert_fails(disk.open(&path, OpenMode::Read), ErrorKind::NotFound);
    assert_fails(disk.open(&path, OpenMode::Write), ErrorKind::NotFound);
    assert_fails(disk.open(&dir.join("no/file"), OpenMode::Create), ErrorKind::NotFound);
    assert_fails(disk.open(dir, OpenMode::Read), ErrorKind::IsADirectory);
    assert!(disk.open(&path, OpenMode::Create)?.is_empty()?);
    assert_fails(disk.open(&path, OpenMode::CreateNew), ErrorKind::AlreadyExists);
    write(&*disk.open(&path, OpenMode::Write)?, 0, b"content")?;
    assert_eq!(disk.open(&path, OpenMode::Create)?.len()?, 7, "an existing file is left as it is");
    let reader = disk.open(&path, OpenMode::Read)?;
    assert_eq!(read(&*reader, 0, 100)?, b"content");
    assert!(write(&*reader, 0, b"x").is_err(), "opened for reading");
    assert!(reader.truncate(0).is_err(), "opened for reading");
    assert_fails(disk.open_dir(&path), ErrorKind::NotADirectory);
    assert_fails(disk.open_dir(&dir.join("no")), ErrorKind::NotFound);
    Ok(())
}

async fn writing(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let file = disk.open(&dir.join("file"), OpenMode::CreateNew)?;
    let other = disk.open(&dir.join("file"), OpenMode::Read)?;
    file.write_at(&[IoSlice::new(b"ab"), IoSlice::new(b""), IoSlice::new(b"cde")], 0)?;
    assert_eq!(read(&*other, 0, 10)?, b"abcde", "every handle sees a write at once");
    file.write_at(&[], 100)?;
    file.write_at(&[IoSlice::new(b"")], 100)?;
    assert_eq!(file.len()?, 5, "an empty write does not extend the file");
    write(&*file, 3, b"XYZ")?;
    write(&*file, 10_000, b"far")?;
    assert_eq!(read(&*file, 0, 8)?, b"abcXYZ\0\0");
    assert_eq!(file.read(9_998, 10).await?, &b"\0\0far"[..], "holes read as zeros");
    let bytes: Vec<u8> = (0..=255).cycle().take(4_000).collect();
    let slices: Vec<IoSlice<'_>> = bytes.chunks(1).map(IoSlice::new).collect();
    file.write_at(&slices, 20_000)?;
    assert_eq!(read(&*other, 20_000, 5_000)?, bytes);
    Ok(())
}

async fn reading(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let file = disk.open(&dir.join("file"), OpenMode::CreateNew)?;
    assert_eq!(file.read(0, 10).await?, &b""[..]);
    let content: Vec<u8> = (0..100_000u32).map(|at| (at % 251) as u8).collect();
    write(&*file, 0, &content)?;
    for (offset, len) in [(0, 100_000), (0, 1), (99_999, 1), (50_000, 100_000), (4_095, 4_098), (7, 0)] {
        let end = content.len().min(offset + len);
        assert_eq!(file.read(offset as u64, len).await?, content[offset..end]);
        assert_eq!(read(&*file, offset as u64, len)?, content[offset..end]);
    }
    assert_eq!(file.read(0, usize::MAX).await?, content, "the allocation is bounded by the file size");
    assert_eq!(file.read(100_000, 10).await?, &b""[..]);
    assert_eq!(file.read(1 << 40, 10).await?, &b""[..]);
    assert_eq!(read(&*file, 1 << 40, 10)?, b"");
    Ok(())
}

fn reading_from_memory(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let file = disk.open(&dir.join("file"), OpenMode::CreateNew)?;
    let content: Vec<u8> = (0..100_000u32).map(|at| (at % 251) as u8).collect();
    write(&*file, 0, &content)?;
    let mut buffer = b"kept".to_vec();
    // The number of cached bytes is unspecified, but their content must be correct.
    let count = file.read_cached(&mut buffer, 5_000, 50_000)?;
    assert_eq!(buffer, [b"kept", &content[5_000..5_000 + count]].concat());
    let count = file.read_cached(&mut buffer, 90_000, usize::MAX >> 1)?;
    assert!(count <= 10_000 && buffer.ends_with(&content[90_000..90_000 + count]), "no bytes past the end of the file");
    assert_eq!(file.read_cached(&mut buffer, 200_000, 10)?, 0);
    assert!(
        !file.is_cached(90_000, 20_000) || file.as_fd().is_none(),
        "a range past the end of the file is not cached"
    );
    file.is_cached(0, 0);
    file.is_cached(u64::MAX, u64::MAX);
    Ok(())
}

fn lengths(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let file = disk.open(&dir.join("file"), OpenMode::CreateNew)?;
    write(&*file, 0, &[7; 9_000])?;
    file.truncate(5_000)?;
    assert_eq!((file.len()?, read(&*file, 4_999, 10)?), (5_000, vec![7]));
    file.truncate(9_000)?;
    assert_eq!(read(&*file, 4_999, 4_001)?, [&[7][..], &[0; 4_000]].concat(), "truncated data does not reappear");
    file.preallocate(1 << 20)?;
    file.preallocate(0)?;
    file.preallocate(10)?;
    assert_eq!(file.len()?, 9_000, "preallocation does not change the length");
    write(&*file, 9_000, b"end")?;
    file.truncate(0)?;
    assert!(file.is_empty()?);
    Ok(())
}

fn names(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let a = dir.join("a");
    let b = dir.join("b");
    create_file(disk, &a, b"first")?;
    create_file(disk, &b, b"second!")?;
    let replaced = disk.open(&b, OpenMode::Read)?;
    let moved = disk.open(&a, OpenMode::Write)?;
    disk.rename(&a, &b)?;
    assert_eq!((disk.exists(&a)?, disk.exists(&b)?), (false, true));
    write(&*moved, 5, b"+")?;
    assert_eq!(read(&*disk.open(&b, OpenMode::Read)?, 0, 10)?, b"first+", "handles follow the file");
    assert_eq!(read(&*replaced, 0, 10)?, b"second!", "a replaced file stays readable through its handles");
    assert_fails(disk.rename(&a, &b), ErrorKind::NotFound);
    assert_fails(disk.rename(&b, &dir.join("other/b")), ErrorKind::InvalidInput);
    disk.rename(&b, &b)?;
    disk.create_dir_all(&dir.join("d/e/f"))?;
    disk.create_dir_all(&dir.join("d/e/f"))?;
    assert_fails(disk.create_dir_all(&b), ErrorKind::AlreadyExists);
    assert_fails(disk.create_dir_all(&b.join("x")), ErrorKind::NotADirectory);
    create_file(disk, &dir.join("d/e/f/g"), b"123")?;
    assert!(disk.rename(&b, &dir.join("d")).is_err(), "a directory is not replaced");
    disk.rename(&dir.join("d"), &dir.join("c"))?;
    assert!(disk.exists(&dir.join("c/e/f/g"))?);
    assert!(!disk.exists(&b.join("x"))?, "no path exists under a regular file");
    let entry = |name: &str, is_dir, len| Entry { name: name.to_owned(), is_dir, len };
    assert_eq!(disk.list(dir)?, [entry("b", false, 6), entry("c", true, 0)]);
    assert_eq!(disk.list(&dir.join("c/e/f"))?, [entry("g", false, 3)]);
    assert_fails(disk.list(&dir.join("no")), ErrorKind::NotFound);
    assert_fails(disk.list(&b), ErrorKind::NotADirectory);
    Ok(())
}

fn moving(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let from = dir.join("file");
    let target_dir = dir.join("there");
    disk.create_dir_all(&target_dir)?;
    create_file(disk, &from, b"content")?;
    create_file(disk, &target_dir.join("file"), b"replaced")?;
    let file = disk.open(&from, OpenMode::Read)?;
    disk.move_file(&from, &target_dir.join("file"))?;
    assert!(!disk.exists(&from)?);
    assert_eq!(read(&*file, 0, 10)?, b"content");
    drop(file);
    assert_eq!(read(&*disk.open(&target_dir.join("file"), OpenMode::Read)?, 0, 10)?, b"content");
    assert_fails(disk.move_file(&from, &target_dir.join("file")), ErrorKind::NotFound);
    Ok(())
}

fn removing(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join("file");
    create_file(disk, &path, b"content")?;
    let file = disk.open(&path, OpenMode::Write)?;
    disk.remove_file(&path)?;
    assert!(!disk.exists(&path)?);
    write(&*file, 7, b"!")?;
    assert_eq!(read(&*file, 0, 10)?, b"content!", "open handles keep working");
    assert_fails(disk.remove_file(&path), ErrorKind::NotFound);
    create_file(disk, &path, b"")?;
    assert!(disk.open(&path, OpenMode::Read)?.is_empty()?, "a recreated file is empty");
    disk.create_dir_all(&dir.join("d/e"))?;
    create_file(disk, &dir.join("d/e/f"), b"x")?;
    create_file(disk, &dir.join("d/g"), b"x")?;
    assert!(disk.remove_file(&dir.join("d")).is_err(), "remove_file rejects a directory");
    disk.remove_dir_all(&dir.join("d"))?;
    assert!(!disk.exists(&dir.join("d"))?);
    assert_fails(disk.remove_dir_all(&dir.join("d")), ErrorKind::NotFound);
    Ok(())
}

async fn syncing(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let file = disk.open(&dir.join("file"), OpenMode::CreateNew)?;
    file.sync().await?;
    write(&*file, 0, &[1; 10_000])?;
    file.write_back(4096..20_000)?;
    file.write_back(0..0)?;
    file.sync().await?;
    file.sync_now()?;
    let handle = disk.open_dir(dir)?;
    handle.sync().await?;
    handle.sync_now()?;
    disk.sync_dir(dir)?;
    assert_fails(disk.sync_dir(&dir.join("no")), ErrorKind::NotFound);
    assert!(handle.len().is_err(), "a directory has no length");
    assert!(handle.read(0, 1).await.is_err());
    assert!(write(&*handle, 0, b"x").is_err());
    disk.remove_file(&dir.join("file"))?;
    write(&*file, 0, &[2; 10_000])?;
    file.sync().await
}

fn filled(byte: u8, blocks: usize) -> AlignedBuffer {
    let mut buffer = AlignedBuffer::new(blocks * ALIGNMENT);
    assert!(buffer.push(&vec![byte; blocks * ALIGNMENT]), "the buffer has this capacity");
    buffer
}

async fn direct(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join("file");
    let block = ALIGNMENT as u64;
    assert_fails(disk.open_direct(&dir.join("no/file"), OpenMode::Create), ErrorKind::NotFound);
    assert_fails(disk.open_direct(dir, OpenMode::Create), ErrorKind::IsADirectory);
    let file = disk.open_direct(&path, OpenMode::Create)?;
    assert!(file.is_empty()?);
    let buffer = file.write(filled(1, 4), 0, DirectMode::Durable).await?;
    assert_eq!(buffer.len(), 4 * ALIGNMENT, "the buffer is returned");
    file.write(filled(2, 1), block, DirectMode::Durable).await?;
    assert_eq!(file.len()?, 4 * block);
    let reopened = disk.open_direct(&path, OpenMode::Create)?;
    assert_eq!(reopened.len()?, 4 * block, "an existing file is left as it is");
    let parts = [(0, 3), (2, 4), (4, 5)];
    let writes = parts.map(|(at, byte)| reopened.write(filled(byte, 1), at * block, DirectMode::Durable));
    join_all(writes).await.into_iter().try_for_each(|written| written.map(drop))?;
    // A write continues after its future is dropped.
    poll_once(&mut file.write(filled(6, 1), 6 * block, DirectMode::Durable));
    file.write(filled(7, 1), 7 * block, DirectMode::Durable).await?;
    let content = read(&*disk.open(&path, OpenMode::Read)?, 0, 6 * ALIGNMENT)?;
    let bytes: Vec<u8> = content.chunks(ALIGNMENT).map(|part| part[0]).collect();
    assert_eq!(bytes, [3, 2, 4, 1, 5, 0]);
    assert!(content.chunks(ALIGNMENT).all(|part| part.iter().all(|byte| *byte == part[0])));
    shared_blocks(disk, &dir.join("shared")).await?;
    mixed_direct_and_buffered_writes(disk, &dir.join("plain")).await?;
    direct_reads(disk, &dir.join("read")).await
}

/// Checks a write whose blocks alternate between the buffer and other memory.
async fn shared_blocks(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let chunk = |byte: u8| {
        let mut pages = super::syscall::Pages::new(3 * ALIGNMENT)?;
        pages.fill(byte);
        let start = usize::from(byte);
        io::Result::Ok(bytes::Bytes::from_owner(pages).slice(start..2 * ALIGNMENT + start + 1))
    };
    let chunks = (0..100).map(chunk).collect::<io::Result<Vec<_>>>()?;
    let blocks = super::Blocks::gather(AlignedBuffer::new(101 * ALIGNMENT), &chunks).expect("the buffer has room");
    assert_eq!(blocks.shared.len(), chunks.len());
    let file = disk.open_direct(path, OpenMode::Create)?;
    let buffer = file.write_blocks(blocks, ALIGNMENT as u64, DirectMode::Durable).await?;
    assert_eq!(buffer.len(), 100 * ALIGNMENT, "the buffer is returned");
    let mut expected = chunks.concat();
    expected.resize(201 * ALIGNMENT, 0);
    assert_eq!(file.len()?, 202 * ALIGNMENT as u64);
    assert!(read(&*disk.open(path, OpenMode::Read)?, ALIGNMENT as u64, expected.len())? == expected);
    Ok(())
}

/// Checks that uncached data can be read with direct I/O, where supported.
async fn direct_reads(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let block = ALIGNMENT as u64;
    for at in 0..40 {
        disk.open_direct(path, OpenMode::Create)?
            .write(filled(at, 1), u64::from(at) * block, DirectMode::Durable)
            .await?;
    }
    let file = disk.open(path, OpenMode::Write)?;
    write(&*file, 40 * block, &[40; 100])?;
    let read = |first: u64, blocks: usize| {
        let len = blocks * ALIGNMENT;
        file.read_past_cache(&|| AlignedBuffer::new(len), first * block, len)
    };
    assert_fails(read(30, 20).await, ErrorKind::Unsupported);
    file.sync().await?;
    for (first, blocks, expected) in [(3, 20, 20 * ALIGNMENT), (30, 20, 10 * ALIGNMENT + 100), (50, 1, 0)] {
        match read(first, blocks).await {
            Ok(buffer) => {
                assert_eq!(buffer.len(), expected, "shorter only at the end of the file");
                let is_correct =
                    |(at, part): (usize, &[u8])| part.iter().all(|byte| usize::from(*byte) == first as usize + at);
                assert!(buffer.chunks(ALIGNMENT).enumerate().all(is_correct));
            }
            Err(error) => assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}"),
        }
    }
    Ok(())
}

/// Checks direct writes of whole blocks between buffered writes, the pattern that appends use.
async fn mixed_direct_and_buffered_writes(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let block = ALIGNMENT as u64;
    assert_fails(disk.open_direct(path, OpenMode::Write), ErrorKind::NotFound);
    let cached = disk.open(path, OpenMode::CreateNew)?;
    let direct = disk.open_direct(path, OpenMode::Write)?;
    write(&*cached, 0, &[1; 5000])?;
    write(&*cached, 5000, &vec![1; 2 * ALIGNMENT - 5000])?;
    direct.write(filled(2, 3), 2 * block, DirectMode::Plain).await?;
    write(&*cached, 5 * block, &[3; 100])?;
    cached.sync().await?;
    assert_eq!(cached.len()?, 5 * block + 100);
    let content = read(&*cached, 0, 5 * ALIGNMENT + 100)?;
    let expected = [vec![1; 2 * ALIGNMENT], vec![2; 3 * ALIGNMENT], vec![3; 100]].concat();
    assert!(content == expected, "each range has what was written to it");
    // An abandoned write must not overwrite anything written after `wait_until_idle`.
    poll_once(&mut direct.write(filled(4, 64), 5 * block, DirectMode::Plain));
    direct.wait_until_idle()?;
    write(&*cached, 5 * block, &[5; 100])?;
    cached.truncate(5 * block + 200)?;
    cached.sync().await?;
    assert_eq!(read(&*cached, 5 * block, 200)?, [[5; 100], [4; 100]].concat());
    assert_eq!(cached.len()?, 5 * block + 200);
    Ok(())
}

async fn concurrent_operations(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    for index in 0..40u8 {
        let file = disk.open(&dir.join(index.to_string()), OpenMode::CreateNew)?;
        write(&*file, 0, &[index; 20_000])?;
        files.push(file);
    }
    try_join_all(files.iter().map(|file| file.sync())).await?;
    let reads = (0..1_000u64).map(|number| files[(number % 40) as usize].read(number * 7, 1_000));
    for (number, read) in join_all(reads).await.into_iter().enumerate() {
        assert!(read?.iter().all(|byte| usize::from(*byte) == number % 40));
    }
    // Cancelled operations do not affect other callers.
    for file in &files {
        let mut sync = file.sync();
        let mut read = file.read(0, 20_000);
        poll_once(&mut sync);
        poll_once(&mut read);
    }
    try_join_all(files.iter().map(|file| file.sync())).await?;
    let mut last = files[0].sync();
    let is_pending = poll_once(&mut last);
    drop(files);
    if is_pending { last.await } else { Ok(()) }
}

/// Polls an operation once and returns whether it is still pending.
fn poll_once<T>(operation: &mut IoFuture<T>) -> bool {
    Pin::new(operation).poll(&mut Context::from_waker(Waker::noop())).is_pending()
}

fn locking(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join(".lock");
    let lock = disk.lock_file(&path)?;
    assert_fails(disk.lock_file(&path), ErrorKind::WouldBlock);
    assert!(disk.exists(&path)?);
    drop(lock);
    let _again = disk.lock_file(&path)?;
    Ok(())
}

fn space(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let space = disk.space(dir)?;
    assert!(space.total > 0 && space.available <= space.total, "{space:?}");
    assert_fails(disk.space(&dir.join("no")), ErrorKind::NotFound);
    Ok(())
}

fn replacing(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let path = dir.join("checkpoint");
    create_file(disk, &dir.join("checkpoint.tmp"), b"left over by a crash, and longer")?;
    replace_file(disk, &path, b"one")?;
    replace_file(disk, &path, b"two!")?;
    assert_eq!(read_small_file(disk, &path, 4)?, b"two!");
    assert_fails(read_small_file(disk, &path, 3), ErrorKind::FileTooLarge);
    assert_fails(read_small_file(disk, &dir.join("no"), 3), ErrorKind::NotFound);
    let left: Vec<String> = disk.list(dir)?.into_iter().map(|entry| entry.name).collect();
    assert_eq!(left, ["checkpoint"]);
    Ok(())
}
