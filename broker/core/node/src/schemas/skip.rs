//! Skips the ids that another cluster may have given out last.
//!
//! A forced promotion sets a floor in the metadata. The leader writes it to `_schemas` at once, where backups and
//! mirrors carry it on, and at the latest before its next change.

use std::time::Duration;

use goatq_config::schemas::TOPIC;
use goatq_metadata::decide::mirrors::reversal::{has_unreadable_id_floor, schema_id_floor};
use goatq_partition::{AppendPermit, Writer};
use goatq_registry::Record;
use tokio::time::{sleep, timeout};

use super::replay::Snapshot;
use super::write::build_batch;
use super::{Schemas, Unavailable, locate};

const WAIT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl Schemas {
    fn due_skips(&self, snapshot: &Snapshot) -> Vec<Record> {
        schema_id_floor(&self.parts.applied.image()).map_or(Vec::new(), |floor| snapshot.registry.skip_ids(floor))
    }

    /// Returns whether it has appended the floor. The caller has the turn, and a snapshot of the whole log.
    pub(super) fn skip_ids(&self, permit: &AppendPermit, snapshot: &Snapshot) -> Result<bool, Unavailable> {
        if has_unreadable_id_floor(&self.parts.applied.image()) {
            return Err(Unavailable::new("the lowest free schema id is unreadable; see `goatq cluster doctor`"));
        }
        let records = self.due_skips(snapshot);
        if records.is_empty() {
            return Ok(false);
        }
        let now_ms = self.parts.clock.wall_ms();
        let batch = build_batch(&records, now_ms).map_err(Unavailable::new)?;
        self.ownership.lock().written = Some(permit.topic_id());
        let appended = permit.append_internal(batch, None, now_ms);
        appended.map(|_| true).map_err(|error| Unavailable::new(format_args!("cannot write to {TOPIC}: {error}")))
    }

    pub(super) async fn skip_ids_if_leader(&self, snapshot: &Snapshot) {
        if self.is_enabled()
            && !self.due_skips(snapshot).is_empty()
            && let Ok(Some(location)) = locate(&self.parts.applied.image())
            && let Ok(partition) = self.led_partition(location.leadership)
            && self.refusal(&partition, snapshot).await.is_none()
            && let Ok(permit) = partition.permit(Writer::Internal).await
            && let Ok(_turn) = self.turn.try_lock()
            && snapshot.history == Some(location.history)
            && partition.log_end_offset() == snapshot.next_offset
            && let Err(Unavailable(error)) = self.skip_ids(&permit, snapshot)
        {
            tracing::debug!(error, "cannot skip schema ids yet");
        }
    }

    /// Waits a moment for the leader to write the floor.
    pub async fn await_skipped_ids(&self) {
        let skipped = async {
            while self.is_enabled()
                && schema_id_floor(&self.parts.applied.image()).is_some()
                && self.current().await.is_ok_and(|it| it.history.is_some() && !self.due_skips(&it).is_empty())
            {
                sleep(CHECK_INTERVAL).await;
            }
        };
        let _ = timeout(WAIT, skipped).await;
    }
}
