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
/// More than a probe and the pause after it can take.
const MAX_SILENCE: Duration = Duration::from_secs(90);

/// The result of the last probe.
#[derive(Debug, Clone, Default)]
pub(super) struct Probe {
    pub(super) duration: Duration,
    error: Option<String>,
    /// When the latest probe began.
    started: Option<Instant>,
}

impl Probe {
    /// The store's client reads the files of workload identities on the probe's thread, so a probe can be missing.
    pub(super) fn error(&self, now: Instant) -> Option<String> {
        if self.started.is_some_and(|started| now - started > MAX_SILENCE) {
            return Some("its client is blocked, probably on a file with credentials; check that mount".to_owned());
        }
        self.error.clone()
    }
}

fn node_key(layout: &Layout, node_id: i32) -> Key {
    layout.folder("nodes").join(node_id.to_string())
}

impl Tiering {
    pub(super) async fn probe_store(self: Arc<Self>) {
        let key = node_key(&Layout::tiered(&self.applied.image().cluster_id), self.node_id);
        loop {
            let started = Instant::now();
            self.state.probe.lock().started = Some(started);
            let error = self.write_and_read(&key).await.err().map(|error| error.to_string());
            self.store.errors.add(u64::from(error.is_some()));
            let probe = Probe { duration: started.elapsed(), error: error.clone(), started: Some(started) };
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
        self.store.check_directory().await?;
        let bucket = self.store.bucket().await?.clone().with_timeout(TIMEOUT);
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
            match self.store.bucket().await?.get_document::<i32>(&node_key(&remote.layout, replica)).await {
                Ok(_) | Err(ObjectError::Corrupt { .. }) => {}
                Err(ObjectError::NotFound { .. }) => return Err(TierError::NotShared(replica)),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_probe_is_an_error() {
        let started = Instant::now();
        let probe = Probe { started: Some(started), ..Probe::default() };
        assert_eq!(probe.error(started + MAX_INTERVAL + 2 * TIMEOUT), None);
        assert!(probe.error(started + 2 * MAX_SILENCE).is_some());
    }
}
