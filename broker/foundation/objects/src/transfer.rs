//! Sends HTTP requests with a timeout that counts only the time without progress.

#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService};
use reqwest::header::{CONTENT_LENGTH, HeaderMap};
use reqwest::{Method, StatusCode};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// An upload has made progress when its connection takes the next chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// What Linux lets a socket buffer by default. These bytes leave unobserved.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
/// How much of a response an attempt reads itself. The largest page of a listing fits.
const MAX_READ_AHEAD_BYTES: usize = 8 << 20;
/// The limit for a response that is no object, such as a listing or credentials. `object_store` reads those whole.
const MAX_RESPONSE_BYTES: u64 = 4 * MAX_READ_AHEAD_BYTES as u64;
const MAX_ERROR_BYTES: u64 = 1 << 20;
/// The pauses before the further attempts of a request that has outlasted the retry period.
const LATE_BACKOFFS: [Duration; 3] = [Duration::from_millis(100), Duration::from_millis(500), Duration::from_secs(2)];
/// A store that leaves this many attempts unanswered is down.
const MAX_SILENT_ATTEMPTS: usize = 3;

type Result<T> = std::result::Result<T, HttpError>;

/// Returns the limit for a step that moves `bytes` without showing its progress: a further `timeout` for each MiB.
pub(super) fn timeout_for(timeout: Duration, bytes: usize) -> Duration {
    timeout.saturating_mul(u32::try_from(1 + (bytes >> 20)).unwrap_or(u32::MAX))
}

#[derive(Debug)]
pub(super) struct TransferClient {
    pub(super) client: reqwest::Client,
    /// How long a request may make no progress.
    pub(super) timeout: Duration,
    /// How long `object_store` repeats a request, counted from the start of its first attempt.
    pub(super) retry: Duration,
}

impl HttpService for TransferClient {
    fn call<'a, 'f>(&'a self, request: HttpRequest) -> BoxFuture<'f, Result<HttpResponse>>
    where
        'a: 'f,
        Self: 'f,
    {
        Box::pin(self.send(request))
    }
}

impl TransferClient {
    /// One attempt uses up the retry period if the link is slow, or if it gets no response. `object_store` would then
    /// give up at the first failure, so this repeats such an attempt.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse> {
        let started = Instant::now();
        let mut backoffs = LATE_BACKOFFS.into_iter();
        let mut silent_attempts = 0;
        loop {
            let result = self.attempt(request.clone()).await;
            let is_transient = match &result {
                Ok(response) => {
                    let status = response.status();
                    status.is_server_error()
                        || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status)
                }
                Err(error) if error.kind() == HttpErrorKind::Timeout => {
                    silent_attempts += 1;
                    silent_attempts < MAX_SILENT_ATTEMPTS
                }
                Err(error) => matches!(error.kind(), HttpErrorKind::Request | HttpErrorKind::Interrupted),
            };
            let is_late = !self.retry.is_zero() && started.elapsed() >= self.retry;
            match backoffs.next() {
                Some(backoff) if is_transient && is_late => sleep(backoff).await,
                _ if [Method::POST, Method::DELETE].contains(request.method()) => return result.map_err(repeatable),
                _ => return result,
            }
        }
    }

    async fn attempt(&self, request: HttpRequest) -> Result<HttpResponse> {
        let is_put = request.method() == Method::PUT;
        let response = if is_put && request.body().content_length() > CHUNK_BYTES {
            self.upload(request).await?
        } else {
            timeout(self.timeout, self.client.call(request)).await.map_err(|_| stalled(self.timeout))??
        };
        let (mut head, body) = response.into_parts();
        let wanted_bytes = match head.status {
            // S3 sends the head of a completion long before its result.
            StatusCode::OK if !is_put => MAX_READ_AHEAD_BYTES,
            // The bucket continues a range that has begun.
            StatusCode::PARTIAL_CONTENT => 1,
            _ => 0,
        };
        let body = download(body, self.timeout, max_body_bytes(head.status, &head.headers));
        if head.status == StatusCode::BAD_REQUEST {
            let body = body.bytes().await?;
            head.status = status_of_refusal(&String::from_utf8_lossy(&body));
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        let body = read_ahead(body, wanted_bytes).await?;
        Ok(HttpResponse::from_parts(head, body))
    }

    async fn upload(&self, request: HttpRequest) -> Result<HttpResponse> {
        let (head, body) = request.into_parts();
        let (progress, mut taken_bytes) = watch::channel(0);
        let chunks = body.into_data_stream().map_ok(|bytes| {
            let starts = (0..bytes.len()).step_by(CHUNK_BYTES);
            stream::iter(starts.map(move |start| Result::Ok(bytes.slice(start..bytes.len().min(start + CHUNK_BYTES)))))
        });
        let chunks = chunks.try_flatten().inspect_ok(move |chunk| progress.send_modify(|bytes| *bytes += chunk.len()));
        let request =
            self.client.put(head.uri.to_string()).headers(head.headers).body(reqwest::Body::wrap_stream(chunks));
        let mut sending = std::pin::pin!(request.send());
        let response = loop {
            let limit = timeout_for(self.timeout, MAX_BUFFERED_BYTES.min(*taken_bytes.borrow_and_update()));
            tokio::select! {
                biased;
                response = &mut sending => break response.map_err(failed)?,
                Ok(()) = taken_bytes.changed() => {}
                () = sleep(limit) => return Err(stalled(limit)),
            }
        };
        let response = axum::http::Response::<reqwest::Body>::from(response);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(failed))))
    }
}

