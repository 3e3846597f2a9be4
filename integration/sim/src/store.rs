//! A simulated object store that is slow, fails, goes down, and damages or drops what it transfers.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// What happens to a request that reaches the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Success,
    /// The request takes effect, but the client gets an error.
    LostResponse,
    /// A write is acknowledged but not stored.
    LostWrite,
    /// One byte changes. The number selects it.
    Flipped(usize),
    Truncated,
}

impl Outcome {
    fn transfer(self, bytes: Bytes) -> Bytes {
        match self {
            Self::Truncated => bytes.slice(..bytes.len() / 2),
            Self::Flipped(at) if !bytes.is_empty() => {
                let mut changed = bytes.to_vec();
                changed[at % bytes.len()] ^= 1;
                changed.into()
            }
            _ => bytes,
        }
    }

    fn respond<T>(self, response: T) -> Result<T> {
        if self == Self::LostResponse { Err(failure()) } else { Ok(response) }
    }
}

fn failure() -> Error {
    Error::Generic { store: "simulated", source: "injected fault".into() }
}

#[derive(Debug)]
struct Faults {
    rng: StdRng,
    /// The share of requests that meet a fault.
    rate: f64,
    down_until: Duration,
    injected: usize,
}

impl Faults {
    /// Returns a request's delay in milliseconds, and its outcome unless it is refused.
    fn draw(&mut self, now: Duration) -> (u64, Option<Outcome>) {
        let delay = self.rng.random_range(0..8);
        if now < self.down_until {
            return (delay, None);
        }
        if !self.rng.random_bool(self.rate) {
            return (delay, Some(Outcome::Success));
        }
        self.injected += 1;
        match self.rng.random_range(0..40) {
            0 => self.down_until = now + Duration::from_millis(self.rng.random_range(200..2_500)),
            // Long enough for the leader to be deposed meanwhile.
            1..5 => return (self.rng.random_range(100..2_500), Some(Outcome::Success)),
            5..13 => return (delay, Some(Outcome::LostResponse)),
            13..20 => return (delay, Some(Outcome::LostWrite)),
            20..30 => return (delay, Some(Outcome::Flipped(self.rng.random_range(0..1 << 20)))),
            30..34 => return (delay, Some(Outcome::Truncated)),
            _ => {}
        }
        (delay, None)
    }
}

/// The store that all machines of a run share.
#[derive(Debug, Clone)]
pub(super) struct FaultyStore {
    objects: Arc<InMemory>,
    /// What this handle and its clones reach in place of the store.
    swapped: Arc<Mutex<Option<Arc<InMemory>>>>,
    faults: Arc<Mutex<Faults>>,
}

impl FaultyStore {
    pub(super) fn new(seed: u64, rate: f64) -> Self {
        let faults = Faults { rate, rng: StdRng::seed_from_u64(seed), down_until: Duration::ZERO, injected: 0 };
        Self { objects: Arc::default(), swapped: Arc::default(), faults: Arc::new(Mutex::new(faults)) }
    }

    /// Returns a handle that can be swapped on its own.
    pub(super) fn mount(&self) -> Self {
        Self { swapped: Arc::default(), ..self.clone() }
    }

    /// Directs the handle to other objects, or back to the store.
    pub(super) fn swap(&self, other: Option<Arc<InMemory>>) {
        *self.swapped.lock() = other;
    }

    fn mounted(&self) -> Arc<InMemory> {
        self.swapped.lock().clone().unwrap_or_else(|| self.objects.clone())
    }

    /// Ends the faults and returns how many there were.
    pub(super) fn heal(&self) -> usize {
        let mut faults = self.faults.lock();
        (faults.rate, faults.down_until) = (0.0, Duration::ZERO);
        faults.injected
    }

    async fn request(&self) -> Result<Outcome> {
        let (delay_ms, outcome) = self.faults.lock().draw(turmoil::sim_elapsed().unwrap_or_default());
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        outcome.ok_or_else(failure)
    }

    async fn remove(self, key: Path) -> Result<Path> {
        let outcome = self.request().await?;
        self.mounted().delete(&key).await?;
        outcome.respond(key)
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated store")
    }
}

#[async_trait::async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(&self, key: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let outcome = self.request().await?;
        let objects = if outcome == Outcome::LostWrite { Arc::default() } else { self.mounted() };
        outcome.respond(objects.put_opts(key, outcome.transfer(payload.into()).into(), options).await?)
    }

    async fn put_multipart_opts(&self, key: &Path, options: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        self.request().await?.respond(self.mounted().put_multipart_opts(key, options).await?)
    }

    async fn get_opts(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let outcome = self.request().await?;
        let mut found = self.mounted().get_opts(key, options).await?;
        if let GetResultPayload::Stream(body) = found.payload {
            found.payload = GetResultPayload::Stream(body.map_ok(move |bytes| outcome.transfer(bytes)).boxed());
        }
        outcome.respond(found)
    }

    fn delete_stream(&self, keys: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        keys.and_then(move |key| store.clone().remove(key)).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (store, prefix) = (self.clone(), prefix.cloned());
        let listing = async move { store.request().await?.respond(store.mounted().list(prefix.as_ref())) };
        stream::once(listing.boxed()).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.request().await?.respond(self.mounted().list_with_delimiter(prefix).await?)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let outcome = self.request().await?;
        self.mounted().copy_opts(from, to, options).await?;
        outcome.respond(())
    }
}
