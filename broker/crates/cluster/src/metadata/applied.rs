//! Tracks how much of the metadata this node has applied.

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::image::MetadataImage;
use goatq_protocol::Uuid;
use tokio::sync::watch;

/// There is no point in waiting longer, because the client retries.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the applied image, whose leaders, configs and ACLs are in effect. A slow disk may still be creating or
/// deleting its logs.
#[derive(Debug, Clone)]
pub struct AppliedMetadata {
    images: watch::Receiver<Arc<MetadataImage>>,
    /// While logs are being created or deleted, the last image that needs none of that work.
    disks_at: watch::Receiver<Option<Arc<MetadataImage>>>,
}

impl AppliedMetadata {
    /// Creates a handle that tracks `images`.
    pub fn new(images: watch::Receiver<Arc<MetadataImage>>) -> Self {
        Self { images, disks_at: watch::channel(None).1 }
    }

    pub(super) fn with_disks_at(self, disks_at: watch::Receiver<Option<Arc<MetadataImage>>>) -> Self {
        Self { disks_at, ..self }
    }

    /// Returns whether logs are still being created or deleted.
    pub fn awaits_disks(&self) -> bool {
        self.disks_at.borrow().is_some()
    }

    /// Returns whether a topic is newer than the last image whose logs are all open.
    pub fn is_new(&self, topic_id: &Uuid) -> bool {
        self.disks_at.borrow().as_ref().is_some_and(|image| image.topics.by_id(topic_id).is_none())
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
        let mut disks_at = self.disks_at.clone();
        let reached = async {
            images.wait_for(|image| image.applied_index >= index).await.map(drop)?;
            disks_at.wait_for(|at| at.as_ref().is_none_or(|at| at.applied_index >= index)).await.map(drop)
        };
        matches!(tokio::time::timeout(APPLY_TIMEOUT, reached).await, Ok(Ok(())))
    }
}
