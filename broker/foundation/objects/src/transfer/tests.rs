//! Scripted servers that are slow, silent or busy at a chosen byte.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::tests::{batch, upload};
use crate::{Bucket, Key, PART_BYTES, StoreSettings};

const STEP: Duration = Duration::from_millis(100);
const OBJECT: &str = "etag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nconnection: close";

async fn store(timeout: &str) -> (TcpListener, Bucket, Key) {
    store_with_retry(timeout, STEP).await
}

async fn store_with_retry(timeout: &str, retry: Duration) -> (TcpListener, Bucket, Key) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let options = [
        ("endpoint", &*endpoint),
        // Overrides a proxy in the environment.
        ("proxy_url", &*endpoint),
        ("access_key_id", "test"),
        ("secret_access_key", "test-secret"),
        ("timeout", timeout),
    ];
    let settings = StoreSettings::new("s3://bucket", options.map(|(name, value)| (name.into(), value.into())));
    (listener, Bucket::open(&settings.unwrap().with_retry(retry)).unwrap(), Key::from("object"))
}

/// Accepts a request and reads its head.
async fn accept(listener: &TcpListener) -> TcpStream {
    accept_with_head(listener).await.0
}

async fn accept_with_head(listener: &TcpListener) -> (TcpStream, String) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    (stream, String::from_utf8(head).unwrap())
}

async fn begin_range(listener: &TcpListener, first: u8) -> TcpStream {
    let mut stream = accept(listener).await;
    let range = format!("content-range: bytes {first}-39/40\r\ncontent-length: {}", 40 - first);
    stream.write_all(format!("HTTP/1.1 206 \r\n{OBJECT}\r\n{range}\r\n\r\n").as_bytes()).await.unwrap();
    stream
}

#[tokio::test]
async fn a_slow_upload_outlasts_the_timeout_and_is_repeated_if_the_store_is_busy() {
    let (listener, bucket, key) = store("1s").await;
    let server = tokio::spawn(async move {
        for (status, pause) in [(503, STEP), (200, Duration::ZERO)] {
            let mut stream = accept(&listener).await;
            for _ in 0..64 {
                stream.read_exact(&mut vec![0; 256 << 10]).await.unwrap();
                sleep(pause).await;
            }
            stream.write_all(format!("HTTP/1.1 {status} \r\n{OBJECT}\r\n\r\n").as_bytes()).await.unwrap();
        }
    });
    bucket.put(&key, vec![0; 16 << 20].into()).await.unwrap();
    server.await.unwrap();
}

