//! DeleteMessage, ChangeMessageVisibility and their batches.

use std::time::Duration;

use goatq_metadata::image::AclOperation;
use goatq_rpc::queue_messages::{APPLIED, LockAction, NOT_LOCKED};
use serde::Deserialize;

use super::done;
use super::receive::MAX_VISIBILITY_SECONDS;
use crate::call::{Call, single, unless_all_failed};
use crate::error::{INVALID_RECEIPT, Result, invalid, missing};
use crate::input::{BatchResults, check_batch, in_range, required, to_json};
use crate::queue::Queue;
use crate::receipt::Receipts;

/// A request for one message, or an entry of a batch.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Entry {
    queue_url: String,
    id: String,
    receipt_handle: String,
    visibility_timeout: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Batch {
    queue_url: String,
    entries: Vec<Entry>,
}

type Intent = fn(&Entry) -> Result<LockAction>;

fn deletion(_: &Entry) -> Result<LockAction> {
    Ok(LockAction::Delete)
}

fn visibility(entry: &Entry) -> Result<LockAction> {
    let seconds = in_range("VisibilityTimeout", entry.visibility_timeout, 0..=MAX_VISIBILITY_SECONDS)?;
    let seconds = seconds.ok_or_else(|| missing("VisibilityTimeout"))?;
    Ok(LockAction::Extend(Duration::from_secs(seconds.unsigned_abs())))
}

pub(super) async fn delete(call: &Call, entry: Entry) -> Result<Vec<u8>> {
    settle_one(call, entry, deletion).await
}

pub(super) async fn change_visibility(call: &Call, entry: Entry) -> Result<Vec<u8>> {
    settle_one(call, entry, visibility).await
}

pub(super) async fn delete_batch(call: &Call, batch: Batch) -> Result<Vec<u8>> {
    settle_batch(call, "DeleteMessageBatch", batch, deletion).await
}

pub(super) async fn change_visibility_batch(call: &Call, batch: Batch) -> Result<Vec<u8>> {
    settle_batch(call, "ChangeMessageVisibilityBatch", batch, visibility).await
}

async fn settle_one(call: &Call, entry: Entry, intent: Intent) -> Result<Vec<u8>> {
    let queue = call.queue(&entry.queue_url).await?;
    required("ReceiptHandle", &entry.receipt_handle)?;
    single(settle(call, &queue, &[entry], intent).await?)?.and_then(|()| done())
}

async fn settle_batch(
    call: &Call,
    action: &str,
    Batch { queue_url, entries }: Batch,
    intent: Intent,
) -> Result<Vec<u8>> {
    let queue = call.queue(&queue_url).await?;
    check_batch(action, entries.iter().map(|entry| &*entry.id))?;
    let results = settle(call, &queue, &entries, intent).await?;
    to_json(&BatchResults::new(entries.iter().map(|entry| &*entry.id), results))
}

/// Fails as a whole if no leader has responded, so that the SDK retries.
async fn settle(call: &Call, queue: &Queue, entries: &[Entry], intent: Intent) -> Result<Vec<Result<()>>> {
    call.require_on_queue(AclOperation::Read, queue)?;
    queue.check_writable()?;
    let receipts = Receipts { key: call.sqs.receipt_key().await?, topic_id: queue.topic_id, queue: &queue.name };
    let mut changes = Vec::new();
    let mut results = Vec::new();
    for entry in entries {
        let handle = &entry.receipt_handle;
        let forged = || {
            INVALID_RECEIPT
                .because(format!("The input receipt handle \"{handle:.200}\" is not a valid receipt handle."))
        };
        let change = receipts.parse(handle).ok_or_else(forged).and_then(|receipt| Ok((receipt, intent(entry)?)));
        results.push(change.map(|change| changes.push(change)));
    }
    let outcomes = unless_all_failed(call.change(queue, changes).await)?;
    for ((result, entry), outcome) in results.iter_mut().zip(entries).filter(|(it, _)| it.is_ok()).zip(outcomes) {
        *result = outcome.and_then(|outcome| match outcome {
            APPLIED => Ok(()),
            NOT_LOCKED => Err(invalid(
                "ReceiptHandle",
                &entry.receipt_handle,
                "Message does not exist or is not available for visibility timeout change",
            )),
            _ => Err(invalid("ReceiptHandle", &entry.receipt_handle, "The receipt handle has expired")),
        });
    }
    Ok(results)
}
