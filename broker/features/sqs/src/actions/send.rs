//! SendMessage and SendMessageBatch.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_config::queue::headers;
use goatq_metadata::image::{AclOperation, ResourceType};
use serde::{Deserialize, Serialize};

use crate::call::{Call, single, unless_all_failed};
use crate::error::{BATCH_TOO_LONG, INVALID_CONTENTS, INVALID_PARAMETER, Result, UNSUPPORTED, invalid, missing};
use crate::input::{BatchResults, check_batch, check_token, in_range, required, to_json};
use crate::message_attributes::{self, JsonAttribute, STRING};
use crate::queue::Queue;
use crate::record::{self, Outgoing};
use crate::text::{is_allowed, md5_hex, sha256_hex, uuid};

const MAX_BATCH_BYTES: usize = 1 << 20;
const MAX_TRACE_BYTES: usize = 4 << 10;
const WRONG_QUEUE_TYPE: &str = "The request include parameter that is not valid for this queue type";

/// A SendMessage request, or an entry of a batch.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Message {
    queue_url: String,
    id: String,
    message_body: String,
    delay_seconds: Option<i64>,
    message_attributes: Option<BTreeMap<String, JsonAttribute>>,
    message_system_attributes: Option<BTreeMap<String, JsonAttribute>>,
    message_deduplication_id: Option<String>,
    message_group_id: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Batch {
    queue_url: String,
    entries: Vec<Message>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Sent {
    message_id: String,
    #[serde(rename = "MD5OfMessageBody")]
    body_digest: String,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_digest: Option<String>,
    #[serde(rename = "MD5OfMessageSystemAttributes", skip_serializing_if = "Option::is_none")]
    system_attributes_digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sequence_number: Option<String>,
    /// What the message counts towards the size of a batch.
    #[serde(skip)]
    size: usize,
}

pub(super) fn sequence_number(offset: i64) -> String {
    // Twenty digits, as in SQS, so that the numbers also sort as text.
    format!("1{offset:019}")
}

pub(super) async fn send(call: &Call, message: Message) -> Result<Vec<u8>> {
    let queue = open(call, &message.queue_url).await?;
    message.check_fifo(&queue)?;
    to_json(&single(store(call, &queue, vec![message.prepare(call, &queue)]).await?)??)
}

pub(super) async fn send_batch(call: &Call, Batch { queue_url, mut entries }: Batch) -> Result<Vec<u8>> {
    let queue = open(call, &queue_url).await?;
    let ids: Vec<_> = entries.iter_mut().map(|entry| std::mem::take(&mut entry.id)).collect();
    check_batch("SendMessageBatch", ids.iter().map(String::as_str))?;
    if queue.is_fifo() && entries.iter().any(|entry| entry.message_group_id.is_none()) {
        // SQS has another code for this in a batch.
        return Err(INVALID_PARAMETER.because(missing("MessageGroupId").message));
    }
    entries.iter().try_for_each(|entry| entry.check_fifo(&queue))?;
    let mut prepared = Vec::new();
    let mut size = 0;
    for entry in entries {
        let body_size = entry.message_body.len();
        let result = entry.prepare(call, &queue);
        size += result.as_ref().map_or(body_size, |(_, sent)| sent.size);
        prepared.push(result);
    }
    if size > MAX_BATCH_BYTES {
        let message =
            format!("Batch requests cannot be longer than {MAX_BATCH_BYTES} bytes. You have sent {size} bytes.");
        return Err(BATCH_TOO_LONG.because(message));
    }
    to_json(&BatchResults::new(ids.iter().map(String::as_str), store(call, &queue, prepared).await?))
}

async fn open(call: &Call, url: &str) -> Result<Arc<Queue>> {
    let queue = call.queue(url).await?;
    call.require(AclOperation::Write, ResourceType::Topic, &queue.topic)?;
    queue.check_writable().map(|()| queue)
}

/// Appends the valid messages. Fails as a whole if the brokers stored none, because few clients look for failed entries.
async fn store(call: &Call, queue: &Queue, prepared: Vec<Result<(Outgoing, Sent)>>) -> Result<Vec<Result<Sent>>> {
    let mut records = Vec::new();
    let mut results = Vec::new();
    for entry in prepared {
        results.push(entry.map(|(record, sent)| {
            records.push(record);
            sent
        }));
    }
    let mut offsets = call.append(queue, &records).await?;
    // A leader refuses a whole batch for one invalid record.
    for (offset, record) in offsets.iter_mut().zip(records.chunks(1)) {
        if records.len() > 1 && offset.as_ref().is_err_and(|error| error.kind == INVALID_PARAMETER) {
            *offset = call.append(queue, record).await.and_then(single).flatten();
        }
    }
    let offsets = unless_all_failed(offsets)?;
    for (result, offset) in results.iter_mut().filter(|result| result.is_ok()).zip(offsets) {
        match (result.as_mut(), offset) {
            (Ok(sent), Ok(offset)) => sent.sequence_number = queue.is_fifo().then(|| sequence_number(offset)),
            (_, Err(error)) => *result = Err(error),
            (Err(_), Ok(_)) => {}
        }
    }
    Ok(results)
}

impl Message {
    /// Checks what fails a whole batch.
    fn check_fifo(&self, queue: &Queue) -> Result<()> {
        if !queue.is_fifo() {
            Ok(())
        } else if self.message_group_id.is_none() {
            Err(missing("MessageGroupId"))
        } else if self.message_deduplication_id.is_none() && !queue.sqs.deduplicates_content {
            Err(INVALID_PARAMETER.because(
                "The queue should either have ContentBasedDeduplication enabled or MessageDeduplicationId provided \
                 explicitly",
            ))
        } else if queue.records.deduplication_window_ms == 0 {
            Err(UNSUPPORTED.because("The FIFO queue's topic needs queue.enable and a queue.deduplication.window.ms."))
        } else {
            Ok(())
        }
    }

    fn prepare(mut self, call: &Call, queue: &Queue) -> Result<(Outgoing, Sent)> {
        if !is_allowed(required("MessageBody", &self.message_body)?) {
            return Err(INVALID_CONTENTS.because("The message has a character that XML forbids; encode it in Base64."));
        }
        let attributes = message_attributes::parse(self.message_attributes.take().unwrap_or_default())?;
        let (size, limit) =
            (self.message_body.len() + message_attributes::size(&attributes), queue.sqs.max_message_bytes);
        if size > limit {
            let message =
                format!("One or more parameters are invalid. Reason: Message must be shorter than {limit} bytes.");
            return Err(INVALID_PARAMETER.because(message));
        }
        let mut record = Outgoing::default();
        let sent = Sent {
            message_id: uuid(call.sqs.random()),
            body_digest: md5_hex(self.message_body.as_bytes()),
            attributes_digest: message_attributes::digest(&attributes),
            system_attributes_digest: self.add_trace(call, &mut record)?,
            sequence_number: None,
            size,
        };
        record.add_attributes(attributes, call.now_ms())?;
        record.add(record::MESSAGE_ID, sent.message_id.clone());
        record.add(record::SENDER, call.user.channel.principal.clone());
        self.add_delay(queue, &mut record)?;
        self.add_ids(queue, &mut record)?;
        record.address_to(queue);
        record.value = self.message_body.into();
        Ok((record, sent))
    }

    /// Returns the digest of the system attributes.
    fn add_trace(&mut self, call: &Call, record: &mut Outgoing) -> Result<Option<String>> {
        let attributes = message_attributes::parse(self.message_system_attributes.take().unwrap_or_default())?;
        for (name, attribute) in &attributes {
            if name != "AWSTraceHeader" || attribute.data_type != STRING || attribute.value.len() > MAX_TRACE_BYTES {
                let reason = format_args!("The only one is AWSTraceHeader, a String of up to {MAX_TRACE_BYTES} bytes");
                return Err(invalid("MessageSystemAttributes", name, reason));
            }
            record.add(record::TRACE, attribute.value.clone());
        }
        // A proxy may have added the header, so one that is too long does not fail the send.
        if let Some(trace) = call.trace.as_ref().filter(|it| attributes.is_empty() && it.len() <= MAX_TRACE_BYTES) {
            record.add(record::TRACE, trace.clone());
        }
        Ok(message_attributes::digest(&attributes))
    }

    fn add_delay(&self, queue: &Queue, record: &mut Outgoing) -> Result<()> {
        match in_range("DelaySeconds", self.delay_seconds, 0..=900)? {
            Some(seconds @ 1..) if queue.is_fifo() => return Err(invalid("DelaySeconds", seconds, WRONG_QUEUE_TYPE)),
            _ if queue.is_fifo() => {}
            // A later change of a standard queue's delay does not apply to this message.
            own => {
                record.add(headers::DELAY, own.map_or(queue.records.delay_ms, |seconds| seconds * 1_000).to_string())
            }
        }
        Ok(())
    }

    fn add_ids(&self, queue: &Queue, record: &mut Outgoing) -> Result<()> {
        let group = &self.message_group_id;
        let copy = &self.message_deduplication_id;
        check_token("MessageGroupId", group.as_ref())?;
        check_token("MessageDeduplicationId", copy.as_ref())?;
        if let Some(group) = group {
            record.key = Some(group.clone().into());
            record.add(record::GROUP_ID, group.clone());
        }
        if !queue.is_fifo() {
            return copy.as_ref().map_or(Ok(()), |id| Err(invalid("MessageDeduplicationId", id, WRONG_QUEUE_TYPE)));
        }
        let id = copy.clone().unwrap_or_else(|| sha256_hex(self.message_body.as_bytes()));
        let scoped = match group.as_ref().filter(|_| queue.sqs.deduplication_scope == "messageGroup") {
            Some(group) => sha256_hex(format!("{group} {id}").as_bytes()),
            None => id.clone(),
        };
        record.add(record::DEDUPLICATION_ID, id);
        record.add(headers::MESSAGE_ID, scoped);
        Ok(())
    }
}
