//! A node's connection to the object store, with its caches, throttles and counters.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use goatq_config::tiering::TieringConfig;
use goatq_metadata::record::RemoteEntry;
use goatq_objects::{Bucket, ObjectError, SegmentReader, StoreSettings};
use goatq_runtime::telemetry::metrics::topics::Count;
use goatq_runtime::threads::background::Background;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::outside::{Hung, Reader};
use goatq_runtime::throttle::{Throttle, ThrottleConfig};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::Result;
use super::cache::Cache;
use super::read::{Chunk, PendingReads};

/// How long records wait in the cache for the next fetch of their consumer.
const CHUNK_HOLD: Duration = Duration::from_secs(1);
/// How often a throttled transfer checks the rate.
const THROTTLE_BACKOFF: Duration = Duration::from_millis(50);

/// The key of the reads that check the store's directory.
const DIRECTORY: &str = "directory";

fn hung(error: Hung) -> ObjectError {
    ObjectError::Unavailable { key: "/".to_owned(), reason: error.to_string() }
}

/// The traffic in one direction, and its limit.
pub struct Transfers {
    pub bytes: Count,
    throttle: Mutex<Throttle>,
    since: Instant,
}

impl Transfers {
    fn new(config: ThrottleConfig) -> Self {
        Self { bytes: Count::default(), throttle: Mutex::new(Throttle::new(config)), since: Instant::now() }
    }

    /// Waits until the rate is within its limit, and charges `bytes` to it.
    pub async fn throttle(&self, bytes: u64) {
        while self.throttle.lock().is_exceeded(self.since.elapsed()) {
            sleep(THROTTLE_BACKOFF).await;
        }
        self.throttle.lock().record(bytes, self.since.elapsed());
    }
}

/// What all tiered partitions of a node share. A node without a store has one too, on which every request fails.
pub struct RemoteStore {
    settings: std::result::Result<StoreSettings, String>,
    /// Opened on first use, so that a missing mount does not keep the node from starting.
    bucket: Arc<OnceLock<Bucket>>,
    reader: Reader,
    pub background: Background,
    pub copies: Transfers,
    pub fetches: Transfers,
    pub errors: Count,
    pub corrupt_objects: Count,
    pub deleted_objects: Count,
    pub checked_bytes: Count,
    pub repaired_objects: Count,
    skips_uploaded: AtomicBool,
    pub(super) pages: Cache<Vec<RemoteEntry>>,
    pub(super) footers: Cache<SegmentReader>,
    pub(super) chunks: Cache<Chunk>,
    pub(super) pending: Mutex<PendingReads>,
}

impl RemoteStore {
    /// `bucket` replaces the configured store.
    pub fn new(config: TieringConfig, bucket: Option<Bucket>, background: Background) -> Self {
        let share = config.cache_bytes / 16;
        Self {
            skips_uploaded: AtomicBool::new(config.skips_uploaded),
            settings: config.store,
            bucket: Arc::new(bucket.map_or_else(OnceLock::new, OnceLock::from)),
            reader: Reader::new(Offload::Threads),
            copies: Transfers::new(config.copy_throttle),
            fetches: Transfers::new(config.fetch_throttle),
            errors: Count::default(),
            corrupt_objects: Count::default(),
            deleted_objects: Count::default(),
            checked_bytes: Count::default(),
            repaired_objects: Count::default(),
            pages: Cache::new(share, Duration::ZERO, &background),
            footers: Cache::new(3 * share, Duration::ZERO, &background),
            chunks: Cache::new(12 * share, CHUNK_HOLD, &background),
            pending: Mutex::default(),
            background,
        }
    }

    pub fn is_configured(&self) -> bool {
        self.settings.is_ok()
    }

    /// Returns the client. It fails while the store's directory hangs, because each request would strand a thread.
    pub async fn bucket(&self) -> Result<&Bucket> {
        self.reader.check(DIRECTORY).map_err(hung)?;
        loop {
            if let Some(bucket) = self.bucket.get() {
                return Ok(bucket);
            }
            let settings = self.settings.clone().map_err(ObjectError::Settings)?;
            let bucket = self.bucket.clone();
            let open = move || match bucket.get() {
                Some(_) => Ok(()),
                None => Bucket::open(&settings).map(|opened| drop(bucket.set(opened))),
            };
            self.reader.read("open", open).await.map_err(hung)??;
        }
    }

    /// Finds out whether the store is a directory that hangs.
    pub async fn check_directory(&self) -> Result<()> {
        let Some(bucket) = self.bucket.get().filter(|bucket| bucket.is_directory()).cloned() else { return Ok(()) };
        self.reader.read(DIRECTORY, move || bucket.touch_directory()).await.map_err(hung)
    }

    pub fn count_error(&self, error: &ObjectError) {
        self.errors.add(1);
        self.corrupt_objects.add(u64::from(matches!(error, ObjectError::Corrupt { .. })));
    }

    /// Applies dynamic configs and frees what no reader has used lately.
    pub fn maintain(&self, config: &TieringConfig) {
        self.skips_uploaded.store(config.skips_uploaded, Ordering::Relaxed);
        self.copies.throttle.lock().set_rate(config.copy_throttle.rate);
        self.fetches.throttle.lock().set_rate(config.fetch_throttle.rate);
        self.pages.drop_idle();
        self.footers.drop_idle();
        self.chunks.drop_idle();
        self.pending.lock().expire();
    }

    /// Returns whether an empty follower starts after the uploaded records.
    pub(crate) fn skips_uploaded(&self) -> bool {
        self.is_configured() && self.skips_uploaded.load(Ordering::Relaxed)
    }

    pub fn cache_bytes(&self) -> u64 {
        self.pages.bytes() + self.footers.bytes() + self.chunks.bytes()
    }
}
