//! SQS's JSON protocol on one plaintext HTTP/1.1 connection. An SDK would take more CPU time than the server.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Has the form of a signature, for servers that accept any credentials.
const UNSIGNED: &str = "X-Amz-Date: 20260101T000000Z\r\n\
    Authorization: AWS4-HMAC-SHA256 Credential=goatq-perf/20260101/us-east-1/sqs/aws4_request, \
    SignedHeaders=content-type;host;x-amz-date;x-amz-target, \
    Signature=0000000000000000000000000000000000000000000000000000000000000000\r\n";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_HEAD_BYTES: u64 = 64 << 10;
const MAX_BODY_BYTES: usize = 16 << 20;

pub(super) struct Connection {
    address: String,
    stream: BufReader<TcpStream>,
}

impl Connection {
    pub(super) async fn open(address: &str) -> Result<Self> {
        let stream = TcpStream::connect(address).await.with_context(|| format!("connecting to {address}"))?;
        stream.set_nodelay(true)?;
        Ok(Self { address: address.to_owned(), stream: BufReader::new(stream) })
    }

    /// Returns the body of the response. Fails unless its status is 200.
    pub(super) async fn call(&mut self, operation: &str, parameters: &Value) -> Result<Vec<u8>> {
        let body = serde_json::to_string(parameters)?;
        let request = format!(
            "POST / HTTP/1.1\r\nHost: {}\r\nContent-Type: application/x-amz-json-1.0\r\n\
             X-Amz-Target: AmazonSQS.{operation}\r\n{UNSIGNED}Content-Length: {}\r\n\r\n{body}",
            self.address,
            body.len()
        );
        let exchange = async {
            self.stream.write_all(request.as_bytes()).await?;
            read_response(&mut self.stream).await
        };
        let response = timeout(RESPONSE_TIMEOUT, exchange).await;
        response.with_context(|| format!("waiting for {operation}"))?.with_context(|| operation.to_owned())
    }
}

async fn read_response(stream: &mut (impl AsyncBufReadExt + Unpin)) -> Result<Vec<u8>> {
    let mut head = String::new();
    let mut limited = stream.take(MAX_HEAD_BYTES);
    while !head.ends_with("\r\n\r\n") {
        ensure!(limited.read_line(&mut head).await? > 0, "the response ended within its headers");
    }
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let length = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    let length: usize = length.context("the response has no Content-Length")?.1.trim().parse()?;
    ensure!(length <= MAX_BODY_BYTES, "the response has {length} bytes; the limit is {MAX_BODY_BYTES}");
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    let status = head.lines().next().unwrap_or_default();
    ensure!(status.starts_with("HTTP/1.1 200"), "{status}: {}", String::from_utf8_lossy(&body));
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reads_one_response_at_a_time() {
        let mut stream = &b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}\
            HTTP/1.1 400 Bad Request\r\nContent-Length: 4\r\n\r\ngone\
            HTTP/1.1 200 OK\r\n"[..];
        assert_eq!(read_response(&mut stream).await.unwrap(), b"{}");
        for expected in ["HTTP/1.1 400 Bad Request: gone", "the response ended within its headers"] {
            assert_eq!(read_response(&mut stream).await.unwrap_err().to_string(), expected);
        }
    }
}
