//! A node's open connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::ConnectionInfo;

#[derive(Debug, Default)]
pub struct OpenConnections(Mutex<BTreeMap<usize, (Weak<ConnectionInfo>, Instant)>>);

/// Ends the listing of the connection that holds it.
struct Listing {
    list: Arc<OpenConnections>,
    /// The connection's place in memory. Its id is unique only among the listeners of one server.
    key: usize,
}

impl Drop for Listing {
    fn drop(&mut self) {
        self.list.0.lock().remove(&self.key);
    }
}

impl OpenConnections {
    /// Lists a connection until it is dropped.
    pub fn add(self: &Arc<Self>, connection: &Arc<ConnectionInfo>) {
        let key = Arc::as_ptr(connection).addr();
        self.0.lock().insert(key, (Arc::downgrade(connection), Instant::now()));
        connection.extensions.keep(|| Listing { list: self.clone(), key });
    }

    /// Returns each connection with its age.
    pub fn all(&self) -> Vec<(Arc<ConnectionInfo>, Duration)> {
        let list = self.0.lock();
        list.values().filter_map(|(connection, opened)| Some((connection.upgrade()?, opened.elapsed()))).collect()
    }
}
