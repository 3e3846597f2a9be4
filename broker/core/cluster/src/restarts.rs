//! This node's part in a rolling restart: it waits for its turn before it stops, and is ready once it counts again.

mod returns;

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::Controller;
use goatq_metadata::SubmitError;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::health::Health;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use returns::Returns;

/// The pause between two questions to the quorum.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 500);
/// A broker that gets no response for this long checks whether the quorum is lost.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps the node from being ready until it has current metadata and its vote, and the running voters reach it.
pub fn hold_readiness(controller: Controller, auto_join: bool, health: Arc<Health>) -> impl Future<Output = ()> {
    health.set_awaited(Some("waiting for a metadata quorum".to_owned()));
    async move {
        let mut backoff = BACKOFF;
        while let Some(awaited) = controller.readiness_blocker(auto_join).await {
            health.set_awaited(Some(awaited));
            sleep(backoff.next_delay()).await;
        }
        health.set_awaited(None);
    }
}

/// Waits for a broker's turn to stop. Clones share what they know of the other brokers.
#[derive(Clone)]
pub struct StopTurn {
    controller: Controller,
    returns: Arc<Mutex<Returns>>,
    origin: Instant,
    max_wait: Duration,
}

impl StopTurn {
    pub fn new(controller: Controller, max_wait: Duration, dns_cache_time: Duration) -> Self {
        Self {
            controller,
            returns: Arc::new(Mutex::new(Returns::new(dns_cache_time))),
            origin: Instant::now(),
            max_wait,
        }
    }

    /// Records the restarts of other brokers until dropped.
    pub async fn watch_brokers(self) {
        let mut images = self.controller.watch();
        loop {
            self.observe();
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    fn observe(&self) {
        let image = self.controller.image();
        let brokers = image.brokers.iter().map(|it| (it.id, it.epoch, !it.fenced && !it.in_controlled_shutdown));
        self.returns.lock().observe(brokers, self.origin.elapsed());
    }

    /// Returns when the broker may stop, or when waiting longer cannot help.
    pub async fn wait(&self, id: i32, epoch: i64) {
        let waited = timeout(self.max_wait, self.ask_until_granted(id, epoch)).await;
        if let Err(reason) = waited.unwrap_or(Err("controlled.shutdown.max.wait.ms has passed")) {
            tracing::warn!("stopping although other replicas of this broker's partitions may be down: {reason}");
        }
    }

    async fn ask_until_granted(&self, id: i32, epoch: i64) -> Result<(), &'static str> {
        let mut backoff = BACKOFF;
        let mut logged = None;
        let signalled = self.origin.elapsed();
        loop {
            self.observe();
            let returned = self.returns.lock().recent(self.origin.elapsed());
            let down = self.returns.lock().down_before(signalled);
            match timeout(REQUEST_TIMEOUT, self.controller.request_stop(id, epoch, returned, down)).await {
                Ok(Ok(brokers)) if brokers.is_empty() => return Ok(()),
                Ok(Ok(brokers)) if logged.as_ref() != Some(&brokers) => {
                    tracing::info!(
                        ?brokers,
                        "serving until these brokers are in sync and clients can resolve their addresses; a second \
                         signal stops the node at once"
                    );
                    logged = Some(brokers);
                }
                Ok(Ok(_)) => {}
                Ok(Err(SubmitError::Defect(_))) => return Err("the active controller runs an older release"),
                Ok(Err(SubmitError::Stopped)) => return Err("this node's controller has stopped"),
                _ if self.controller.quorum_problem().is_some() => return Err("there is no metadata quorum"),
                _ => {}
            }
            sleep(backoff.next_delay()).await;
        }
    }
}
