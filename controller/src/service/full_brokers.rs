//! Keeps new partitions off brokers that have reported no free space.
//!
//! Free space is not in the metadata. Placement therefore sees a full broker as fenced: it never leads a new partition,
//! and gets a replica only if its rack has no other broker.

use goatq_metadata::{
    decide::{Command, Context, Decision},
    record::BrokerChangeRecord,
    replay::replay,
};

use super::{Controller, SubmitError};

#[derive(Clone)]
struct AvoidingFull<C> {
    command: C,
    full: Vec<i32>,
}

impl<C: Command> Command for AvoidingFull<C> {
    type Response = C::Response;

    fn decide(self, cx: &mut Context<'_>) -> Decision<C::Response> {
        let mut image = cx.image.clone();
        let mut full = cx.image.brokers.unfenced().filter(|broker| self.full.contains(&broker.id));
        let is_hidden = full.all(|broker| {
            let broker_id = broker.id;
            let broker_epoch = broker.epoch;
            let fence = BrokerChangeRecord { broker_id, broker_epoch, fenced: 1, ..BrokerChangeRecord::default() };
            replay(&mut image, &fence.into()).is_ok()
        });
        // If every broker is full, the partitions are created all the same, and take records once there is room.
        let image = if is_hidden && image.brokers.iter().any(|broker| broker.may_lead()) { &image } else { cx.image };
        self.command.decide(&mut Context { image, entropy: &mut *cx.entropy, ..*cx })
    }
}

impl Controller {
    /// Submits a command that places replicas. An assignment by hand may name a full broker.
    pub(super) async fn submit_placing<C: Command>(
        &self,
        command: C,
        is_automatic: bool,
    ) -> Result<C::Response, SubmitError> {
        let full = if is_automatic { self.running.reports.lock().full_brokers() } else { Vec::new() };
        self.submit_here(AvoidingFull { command, full }).await
    }
}
