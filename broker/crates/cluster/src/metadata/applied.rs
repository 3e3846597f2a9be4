//! Tracks how much of the metadata this node has applied.

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::image::MetadataImage;
use tokio::sync::watch;

/// There is no point in waiting longer, because the client retries.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// A handle to the applied image, whose partitions are open and whose configs are in effect.
#[derive(Debug, Clone)]
pub struct AppliedMetadata {
    images: watch::Receiver<Arc<MetadataImage>>,
}

impl AppliedMetadata {
    /// Creates a handle that tracks `images`.
    pub fn new(images: watch::Receiver<Arc<MetadataImage>>) -> Self {
        Self { images }
    }

    /// Returns the currently applied image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.images.borrow().clone()
    }

    /// Subscribes to applied images.
    pub fn watch(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.clone()
    }

    /// Waits until the metadata log is applied up to `index`. Returns false on timeout or shutdown.
    pub async fn wait_for(&self, index: i64) -> bool {
        let mut images = self.images.clone();
        let reached = images.wait_for(|image| image.applied_index >= index);
        matches!(tokio::time::timeout(APPLY_TIMEOUT, reached).await, Ok(Ok(_)))
    }
}
