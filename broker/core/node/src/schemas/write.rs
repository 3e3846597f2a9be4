//! Makes changes on the leader of `_schemas`.
//!
//! A change is appended only at the offset of the state that it was decided on. That state therefore has every id that
//! the log can ever commit before it, and no id gets two schemas.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_config::schemas::{LISTENER, TOPIC};
use goatq_partition::{AppendPermit, InternalAppendError, Partition, Writer};
use goatq_protocol::record::{BatchBuilder, BatchOptions, BuildError, NewRecord, RecordHeader};
use goatq_registry::{Outcome, Record, Response};
use tokio::time::timeout;

use super::replay::{Snapshot, WRITER_HEADER};
use super::serve::STORE_ERROR;
use super::{Call, Leadership, Schemas, Unavailable, WriteError};

/// How long other changes wait while one is decided. A slower one then loses its turn, and is decided again if the
/// state has changed.
const TURN: Duration = Duration::from_millis(50);
/// The turn for deciding again. If it were short too, each commit would make all other slow changes start over.
const REPEATED_TURN: Duration = Duration::from_secs(2);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Confluent's code for a change that the mode does not permit.
const NOT_PERMITTED: i32 = 42205;

pub(super) const COMPACT_REMEDY: &str = "Run `goatq topic alter _schemas -c cleanup.policy=compact`";

impl Schemas {
    /// Decides a change, and responds once its records are committed.
    pub fn write<'a>(
        self: &'a Arc<Self>,
        leadership: Leadership,
        call: &'a Call,
    ) -> Pin<Box<dyn Future<Output = Result<Response, WriteError>> + Send + 'a>> {
        Box::pin(async move {
            let request = match call.parse() {
                Ok(request) => request,
                Err(response) => return Ok(response),
            };
            let mut turn_length = TURN;
            loop {
                let mut turn = self.turn.lock().await;
                let partition = self.led_partition(leadership)?;
                if !partition.is_mirrored() {
                    committed(&partition, partition.log_end_offset(), leadership).await?;
                }
                let snapshot = self.current().await?;
                let mut deciding = pin!(self.evaluate(snapshot.clone(), &call.caller, &request));
                let outcome = if let Ok(outcome) = timeout(turn_length, &mut deciding).await {
                    outcome
                } else {
                    drop(turn);
                    turn_length = REPEATED_TURN;
                    let outcome = deciding.await;
                    turn = self.turn.lock().await;
                    outcome
                };
                if outcome.records.is_empty() {
                    return Ok(outcome.response);
                }
                if let Some(refusal) = self.refusal(&partition, &snapshot).await {
                    return Ok(refusal);
                }
                let permit = partition.permit(Writer::Internal).await.map_err(Unavailable::new)?;
                let is_same_log = snapshot.history.is_some_and(|history| history.topic_id == leadership.topic_id);
                if is_same_log && self.led_partition(leadership)?.log_end_offset() == snapshot.next_offset {
                    if self.skip_ids(&permit, &snapshot)? {
                        continue;
                    }
                    let response = self.append(permit, leadership, snapshot.next_offset, call, outcome).await;
                    drop(turn);
                    return response;
                }
                drop((permit, turn));
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
    }

    /// Returns why this registry must not write the topic.
    pub(super) async fn refusal(&self, partition: &Partition, snapshot: &Snapshot) -> Option<Response> {
        let (code, message) = if partition.is_mirrored() {
            let remedy = "Make changes on the source, or wait until the mirror is promoted or the restore has ended";
            (NOT_PERMITTED, format!("The registry is read-only while a mirror or a restore writes {TOPIC}. {remedy}"))
        } else if partition.config().delete {
            (STORE_ERROR, format!("Retention could delete the schemas in {TOPIC}. {COMPACT_REMEDY}"))
        } else if !snapshot.is_owned && snapshot.next_offset > 0 && self.is_other_registry_running().await {
            let remedy = format!("Stop it and retry, or send changes to it and unset {LISTENER}");
            (NOT_PERMITTED, format!("Another schema registry writes {TOPIC}, so this one is read-only. {remedy}"))
        } else {
            return None;
        };
        Some(Response::error(code, message))
    }

    async fn append(
        &self,
        permit: AppendPermit,
        leadership: Leadership,
        offset: i64,
        call: &Call,
        outcome: Outcome,
    ) -> Result<Response, WriteError> {
        let now_ms = self.parts.clock.wall_ms();
        let batch = build_batch(&outcome.records, now_ms).map_err(Unavailable::new)?;
        self.ownership.lock().written = Some(leadership.topic_id);
        let appended = match permit.append_internal(batch, None, now_ms) {
            Ok(appended) => appended,
            Err(InternalAppendError::Invalid(reason)) => {
                let message = format!("Cannot write to {TOPIC}: {reason}. Raise the topic's max.message.bytes");
                return Ok(Response::error(STORE_ERROR, message));
            }
            Err(InternalAppendError::NotLeader) => {
                let reason = format!("{TOPIC} has too few in-sync replicas, or its leader is changing");
                return Err(Unavailable(reason).into());
            }
            Err(error) => return Err(WriteError::Unknown(format!("cannot write to {TOPIC}: {error}"))),
        };
        let partition = Arc::clone(&permit);
        drop(permit);
        // From here on the change can take effect, whether or not the caller learns of it.
        if let Some(change) = &outcome.change {
            self.audit_change(&call.caller, change);
        }
        if (appended.base_offset, appended.leader_epoch) != (offset, leadership.epoch) {
            return Err(WriteError::Unknown(format!("another client wrote to {TOPIC} at the same time")));
        }
        committed(&partition, appended.last_offset + 1, leadership).await.map_err(|it| WriteError::Unknown(it.0))?;
        Ok(outcome.response)
    }
}

/// Waits until the records below `end` are committed.
async fn committed(partition: &Partition, end: i64, leadership: Leadership) -> Result<(), Unavailable> {
    match timeout(COMMIT_TIMEOUT, partition.wait_committed(end - 1, leadership.epoch)).await {
        Ok(result) => result.map_err(|error| Unavailable::new(format_args!("{TOPIC}: {error}"))),
        Err(_) => Err(Unavailable::new(format_args!("the replicas of {TOPIC} have not stored its last records"))),
    }
}

pub(super) fn build_batch(records: &[Record], timestamp: i64) -> Result<Bytes, BuildError> {
    let headers = &[RecordHeader { key: Bytes::from_static(WRITER_HEADER.as_bytes()), value: Some(Bytes::new()) }];
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for Record { key, value } in records {
        builder.push(NewRecord { timestamp, key: Some(key), value: value.as_deref(), headers })?;
    }
    builder.build()
}
