//! Fences the broker of a node that has restarted without the broker role.
//!
//! An active controller assumes that the broker with its own id runs in its process, and never lets it expire.

use std::time::Duration;

use goatq_controller::Controller;
use goatq_controller::decide::brokers::{BrokerChange, ChangeBroker};
use goatq_runtime::backoff::ExponentialBackoff;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Acts only while this node is the active controller. Any other fences the broker when its session expires.
pub(super) async fn fence(controller: Controller, id: i32) {
    let mut images = controller.watch();
    let mut backoff = ExponentialBackoff::new(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        let epoch = images.borrow_and_update().brokers.get(id).filter(|it| !it.fenced).map(|it| it.epoch);
        if let Some(epoch) = epoch {
            if let Ok(Ok(_)) = controller.submit_here(ChangeBroker { id, epoch, change: BrokerChange::Fence }).await {
                tracing::warn!(broker = id, epoch, "fenced broker: its node no longer has the broker role");
            }
            tokio::time::sleep(backoff.next_delay()).await;
        } else if images.changed().await.is_err() {
            return;
        }
    }
}
