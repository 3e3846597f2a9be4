//! Round-trip probes: the CPU cost of a small request and response with no processing in between.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::event::epoll;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::limit::line::{Meter, Totals};

/// The sizes of a Produce request with one 1 KiB record, and of its response.
const REQUEST_BYTES: usize = 1150;
const RESPONSE_BYTES: usize = 60;

/// How the serving thread waits for requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Server {
    Blocking,
    Epoll,
    Tokio,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Blocking => "blocking",
            Self::Epoll => "epoll",
            Self::Tokio => "tokio",
        })
    }
}

/// Serves requests for `time`. A client thread keeps one request in flight per connection.
pub(crate) fn measure(time: Duration, server: Server, connections: usize) -> Result<Totals> {
    let listener = TcpListener::bind("127.0.0.1:0").context("listening on loopback")?;
    let address = listener.local_addr()?;
    std::thread::scope(|scope| {
        // The client thread exits when its connections close.
        scope.spawn(move || run_client(address, connections));
        let mut streams = Vec::with_capacity(connections);
        for _ in 0..connections {
            let (stream, _) = listener.accept()?;
            stream.set_nodelay(true)?;
            streams.push(stream);
        }
        let (meter, count) = match server {
            Server::Blocking => serve_blocking(&mut streams, time)?,
            Server::Epoll => serve_epoll(&mut streams, time)?,
            Server::Tokio => serve_tokio(streams, time)?,
        };
        Ok(meter.totals(0, count))
    })
}

fn run_client(address: SocketAddr, connections: usize) {
    let streams = (0..connections).map(|_| {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(stream)
    });
    let Ok(mut streams) = streams.collect::<std::io::Result<Vec<TcpStream>>>() else { return };
    let request = [1; REQUEST_BYTES];
    let mut response = [0; RESPONSE_BYTES];
    loop {
        for stream in &mut streams {
            if stream.write_all(&request).is_err() {
                return;
            }
        }
        for stream in &mut streams {
            if stream.read_exact(&mut response).is_err() {
                return;
            }
        }
    }
}

fn serve_blocking(streams: &mut [TcpStream], time: Duration) -> Result<(Meter, u64)> {
    let meter = Meter::start();
    let mut count = 0;
    let mut request = [0; REQUEST_BYTES];
    while meter.elapsed() < time || count == 0 {
        for stream in &mut *streams {
            stream.read_exact(&mut request)?;
            stream.write_all(&[2; RESPONSE_BYTES])?;
            count += 1;
        }
    }
    Ok((meter, count))
}

fn serve_epoll(streams: &mut [TcpStream], time: Duration) -> Result<(Meter, u64)> {
    let poll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let mut received = BTreeMap::new();
    for (index, stream) in streams.iter().enumerate() {
        stream.set_nonblocking(true)?;
        epoll::add(&poll, stream, epoll::EventData::new_u64(index as u64), epoll::EventFlags::IN)?;
        received.insert(index, 0);
    }
    let mut received: Vec<usize> = received.into_values().collect();
    let mut events = Vec::with_capacity(streams.len());
    let mut buffer = [0; 4 * REQUEST_BYTES];
    let meter = Meter::start();
    let mut count = 0;
    while meter.elapsed() < time || count == 0 {
        events.clear();
        epoll::wait(&poll, rustix::buffer::spare_capacity(&mut events), None)?;
        for event in &events {
            let index = event.data.u64() as usize;
            let read = match streams[index].read(&mut buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                read => read?,
            };
            ensure!(read > 0, "the client closed the connection");
            received[index] += read;
            while received[index] >= REQUEST_BYTES {
                received[index] -= REQUEST_BYTES;
                // The response always fits in the socket buffer, since only one is in flight.
                streams[index].write_all(&[2; RESPONSE_BYTES])?;
                count += 1;
            }
        }
    }
    Ok((meter, count))
}

fn serve_tokio(streams: Vec<TcpStream>, time: Duration) -> Result<(Meter, u64)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let count = std::cell::Cell::new(0);
    let meter = Meter::start();
    runtime.block_on(async {
        let tasks = tokio::task::LocalSet::new();
        let (done, mut served) = tokio::sync::mpsc::unbounded_channel();
        for stream in streams {
            stream.set_nonblocking(true)?;
            let mut stream = tokio::net::TcpStream::from_std(stream)?;
            let done = done.clone();
            tasks.spawn_local(async move {
                let mut request = [0; REQUEST_BYTES];
                let mut count = 0_u64;
                let deadline = tokio::time::sleep(time);
                let serve = async {
                    while stream.read_exact(&mut request).await.is_ok()
                        && stream.write_all(&[2; RESPONSE_BYTES]).await.is_ok()
                    {
                        count += 1;
                    }
                };
                tokio::select! {
                    () = serve => {}
                    () = deadline => {}
                }
                // The receiver outlives all tasks.
                done.send(count).ok();
            });
        }
        drop(done);
        tasks.await;
        while let Some(served) = served.recv().await {
            count.set(count.get() + served);
        }
        anyhow::Ok(())
    })?;
    Ok((meter, count.get()))
}
