//! Reads keys, certificates and credentials again in the background, and reports those that cannot be read.
//!
//! Connections only use what the last good read left in memory, so a file that hangs holds up none of them.

use std::collections::BTreeMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use goatq_config::LiveConfig;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::outside::Reader;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// How often the files are compared with their loaded content.
const INTERVAL: Duration = Duration::from_secs(2);

/// Something that a node loads from files.
pub(crate) trait Reload: Send + Sync + 'static {
    /// Applies the current settings and files, or else keeps what it has. Blocks.
    fn reload(&self) -> Result<(), String>;
}

/// Says what is loaded.
#[derive(Debug, Clone, Hash)]
pub struct Name {
    /// The label `listener` of `goatq_tls_reload_failed`.
    pub label: String,
    /// For example "listener SSL".
    pub user: String,
    /// Tells apart users of one name that read different files.
    pub settings: Vec<String>,
}

/// The reloads of one node.
#[derive(Debug)]
pub struct Reloads {
    config: Arc<LiveConfig>,
    reader: Reader,
    health: Arc<Health>,
    cancel: CancellationToken,
    next_id: AtomicU64,
    watched: Mutex<BTreeMap<u64, Status>>,
}

#[derive(Debug)]
struct Status {
    name: Name,
    error: Option<String>,
}

impl Reloads {
    pub fn new(config: Arc<LiveConfig>, offload: Offload, health: Arc<Health>, cancel: CancellationToken) -> Arc<Self> {
        let reader = Reader::new(offload);
        Arc::new(Self { config, reader, health, cancel, next_id: AtomicU64::new(0), watched: Mutex::default() })
    }

    /// Runs `work`, which reads the files that `key` stands for. A read that hangs is an error.
    pub(crate) async fn read(
        &self,
        key: impl Hash,
        work: impl FnOnce() -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        self.reader.read(key, work).await.map_err(|hung| hung.to_string())?
    }

    /// Reloads once. A dynamic config may name other files, so a read from before it holds up no later one.
    pub(crate) async fn reload(&self, name: &Name, target: Arc<dyn Reload>) -> Result<(), String> {
        self.read((name, self.config.dynamic().broker.clone()), move || target.reload()).await
    }

    /// Reloads periodically, until the result is dropped or the node stops.
    pub(crate) fn watch(self: &Arc<Self>, name: Name, target: Arc<dyn Reload>) -> Watch {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.watched.lock().insert(id, Status { name: name.clone(), error: None });
        let cancel = self.cancel.child_token();
        let reloads = self.clone();
        tokio::spawn(cancel.clone().run_until_cancelled_owned(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                reloads.record(id, reloads.reload(&name, target.clone()).await.err());
            }
        }));
        Watch { reloads: self.clone(), id, cancel }
    }

    fn record(&self, id: u64, error: Option<String>) {
        let mut watched = self.watched.lock();
        let Some(status) = watched.get_mut(&id).filter(|status| status.error != error) else { return };
        if let Some(error) = &error {
            let listener = &status.name.label;
            tracing::error!(listener, error, "failed to reload TLS certificates; keeping the previous ones");
        }
        status.error = error;
        self.report(&watched);
    }

    fn report(&self, watched: &BTreeMap<u64, Status>) {
        let problems = watched.values().filter_map(|Status { name, error }| {
            Some(Problem::degraded(format!(
                "it cannot reload the keys or credentials of {}, and uses the previous ones: {}. Repair that \
                 before the node restarts",
                name.user,
                error.as_ref()?
            )))
        });
        self.health.set_problems("certificates", problems.collect());
    }

    /// Returns each label, and whether one of its reloads fails.
    pub(crate) fn failures(&self) -> BTreeMap<String, bool> {
        let mut failures = BTreeMap::<_, bool>::new();
        for status in self.watched.lock().values() {
            *failures.entry(status.name.label.clone()).or_default() |= status.error.is_some();
        }
        failures
    }
}

/// Keeps a periodic reload going.
#[derive(Debug)]
pub(crate) struct Watch {
    reloads: Arc<Reloads>,
    id: u64,
    cancel: CancellationToken,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.cancel.cancel();
        let mut watched = self.reloads.watched.lock();
        watched.remove(&self.id);
        self.reloads.report(&watched);
    }
}