/// AWS reports some transient failures with status 400. Returns the status that makes `object_store` repeat those.
fn status_of_refusal(body: &str) -> StatusCode {
    match body.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<')).unwrap_or_default().0 {
        "RequestTimeout" | "RequestTimeoutException" | "PriorRequestNotComplete" | "IDPCommunicationError" => {
            StatusCode::REQUEST_TIMEOUT
        }
        "SlowDown" | "BandwidthLimitExceeded" | "RequestLimitExceeded" => StatusCode::TOO_MANY_REQUESTS,
        code if code.contains("Throttl") => StatusCode::TOO_MANY_REQUESTS,
        _ => StatusCode::BAD_REQUEST,
    }
}

/// Returns how long a body may be, so that an endless one cannot use up the memory.
fn max_body_bytes(status: StatusCode, headers: &HeaderMap) -> u64 {
    let declared = headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
    match declared {
        _ if !status.is_success() => MAX_ERROR_BYTES,
        // The bucket stops at the end of its range.
        _ if status == StatusCode::PARTIAL_CONTENT => u64::MAX,
        // No larger object is read whole.
        Some(bytes) if bytes <= super::document::MAX_BYTES => bytes,
        _ => MAX_RESPONSE_BYTES,
    }
}

fn download(body: HttpResponseBody, limit: Duration, max_bytes: u64) -> HttpResponseBody {
    HttpResponseBody::new(StreamBody::new(stream::try_unfold((body, 0), move |(mut body, mut bytes)| async move {
        let frame = timeout(limit, body.frame()).await.map_err(|_| stalled(limit))?.transpose()?;
        bytes += frame.as_ref().and_then(|frame| frame.data_ref()).map_or(0, Bytes::len) as u64;
        if bytes > max_bytes {
            let reason = format!("the response is longer than {max_bytes} bytes");
            return Err(HttpError::new_boxed(HttpErrorKind::Decode, reason.into()));
        }
        Ok(frame.map(|frame| (frame, (body, bytes))))
    })))
}

/// Waits for the first bytes of a body, so that a response that breaks off is repeated like one that never began.
async fn read_ahead(mut body: HttpResponseBody, mut wanted_bytes: usize) -> Result<HttpResponseBody> {
    let mut frames = Vec::new();
    while wanted_bytes > 0
        && let Some(frame) = body.frame().await.transpose()?
    {
        wanted_bytes = wanted_bytes.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
        frames.push(Result::Ok(frame));
    }
    Ok(HttpResponseBody::new(StreamBody::new(stream::iter(frames).chain(BodyStream::new(body)))))
}

/// `object_store` does not repeat a deletion that may have arrived. That is safe here, where a missing object counts as
/// deleted. It repeats every other POST by itself, except the start of a multipart upload to Google Cloud Storage. At
/// worst, repeating that leaves an upload without parts.
fn repeatable(error: HttpError) -> HttpError {
    match error.kind() {
        HttpErrorKind::Interrupted | HttpErrorKind::Timeout => HttpError::new(HttpErrorKind::Request, error),
        _ => error,
    }
}

fn stalled(limit: Duration) -> HttpError {
    HttpError::new_boxed(HttpErrorKind::Timeout, format!("timed out after {limit:?} without progress").into())
}

/// An upload may be repeated however far it has come. Its URL may hold a signature.
fn failed(error: reqwest::Error) -> HttpError {
    let kind = if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else if error.is_request() {
        HttpErrorKind::Request
    } else {
        HttpErrorKind::Unknown
    };
    HttpError::new(kind, error.without_url())
}