#[tokio::test]
async fn status_400_is_repeated_only_with_a_transient_code() {
    let (listener, bucket, key) = store_with_retry("10s", 100 * STEP).await;
    let server = tokio::spawn(async move {
        for code in ["RequestTimeout", "Throttling", "InvalidArgument"] {
            let mut stream = accept(&listener).await;
            stream.read_u8().await.unwrap();
            let response = format!("HTTP/1.1 400 \r\n{OBJECT}\r\n\r\n<Error><Code>{code}</Code></Error>");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let error = bucket.put(&key, vec![0].into()).await.unwrap_err().to_string();
    assert!(error.contains("InvalidArgument"), "{error}");
    server.await.unwrap();
}

#[tokio::test]
async fn a_slow_download_outlasts_the_timeout_and_continues_after_a_lost_connection() {
    let (listener, bucket, key) = store("2s").await;
    let server = tokio::spawn(async move {
        for bytes in [0..30, 30..40] {
            let mut stream = begin_range(&listener, bytes.start).await;
            for byte in bytes {
                stream.write_u8(byte).await.unwrap();
                sleep(STEP).await;
            }
        }
    });
    assert_eq!(bucket.get_range(&key, 0..40).await.unwrap(), Vec::from_iter(0..40_u8));
    server.await.unwrap();
}

#[tokio::test]
async fn a_silent_store_times_out_at_every_step() {
    let (listener, bucket, key) = store("200ms").await;
    let (in_body, _stream) = tokio::join!(bucket.get_range(&key, 0..40), begin_range(&listener, 0));
    let mut errors = vec![in_body.unwrap_err(), bucket.size(&key).await.unwrap_err()];
    for bytes in [1, 100_000, 16 << 20] {
        errors.push(bucket.put(&key, vec![0; bytes].into()).await.unwrap_err());
    }
    for error in errors {
        assert!(error.to_string().contains("without progress"), "{error}");
    }
}

#[tokio::test]
async fn a_deletion_is_repeated_after_a_reset_and_after_silence() {
    let (listener, bucket, key) = store_with_retry("1s", Duration::from_secs(60)).await;
    let server = tokio::spawn(async move {
        // Closing a socket with unread bytes resets the connection.
        listener.accept().await.unwrap().0.read_u8().await.unwrap();
        let _silent = accept(&listener).await;
        let mut stream = accept(&listener).await;
        let body = "<DeleteResult><Deleted><Key>object</Key></Deleted></DeleteResult>";
        let response = format!("HTTP/1.1 200 \r\ncontent-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(response.as_bytes()).await.unwrap();
        stream
    });
    bucket.delete(&key).await.unwrap();
    server.await.unwrap();
}

#[tokio::test]
async fn an_unanswered_request_is_repeated_even_after_the_retry_period() {
    let (listener, bucket, key) = store("1s").await;
    let server = tokio::spawn(async move {
        let _silent = accept(&listener).await;
        let mut stream = accept(&listener).await;
        stream.read_u8().await.unwrap();
        stream.write_all(format!("HTTP/1.1 200 \r\n{OBJECT}\r\n\r\n").as_bytes()).await.unwrap();
    });
    bucket.put(&key, vec![0].into()).await.unwrap();
    server.await.unwrap();
}

#[tokio::test]
async fn a_listing_that_breaks_off_is_repeated() {
    let (listener, bucket, key) = store_with_retry("60s", Duration::from_secs(60)).await;
    let server = tokio::spawn(async move {
        let body = "<ListBucketResult><CommonPrefixes><Prefix>object/a/</Prefix></CommonPrefixes></ListBucketResult>";
        for sent in [&body[..20], body] {
            let response = format!("HTTP/1.1 200 \r\ncontent-length: {}\r\n\r\n{sent}", body.len());
            accept(&listener).await.write_all(response.as_bytes()).await.unwrap();
        }
    });
    assert_eq!(bucket.folders(&key).await.unwrap(), ["a"]);
    server.await.unwrap();
}

#[tokio::test]
async fn a_range_that_stalls_before_its_first_byte_is_repeated() {
    let (listener, bucket, key) = store("2s").await;
    let server = tokio::spawn(async move {
        let _silent = begin_range(&listener, 0).await;
        begin_range(&listener, 0).await.write_all(&[7; 40]).await.unwrap();
    });
    assert_eq!(bucket.get_range(&key, 0..40).await.unwrap(), vec![7_u8; 40]);
    server.await.unwrap();
}

/// Takes an upload of two parts, and responds to its completion with `NoSuchUpload`.
async fn forget_upload(listener: TcpListener, has_object: bool) {
    let mut last_part = Vec::new();
    loop {
        let (mut stream, head) = accept_with_head(&listener).await;
        let number = |name| head.split_once(name)?.1.split(['\r', '-']).next()?.parse::<usize>().ok();
        let mut body = vec![0; number("content-length: ").unwrap_or(0)];
        stream.read_exact(&mut body).await.unwrap();
        if head.contains("partNumber=2") {
            last_part = body;
        }
        let size = PART_BYTES + last_part.len();
        let (status, body): (String, &[u8]) = match number("range: bytes=") {
            Some(first) if has_object => {
                (format!("206 \r\ncontent-range: bytes {first}-{}/{size}", size - 1), &last_part[first - PART_BYTES..])
            }
            None if head.starts_with("PUT") => ("200 ".into(), b""),
            None if head.contains("?uploads") => ("200 ".into(), b"<Result><UploadId>1</UploadId></Result>"),
            _ => ("404 ".into(), b"<Error><Code>NoSuchUpload</Code></Error>"),
        };
        let head = format!("HTTP/1.1 {status}\r\n{OBJECT}\r\ncontent-length: {}\r\n\r\n", body.len());
        stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
    }
}

#[tokio::test]
async fn an_upload_that_the_store_has_forgotten_succeeds_only_if_its_object_exists() {
    for has_object in [true, false] {
        let (listener, bucket, key) = store("60s").await;
        tokio::spawn(forget_upload(listener, has_object));
        let result = upload(&bucket, &key, &[batch(0, PART_BYTES)]).await;
        assert_eq!(result.is_ok(), has_object, "{result:?}");
    }
}

/// Responds to every request with `head` and a body that never ends.
async fn respond_endlessly(listener: TcpListener, head: &str) {
    let head = format!("HTTP/1.1 {head}\r\n{OBJECT}\r\n\r\n");
    let body = vec![b' '; 1 << 20];
    loop {
        let mut stream = accept(&listener).await;
        stream.write_all(head.as_bytes()).await.unwrap();
        while stream.write_all(&body).await.is_ok() {}
    }
}

#[tokio::test]
async fn an_endless_response_fails_its_request() {
    for head in ["200 ", "200 \r\ncontent-length: 999999999999", "403 "] {
        let (listener, bucket, key) = store("60s").await;
        tokio::spawn(respond_endlessly(listener, head));
        let error = bucket.folders(&key).await.unwrap_err();
        assert!(error.to_string().contains("the response is longer"), "{head}: {error}");
    }
    let (listener, bucket, key) = store("60s").await;
    tokio::spawn(respond_endlessly(listener, "206 \r\ncontent-range: bytes 0-39/40\r\ncontent-length: 999999999999"));
    let error = bucket.get_range(&key, 0..40).await.unwrap_err();
    assert!(error.to_string().contains("the response is longer"), "{error}");
}

#[tokio::test]
async fn credentials_that_fit_into_no_header_fail_the_request_and_not_its_task() {
    let credentials =
        object_store::aws::AmazonS3Builder::new().with_access_key_id("test").with_secret_access_key("test");
    let store = credentials.with_token("two\nlines").with_bucket_name("bucket").with_endpoint("https://127.0.0.1:1");
    let connector = crate::http::Connector { ssl: Default::default(), ca_bundle: None, retry: STEP };
    let bucket = Bucket::new(std::sync::Arc::new(store.with_http_connector(connector).build().unwrap()));
    let error = bucket.size(&Key::from("object")).await.unwrap_err();
    assert!(error.to_string().contains("check the credentials"), "{error}");
}
