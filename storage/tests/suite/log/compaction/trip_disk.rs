//! A simulated disk that captures crash images before every mutating operation.

use std::sync::Arc;

use goatq_storage::io::{Disk, sim::SimDisk};
use parking_lot::Mutex;

use super::super::hooked_disk::HookedDisk;

/// Crash images per operation. Each has a different seed, so different changes survive.
const IMAGES: usize = 2;

#[derive(Clone, Debug)]
pub(crate) struct CrashImageDisk {
    pub(crate) sim: SimDisk,
    images: Arc<Mutex<Option<Vec<SimDisk>>>>,
}

impl CrashImageDisk {
    pub(crate) fn new(sim: SimDisk) -> CrashImageDisk {
        CrashImageDisk { sim, images: Arc::default() }
    }

    /// Returns the disk to give to a log.
    pub(crate) fn disk(&self) -> Arc<dyn Disk> {
        let recorder = self.clone();
        Arc::new(HookedDisk::new(self.sim.clone(), move |_, _| recorder.capture()))
    }

    /// Starts capturing images.
    pub(crate) fn arm(&self) {
        *self.images.lock() = Some(Vec::new());
    }

    /// Stops capturing and returns the images, including those of the final state.
    pub(crate) fn disarm(&self) -> Vec<SimDisk> {
        self.capture();
        self.images.lock().take().unwrap_or_default()
    }

    fn capture(&self) {
        if let Some(images) = self.images.lock().as_mut() {
            images.extend((0..IMAGES).map(|_| self.sim.crash_image()));
        }
    }
}
