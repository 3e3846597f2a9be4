//! Registers a broker on the active controller.
//!
//! A registration takes the broker's last process out of its ISRs. After a power failure, that could leave a partition
//! to a broker that never returns. So it waits until another member has responded, or they are [fenced
//! together](goatq_metadata::decide::fencing).

use futures_util::FutureExt;
use goatq_metadata::decide::{Command, brokers::RegisterBroker, fencing::absent_successors};
use tokio::time::Instant;

use super::{Controller, SubmitError, calls::LeaderRequest, disconnects::PROBE_INTERVAL};

impl LeaderRequest for RegisterBroker {
    const NAME: &'static str = "RegisterBroker";
    type Answer = <Self as Command>::Response;

    fn answer(self, controller: &Controller) -> impl Future<Output = Result<Self::Answer, SubmitError>> + Send {
        controller.register(self).boxed()
    }
}

impl Controller {
    async fn register(&self, command: RegisterBroker) -> Result<<RegisterBroker as Command>::Response, SubmitError> {
        if !self.running.monitors_sessions {
            return self.submit_here(command).await;
        }
        let asked = Instant::now();
        loop {
            // The image of a new leader may lack the last ISR changes.
            self.confirm_leadership().await?;
            let image = self.image();
            let Some(last) = image.brokers.get(command.id).filter(|last| !last.fenced) else { break };
            let is_replaced = last.incarnation != command.incarnation && command.replaces == Some(last.epoch);
            if !is_replaced || command.check(&image).is_err() {
                break;
            }
            // The same failure may have hit the others, so only a later response counts.
            if self.has_successor_in_doubt(&image, last.id, asked.elapsed()) {
                tokio::time::sleep(PROBE_INTERVAL).await;
                continue;
            }
            // First, so that two brokers that register at once do not count on each other.
            let is_first_check = self.running.ended.lock().insert((last.id, last.epoch), "it has restarted").is_none();
            let awaited = absent_successors(&image, &[last.id], &self.absent_brokers(&image));
            if awaited.is_empty() {
                break;
            }
            if is_first_check {
                tracing::info!(
                    broker = last.id,
                    ?awaited,
                    "a registration waits for the other in-sync replicas to respond or be fenced"
                );
                self.running.losses.send_modify(|count| *count = count.wrapping_add(1));
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        self.submit_here(command).await
    }
}
