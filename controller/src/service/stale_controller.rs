//! A deliberate defect: the new controller applies a stale controller's decisions unchanged.

use bytes::Bytes;
use goatq_metadata::{
    decide::{Command, Context, Decision},
    record::MetadataRecord,
};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{Controller, SubmitError, calls::LeaderRequest};

/// Records decided by a stale controller.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Decree(Vec<u8>);

impl Command for Decree {
    type Response = ();

    fn decide(self, _: &mut Context<'_>) -> Decision<()> {
        let records = MetadataRecord::decode_all(self.0.into()).unwrap_or_default();
        Decision { records, response: () }
    }
}

impl LeaderRequest for Decree {
    const NAME: &'static str = "Decree";
    type Answer = ();

    async fn answer(self, controller: &Controller) -> Result<(), SubmitError> {
        controller.submit_here(self).await
    }
}

/// Spawns a task that submits the received records to the current controller.
pub(super) fn resubmit_stale_records(controller: Controller, mut decided: mpsc::UnboundedReceiver<Bytes>) {
    tokio::spawn(async move {
        while let Some(records) = decided.recv().await {
            let sent = controller.submit(Decree(records.to_vec())).await;
            tracing::warn!(?sent, "planted defect: resubmitted a stale controller's decision");
        }
    });
}
