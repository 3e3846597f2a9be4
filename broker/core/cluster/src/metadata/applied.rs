//! Tracks how much of the metadata this node has applied.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use tokio::sync::watch;

use super::vain_waits::VainWaits;
use crate::confirmations::Confirmations;

/// There is no point in waiting longer, because the client retries.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The logs that are still being created, renamed or deleted.
#[derive(Debug, Clone)]
pub(super) struct DiskWork {
    /// The last index that needs none of that work.
    pub(super) since: i64,
    /// The topics whose first logs are among them.
    pub(super) new_topics: BTreeSet<Uuid>,
}

/// A handle to the applied image, whose leaders, configs and ACLs are in effect. A slow disk may still be creating or
/// deleting its logs.
#[derive(Debug, Clone)]
pub struct AppliedMetadata {
    images: watch::Receiver<Arc<MetadataImage>>,
    disk_work: watch::Receiver<Option<DiskWork>>,
    confirmations: Confirmations,
    vain_waits: Arc<VainWaits>,
}

impl AppliedMetadata {
    /// Creates a handle that tracks `images`.
    pub(crate) fn new(images: watch::Receiver<Arc<MetadataImage>>) -> Self {
        Self {
            images,
            disk_work: watch::channel(None).1,
            confirmations: Confirmations::default(),
            vain_waits: Arc::default(),
        }
    }

    pub(super) fn with_disk_work(self, disk_work: watch::Receiver<Option<DiskWork>>) -> Self {
        Self { disk_work, ..self }
    }

    /// Returns what tells whether the image is still current.
    pub fn confirmations(&self) -> &Confirmations {
        &self.confirmations
    }

    /// Returns the topics that did not arrive while producers waited for them.
    pub fn vain_waits(&self) -> &VainWaits {
        &self.vain_waits
    }

    /// Returns whether logs are still being created or deleted.
    pub fn awaits_disks(&self) -> bool {
        self.disk_work.borrow().is_some()
    }

    /// Returns whether the first logs of a topic are still opening.
    pub fn is_new(&self, topic_id: &Uuid) -> bool {
        self.disk_work.borrow().as_ref().is_some_and(|work| work.new_topics.contains(topic_id))
    }

    /// Returns the currently applied image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.images.borrow().clone()
    }

    /// Subscribes to applied images.
    pub fn watch(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.clone()
    }

    /// Waits until the metadata log is applied up to `index`, and its logs are created or deleted. Returns false on
    /// timeout or shutdown.
    pub async fn wait_for(&self, index: i64) -> bool {
        let mut images = self.images.clone();
        let mut disk_work = self.disk_work.clone();
        let reached = async {
            images.wait_for(|image| image.applied_index >= index).await.map(drop)?;
            disk_work.wait_for(|work| work.as_ref().is_none_or(|work| work.since >= index)).await.map(drop)
        };
        matches!(tokio::time::timeout(APPLY_TIMEOUT, reached).await, Ok(Ok(())))
    }
}
