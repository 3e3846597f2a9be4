//! Throughput probes over a loopback connection. The peer is another thread, whose CPU time is not counted.

use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::limit::files::{self, Aligned, Rotation, Target};
use crate::limit::line::{Meter, Totals};
use crate::limit::{MIB, ProbeConfig, size_name};

/// The size of the peer's reads and writes.
const PEER_BYTES: usize = 256 << 10;
/// The size of the file that is sent from the page cache.
const SENT_FILE_BYTES: u64 = 256 << 20;
/// Direct writes are coalesced to this size.
const DIRECT_BYTES: usize = MIB;

/// How data is sent from the page cache to a socket, and the bytes per call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendMethod {
    ReadWrite(usize),
    SendFile(usize),
}

impl fmt::Display for SendMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadWrite(bytes) => write!(f, "read and write {}", size_name(*bytes)),
            Self::SendFile(bytes) => write!(f, "sendfile {}", size_name(*bytes)),
        }
    }
}

/// Receives frames, optionally checksumming and writing each one as a broker would.
pub(crate) fn receive(config: &ProbeConfig, folder: &Path, crc: bool, target: Option<Target>) -> Result<Totals> {
    let mut rotation = target.map(|target| Rotation::new(folder, target, config.bytes)).transpose()?;
    // Receive frames directly into the write buffer.
    let frames = if target == Some(Target::RecycledDirect) { (DIRECT_BYTES / config.frame).max(1) } else { 1 };
    let mut buffer = Aligned::new(frames * config.frame);
    let mut serve = |stream: &mut TcpStream| -> Result<u64> {
        for frame in buffer.slice_mut().chunks_exact_mut(config.frame) {
            stream.read_exact(frame)?;
            if crc {
                std::hint::black_box(crc32c::crc32c(frame));
            }
        }
        if let Some(rotation) = &mut rotation {
            rotation.write(buffer.slice())?;
        }
        Ok(buffer.slice().len() as u64)
    };
    let max_bytes = if target == Some(Target::NewFiles) { config.bytes } else { u64::MAX };
    with_peer(feed, |stream| measure_for(config.time, max_bytes, || serve(stream)))
}

/// Sends a file from the page cache repeatedly.
pub(crate) fn send(config: &ProbeConfig, folder: &Path, method: SendMethod) -> Result<Totals> {
    let size = SENT_FILE_BYTES.min(config.bytes);
    let file = files::create_filled(&folder.join("sent"), size)?;
    let mut buffer = Vec::new();
    let mut position = 0;
    with_peer(drain, |stream| {
        measure_for(config.time, u64::MAX, || {
            let sent = send_some(stream, &file, method, position, &mut buffer)?;
            position = if position + sent >= size { 0 } else { position + sent };
            Ok(sent)
        })
    })
}

fn send_some(stream: &mut TcpStream, file: &File, method: SendMethod, from: u64, buffer: &mut Vec<u8>) -> Result<u64> {
    match method {
        SendMethod::ReadWrite(bytes) => {
            buffer.resize(bytes, 0);
            let read = file.read_at(buffer, from)?;
            stream.write_all(&buffer[..read])?;
            Ok(read as u64)
        }
        SendMethod::SendFile(bytes) => {
            let mut from = from;
            Ok(rustix::fs::sendfile(stream, file, Some(&mut from), bytes)? as u64)
        }
    }
}

/// Connects `peer` to `serve`, which runs on this thread. The peer exits when the connection closes.
fn with_peer(peer: fn(SocketAddr), serve: impl FnOnce(&mut TcpStream) -> Result<Totals>) -> Result<Totals> {
    let listener = TcpListener::bind("127.0.0.1:0").context("listening on loopback")?;
    let address = listener.local_addr()?;
    std::thread::scope(|scope| {
        scope.spawn(move || peer(address));
        let mut stream = listener.accept()?.0;
        stream.set_nodelay(true)?;
        serve(&mut stream)
    })
}

fn feed(address: SocketAddr) {
    let block = Aligned::new(PEER_BYTES);
    let Ok(mut stream) = TcpStream::connect(address) else { return };
    while stream.write_all(block.slice()).is_ok() {}
}

fn drain(address: SocketAddr) {
    let mut block = vec![0; PEER_BYTES];
    let Ok(mut stream) = TcpStream::connect(address) else { return };
    loop {
        match stream.read(&mut block) {
            Ok(0) => break,
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(_) => break,
        }
    }
}

/// Repeats `work`, which returns the bytes transferred. Warms up for a tenth of `time`, then measures for `time` or
/// until `bytes` have been transferred.
fn measure_for(time: Duration, bytes: u64, mut work: impl FnMut() -> Result<u64>) -> Result<Totals> {
    let mut moved = 0;
    let meter = Meter::start();
    while meter.elapsed() < time / 10 && moved < bytes / 2 {
        moved += work()?;
    }
    let meter = Meter::start();
    let before = moved;
    let mut operations = 0;
    while operations == 0 || (meter.elapsed() < time && moved < bytes) {
        moved += work()?;
        operations += 1;
    }
    Ok(meter.totals(moved - before, operations))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_by_time_or_by_bytes() {
        let totals = measure_for(Duration::from_secs(3600), 100, || Ok(10)).unwrap();
        assert_eq!((totals.bytes, totals.operations), (50, 5));
        let totals = measure_for(Duration::from_millis(2), u64::MAX, || Ok(1)).unwrap();
        assert!(totals.operations > 0 && totals.bytes == totals.operations);
        let totals = measure_for(Duration::ZERO, 0, || Ok(7)).unwrap();
        assert_eq!((totals.bytes, totals.operations), (7, 1));
    }
}
