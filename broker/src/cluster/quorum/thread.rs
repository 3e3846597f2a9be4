//! The thread for quorum connections and beacons. It serves no client listener and waits for no disk, so a node under
//! load does not appear silent.

use std::io;

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

/// Starts the thread, which runs until `cancel`, and returns its runtime.
pub(crate) fn start(cancel: CancellationToken) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new().name("quorum".to_owned()).spawn(move || runtime.block_on(cancel.cancelled()))?;
    Ok(handle)
}
