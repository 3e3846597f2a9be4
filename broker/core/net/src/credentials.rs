//! The keys and credentials with which a node connects to other nodes and to a mirror's source.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use goatq_security::Properties;
use goatq_security::client::{ClientSecurity, ClientSecurityError};
use parking_lot::Mutex;

use super::reloads::{Name, Reload, Reloads, Watch};

/// Where client properties come from.
pub trait ClientSettings: Send + Sync + 'static {
    /// Returns the current properties. Blocks.
    fn properties(&self) -> Result<Properties, String>;

    /// Loads what the properties name. Blocks.
    fn load(&self, properties: &Properties) -> Result<ClientSecurity, ClientSecurityError> {
        ClientSecurity::new(properties)
    }

    /// Says why the properties cannot be used.
    fn explain(&self, error: &ClientSecurityError) -> String {
        error.to_string()
    }
}

/// Credentials that are loaded once, and then kept current in the background.
pub struct Credentials {
    name: Name,
    reloads: Arc<Reloads>,
    held: Arc<Held>,
    watch: OnceLock<Watch>,
}

struct Held {
    settings: Box<dyn ClientSettings>,
    begun_reloads: AtomicU64,
    loaded: Mutex<Option<Arc<Loaded>>>,
}

struct Loaded {
    /// The number of the reload, which keeps a slow one from restoring older settings.
    reload: u64,
    properties: Properties,
    security: Arc<ClientSecurity>,
}

impl Credentials {
    pub fn new(name: Name, settings: impl ClientSettings, reloads: Arc<Reloads>) -> Self {
        let held = Held { settings: Box::new(settings), begun_reloads: AtomicU64::new(0), loaded: Mutex::default() };
        Self { name, reloads, held: Arc::new(held), watch: OnceLock::new() }
    }

    /// Reads the files now, for as long as that takes. Blocks, on a thread of a runtime.
    pub fn load(&self) -> Result<(), String> {
        self.held.reload()?;
        // This starts the reloads.
        self.current();
        Ok(())
    }

    /// Returns the credentials for the next connection. Waits for files only if they have never been loaded.
    pub async fn get(&self) -> Result<Arc<ClientSecurity>, String> {
        loop {
            if let Some(security) = self.current() {
                return Ok(security);
            }
            self.reloads.reload(&self.name, self.held.clone()).await?;
        }
    }

    fn current(&self) -> Option<Arc<ClientSecurity>> {
        let loaded = self.held.loaded.lock().clone()?;
        let protocol = loaded.properties.get("security.protocol");
        if protocol.is_some_and(|protocol| !protocol.trim().eq_ignore_ascii_case("PLAINTEXT")) {
            self.watch.get_or_init(|| self.reloads.watch(self.name.clone(), self.held.clone()));
        }
        Some(loaded.security.clone())
    }
}

impl Reload for Held {
    fn reload(&self) -> Result<(), String> {
        let reload = self.begun_reloads.fetch_add(1, Ordering::Relaxed);
        let properties = self.settings.properties()?;
        let loaded = self.loaded.lock().clone();
        if let Some(loaded) = loaded.filter(|loaded| loaded.properties == properties) {
            return loaded.security.reload().map(drop).map_err(|error| self.settings.explain(&error));
        }
        let security = Arc::new(self.settings.load(&properties).map_err(|error| self.settings.explain(&error))?);
        let mut loaded = self.loaded.lock();
        if loaded.as_ref().is_none_or(|loaded| loaded.reload < reload) {
            *loaded = Some(Arc::new(Loaded { reload, properties, security }));
        }
        Ok(())
    }
}
