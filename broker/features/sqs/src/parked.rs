//! A connection whose long poll waits. The HTTP library keeps 16 KiB of buffers for a connection, so it hands this one
//! back. Once the response is written, the library gets the connection again for the next request.

use std::io;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use goatq_net::transport::ByteStream;
use hyper::Response;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A request whose body has been read.
pub(crate) struct Parked {
    pub(crate) responding: BoxFuture<'static, Response<Bytes>>,
    /// Whether the connection ends with the response.
    pub(crate) is_last: bool,
}

impl Parked {
    /// Returns whether the connection can take another request. If the client closes it first, the poll is dropped.
    pub(crate) async fn finish(mut self, stream: &mut Box<dyn ByteStream>) -> io::Result<bool> {
        let response = loop {
            let mut unread = [0; 64];
            tokio::select! {
                biased;
                read = stream.read(&mut unread) => match read? {
                    0 => return Ok(false),
                    // The client has not waited for the response. It sends that request again on a new connection.
                    _ => self.is_last = true,
                },
                response = &mut self.responding => break response,
            }
        };
        stream.write_all_buf(&mut head(&response, self.is_last).chain(response.into_body())).await?;
        if self.is_last { stream.shutdown().await } else { stream.flush().await }.map(|()| !self.is_last)
    }
}

fn head(response: &Response<Bytes>, is_last: bool) -> Bytes {
    let mut head =
        format!("HTTP/1.1 {}\r\ncontent-length: {}\r\n", response.status(), response.body().len()).into_bytes();
    for (name, value) in response.headers() {
        head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
    }
    head.extend(if is_last { &b"connection: close\r\n\r\n"[..] } else { b"\r\n" });
    head.into()
}
