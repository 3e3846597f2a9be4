//! Aborts the transactions that applications left open when they moved to the other cluster.
//!
//! Their pending offsets would block their groups until they time out, and a late commit would replace the source's.

use bytestring::ByteString;
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::txn::request::TxnFilter;
use goatq_coordinator::txn::state::TxnState;
use goatq_rpc::mirror::MirrorError;
use goatq_runtime::resources::Holder;

use crate::Mirrors;
use crate::link::Link;

impl Mirrors {
    /// Covers the transactions that this broker coordinates. Those of applications that may still run here go on.
    pub(super) async fn abort_left_transactions(&self, link: &Link) -> Result<(), MirrorError> {
        let failure = |error| MirrorError::unavailable(format!("cannot abort the open transactions yet: {error}"));
        let image = self.applied.image();
        let is_carried = |name: &ByteString| {
            link.selects(name) && image.topics.id_of(name).is_none_or(|id| image.topics.mirrors().is_read_only(id))
        };
        let carries_all =
            image.topics.iter().all(|topic| InternalTopic::from_name(&topic.name).is_some() || is_carried(&topic.name));
        let filter = TxnFilter { states: [TxnState::Ongoing].into(), ..TxnFilter::default() };
        for listed in self.txns.list(&filter).await.map_err(failure)? {
            let open = self.txns.describe(&listed.id).await.map_err(failure)?;
            if carries_all || open.partitions.iter().any(|(topic, _)| is_carried(topic)) {
                self.audit.mirror_change(
                    &link.mirror.name,
                    "aborted transaction",
                    &listed.id,
                    "it was open at the reversal",
                );
                self.txns.init(&Holder::default(), &listed.id, open.timeout_ms, None).await.map_err(failure)?;
            }
        }
        Ok(())
    }
}
