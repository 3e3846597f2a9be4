//! Each broker keeps writing a small object. That measures the store, and shows the others that they share it.

use std::sync::Arc;
use std::time::Duration;

use goatq_objects::{Key, Layout, ObjectError};
use goatq_partition::remote::RemoteLog;
use tokio::time::{Instant, sleep};

use super::{Result, TierError, Tiering};

/// The probe runs every task interval, but within these bounds.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(30);
/// A store that takes longer for one request counts as down.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The result of the last probe.
#[derive(Debug, Clone, Default)]
pub(super) struct Probe {
    pub(super) duration: Duration,
    pub(super) error: Option<String>,
}

fn node_key(layout: &Layout, node_id: i32) -> Key {
    layout.folder("nodes").join(node_id.to_string())
}

impl Tiering {
    pub(super) async fn probe_store(self: Arc<Self>) {
        let key = node_key(&Layout::tiered(&self.applied.image().cluster_id), self.node_id);
        loop {
            let started = Instant::now();
            let error = self.write_and_read(&key).await.err().map(|error| error.to_string());
            self.store.errors.add(u64::from(error.is_some()));
            let probe = Probe { duration: started.elapsed(), error: error.clone() };
            let before = std::mem::replace(&mut *self.state.probe.lock(), probe);
            match (before.error, error) {
                (None, Some(error)) => {
                    tracing::warn!(error, "the object store is unavailable; local logs grow until it returns")
                }
                (Some(_), None) => tracing::info!("the object store is available again"),
                _ => {}
            }
            sleep(self.state.task_interval.clamp(MIN_INTERVAL, MAX_INTERVAL)).await;
        }
    }

    async fn write_and_read(&self, key: &Key) -> Result<i32> {
        let bucket = self.store.bucket()?.clone().with_timeout(TIMEOUT);
        bucket.put_document(key, &self.node_id).await?;
        Ok(bucket.get_document(key).await?)
    }

    /// Checks that the other replicas use this store. Otherwise an upload would leave records on this node alone.
    pub(super) async fn check_shared(&self, remote: &RemoteLog) -> Result<()> {
        let image = self.applied.image();
        let partition = image
            .topics
            .by_id(&remote.manifest.topic_id)
            .and_then(|topic| topic.partition(remote.manifest.partition_id));
        let mut others = partition.map(|partition| partition.replicas.clone()).unwrap_or_default();
        others.retain(|replica| *replica != self.node_id);
        for replica in others {
            match self.store.bucket()?.get_document::<i32>(&node_key(&remote.layout, replica)).await {
                Ok(_) | Err(ObjectError::Corrupt { .. }) => {}
                Err(ObjectError::NotFound { .. }) => return Err(TierError::NotShared(replica)),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
