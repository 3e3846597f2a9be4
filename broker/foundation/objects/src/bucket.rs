//! The object store client, in which every request ends if the store is silent.

use std::fmt;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{BoxStream, try_unfold};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use object_store::{GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt, PutPayload};
use tokio::runtime::Handle;

use super::settings::Secrets;
use super::transfer::timeout_for;
use super::{Key, ObjectError, Result, StoreSettings, directory};

/// The default limit for a request to a store that does not show its progress, such as a directory.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause before a broken download continues.
const RESUME_BACKOFF: Duration = Duration::from_millis(100);

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    pub key: Key,
    pub size: u64,
    /// By the store's clock.
    pub modified_ms: i64,
}

/// An object store. A write that has returned is durable.
#[derive(Clone)]
pub struct Bucket {
    pub(super) store: Arc<dyn ObjectStore>,
    /// The root of a local store.
    directory: Option<Arc<Path>>,
    secrets: Arc<Secrets>,
    /// A cloud store needs none: its HTTP client ends each attempt that makes no progress.
    timeout: Option<Duration>,
}

impl Bucket {
    /// Creates the client, and a local store's directory. Sends no request.
    pub fn open(settings: &StoreSettings) -> Result<Self> {
        settings.build()
    }

    pub fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self { store, directory: None, secrets: Arc::default(), timeout: Some(TIMEOUT) }
    }

    pub(super) fn local(store: Arc<dyn ObjectStore>, root: PathBuf) -> Self {
        Self { directory: Some(root.into()), ..Self::new(store) }
    }

    pub(super) fn cloud(store: Arc<dyn ObjectStore>, secrets: Secrets) -> Self {
        Self { secrets: Arc::new(secrets), timeout: None, ..Self::new(store) }
    }

    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    pub fn is_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// Returns once the file system of a local store responds, even with an error. Blocks.
    pub fn touch_directory(&self) {
        if let Some(root) = &self.directory {
            let _reading = goatq_security::reads::reading(root.display());
            root.metadata().ok();
        }
    }

    /// Starts a multipart upload.
    pub(super) async fn start_upload(&self, key: &Key) -> Result<Box<dyn MultipartUpload>> {
        if !self.is_directory() {
            return self.request(key, self.store.put_multipart(key)).await;
        }
        self.request(key, self.protect(key)).await?;
        // The client creates the file on the calling thread.
        let store = self.store.clone();
        let location = key.clone();
        let create = tokio::task::spawn_blocking(move || Handle::current().block_on(store.put_multipart(&location)));
        self.request(key, async { create.await? }).await
    }

    /// Runs one request of the store.
    pub(super) async fn request<T>(
        &self,
        key: &Key,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        self.transfer(key, 0, request).await
    }

    /// Runs one request that moves `bytes`.
    pub(super) async fn transfer<T>(
        &self,
        key: &Key,
        bytes: usize,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let limit = self.timeout.map_or(Duration::MAX, |timeout| timeout_for(timeout, bytes));
        // `object_store` panics on credentials that do not fit into a header. That must not end the caller's task.
        let reason = match tokio::time::timeout(limit, AssertUnwindSafe(request).catch_unwind()).await {
            Ok(Ok(Ok(value))) => return Ok(value),
            Ok(Err(_)) => "the client panicked; check the credentials that it was given".to_owned(),
            Ok(Ok(Err(error))) => {
                let reason = self.secrets.describe(&error);
                let lacks_bucket = ["NoSuchBucket", "ContainerNotFound"].iter().any(|code| reason.contains(code));
                if matches!(error, object_store::Error::NotFound { .. }) && !lacks_bucket {
                    return Err(ObjectError::NotFound { key: key.to_string() });
                }
                reason
            }
            Err(_) => format!("no response within {limit:?}"),
        };
        Err(ObjectError::Unavailable { key: key.to_string(), reason })
    }

    /// Creates or replaces an object atomically.
    pub async fn put(&self, key: &Key, bytes: Bytes) -> Result<()> {
        self.put_payload(key, bytes.into()).await
    }

    pub(super) async fn put_payload(&self, key: &Key, payload: PutPayload) -> Result<()> {
        let bytes = payload.content_length();
        let put = async {
            self.protect(key).await?;
            self.store.put(key, payload).await
        };
        self.transfer(key, bytes, put).await.map(drop)
    }

    /// Keeps other local users from an object that a local store is about to get.
    async fn protect(&self, key: &Key) -> object_store::Result<()> {
        let Some(root) = self.directory.clone() else { return Ok(()) };
        let key = key.clone();
        let closed = tokio::task::spawn_blocking(move || directory::make_private(&root, &key)).await?;
        closed.map_err(directory::store_error)
    }

    /// Reads a whole object of at most `max_bytes`.
    pub async fn get(&self, key: &Key, max_bytes: u64) -> Result<Bytes> {
        let found = self.request(key, self.store.get(key)).await?;
        if found.meta.size > max_bytes {
            let reason = format!("it has {} bytes; the limit is {max_bytes}", found.meta.size);
            return Err(ObjectError::corrupt(key, reason));
        }
        self.transfer(key, found.meta.size as usize, found.bytes()).await
    }

    /// Reads exactly `range`.
    pub(crate) async fn get_range(&self, key: &Key, range: Range<u64>) -> Result<Bytes> {
        let truncated = || ObjectError::corrupt(key, format!("it ends before byte {}", range.end));
        let length = range.end.saturating_sub(range.start) as usize;
        match self.transfer(key, length, self.download(key, range.clone())).await {
            Ok(bytes) if range.start + bytes.len() as u64 != range.end => Err(truncated()),
            // The client has no error of its own for a range that starts after the object's end.
            Err(ObjectError::Unavailable { reason, .. })
                if reason.to_ascii_lowercase().contains("range")
                    && self.request(key, self.store.head(key)).await.is_ok_and(|found| found.size < range.end) =>
            {
                Err(truncated())
            }
            result => result,
        }
    }

    /// Continues a broken download for as long as each attempt adds to it. The caller verifies the bytes.
    async fn download(&self, key: &Key, range: Range<u64>) -> object_store::Result<Bytes> {
        if self.directory.is_some() {
            return self.store.get_range(key, range).await;
        }
        let mut received = Vec::new();
        let mut next = range.start;
        loop {
            let start = next;
            let options = GetOptions { range: Some((start..range.end).into()), ..GetOptions::default() };
            let found = self.store.get_opts(key, options).await?;
            received.reserve_exact(found.range.end.min(range.end).saturating_sub(start) as usize);
            let read = found.into_stream().try_for_each(|chunk| {
                next += chunk.len() as u64;
                if next > range.end {
                    let source = "the response is longer than what was asked for".into();
                    return std::future::ready(Err(object_store::Error::Generic { store: "HTTP client", source }));
                }
                received.extend_from_slice(&chunk);
                std::future::ready(Ok(()))
            });
            match read.await {
                Err(_) if start < next && next < range.end => tokio::time::sleep(RESUME_BACKOFF).await,
                result => return result.map(|()| received.into()),
            }
        }
    }

    /// Returns the size of an object, if it exists.
    pub async fn size(&self, key: &Key) -> Result<Option<u64>> {
        match self.request(key, self.store.head(key)).await {
            Err(ObjectError::NotFound { .. }) => Ok(None),
            result => result.map(|object| Some(object.size)),
        }
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, key: &Key) -> Result<()> {
        match self.request(key, self.store.delete(key)).await {
            Err(ObjectError::NotFound { .. }) => Ok(()),
            result => result,
        }
    }

    /// Lists all objects below `prefix`, in any order. The stream ends after an error.
    pub fn list(&self, prefix: &Key) -> BoxStream<'static, Result<Listed>> {
        let objects = match &self.directory {
            Some(root) => directory::list(root.clone(), prefix.clone()),
            None => self.store.list(Some(prefix)),
        };
        let start = (self.clone(), prefix.clone(), objects);
        try_unfold(start, |(bucket, prefix, mut objects)| async move {
            let next = bucket.request(&prefix, async { objects.next().await.transpose() }).await?;
            Ok(next.map(|object| {
                let modified_ms = object.last_modified.timestamp_millis();
                (Listed { key: object.location, size: object.size, modified_ms }, (bucket, prefix, objects))
            }))
        })
        .boxed()
    }

    /// Returns the sorted names of the folders directly below `prefix`. Those of a local store may be empty.
    pub async fn folders(&self, prefix: &Key) -> Result<Vec<String>> {
        let found = self.request(prefix, self.store.list_with_delimiter(Some(prefix))).await?;
        let mut names: Vec<_> = found.common_prefixes.iter().filter_map(Key::filename).map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({})", self.store)
    }
}
