//! Carries a dedicated controller's audit events to a broker, because it needs no route to the brokers' listeners.

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::calls::LeaderRequest;
use super::{Controller, SubmitError};
use crate::raft::network::{CallResponse, LeaderCall, QuorumRequest, QuorumResponse};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Takes encoded events without waiting, or refuses them all.
pub(super) type EventSink = Box<dyn Fn(&[String]) -> bool + Send + Sync>;

/// Any node responds to it, with whether it has taken the events.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct AuditEvents(Vec<String>);

impl LeaderRequest for AuditEvents {
    const NAME: &'static str = "AuditEvents";
    type Answer = bool;

    async fn answer(self, controller: &Controller) -> Result<bool, SubmitError> {
        Ok(controller.running.event_sink.get().is_some_and(|sink| sink(&self.0)))
    }
}

impl Controller {
    /// Makes this node take the events of dedicated controllers. Only the first call counts.
    pub fn take_audit_events(&self, sink: EventSink) {
        self.running.event_sink.get_or_init(|| sink);
    }

    /// Returns whether the broker is known to have taken the events.
    pub fn send_audit_events(&self, broker: i32, events: Vec<String>) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Ok(target) = u64::try_from(broker) else { return false };
            let Some(node) = self.running.members.get(target) else { return false };
            let Ok(body) = serde_json::to_vec(&AuditEvents(events)) else { return false };
            let call =
                LeaderCall { name: AuditEvents::NAME.into(), body: body.into(), deadline: TIMEOUT, relayed: true };
            let response = self.running.transport.send(target, &node, QuorumRequest::Call(call), TIMEOUT).await;
            matches!(response, Ok(QuorumResponse::Call(CallResponse { result: Ok(body), .. })) if body == "true")
        })
    }
}
