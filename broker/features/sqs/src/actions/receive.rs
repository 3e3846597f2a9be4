//! ReceiveMessage.

use std::collections::BTreeMap;
use std::time::Duration;

use goatq_config::queue::headers::{self, DLQ_GROUP, DLQ_SENT};
use goatq_metadata::image::AclOperation;
use goatq_protocol::record::RecordView;
use goatq_rpc::queue_messages::{DeliveredRecord, MAX_RECORDS, QueueMessagesResponse, ReceiveTerms};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::resources::{Lease, Resource};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout_at};

use super::done;
use super::send::sequence_number;
use crate::call::Call;
use crate::error::{OVER_LIMIT, Result, UNSUPPORTED};
use crate::http::MAX_THROTTLE_WAIT;
use crate::input::{check_token, in_range, to_json};
use crate::message_attributes::{self, JsonAttribute};
use crate::queue::Queue;
use crate::receipt::{Receipt, Receipts};
use crate::record::{self, field};
use crate::text::{as_text, fingerprint, is_token, md5_hex};

pub(super) const MAX_VISIBILITY_SECONDS: i64 = 43_200;
const MAX_RESPONSE_BYTES: i32 = 4 << 20;
/// A waiting poll, without its connection and the strings of its request.
const POLL_BYTES: usize = 2 << 10;
/// The backoff of a long poll that was woken, but found no message.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(1, 100);

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Receive {
    queue_url: String,
    attribute_names: Option<Vec<String>>,
    message_system_attribute_names: Option<Vec<String>>,
    message_attribute_names: Option<Vec<String>>,
    max_number_of_messages: Option<i64>,
    visibility_timeout: Option<i64>,
    wait_time_seconds: Option<i64>,
    receive_request_attempt_id: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Received {
    messages: Vec<Message>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    message_id: String,
    receipt_handle: String,
    #[serde(rename = "MD5OfBody")]
    body_digest: String,
    body: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'static str, String>,
    #[serde(rename = "MD5OfMessageAttributes", skip_serializing_if = "Option::is_none")]
    attributes_digest: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    message_attributes: BTreeMap<String, JsonAttribute>,
}

/// The steps are boxed, so that they take no memory while the poll waits.
pub(super) async fn receive(call: &Call, request: Receive) -> Result<Vec<u8>> {
    let queue = Box::pin(call.queue(&request.queue_url)).await?;
    let terms = request.terms(call, &queue)?;
    let wait_seconds = in_range("WaitTimeSeconds", request.wait_time_seconds, 0..=20)?;
    let wait = Duration::from_millis(wait_seconds.map_or(queue.sqs.receive_wait_ms, |it| it.unsigned_abs() * 1_000));
    let deadline = Instant::now() + wait;
    let key = Box::pin(call.sqs.receipt_key()).await?;
    let receipts = Receipts { key, topic_id: queue.topic_id, queue: &queue.name };
    let mut lease = None;
    for misses in 0.. {
        if !call.user.throttle_time().is_zero() && !Box::pin(wait_for_quota(call, deadline)).await? {
            break;
        }
        let taken = Box::pin(call.take(&queue, &terms)).await?;
        if !taken.delivered.is_empty() {
            return Box::pin(request.respond(call, &queue, (&receipts, terms.holder), &taken)).await;
        }
        if taken.is_limited && wait.is_zero() {
            return Err(OVER_LIMIT.because("The queue has as many messages in flight as it may; delete some."));
        }
        if lease.is_none() && !wait.is_zero() {
            lease = Some(request.admit_poll(call)?);
        }
        let waiting = async {
            if misses > 0 {
                sleep(BACKOFF.delay_after(misses - 1)).await;
            }
            call.wait_for_messages(&queue).await;
        };
        let stopping = &call.sqs.node.fetch.stopping;
        if Instant::now() >= deadline
            || !matches!(timeout_at(deadline, stopping.run_until_cancelled(waiting)).await, Ok(Some(())))
        {
            break;
        }
        call.check_key()?;
    }
    done()
}

/// Returns whether the user's throttle time has ended. Workers such as Celery's exit if a receive fails. A short poll
/// waits too, so that its client does not spin.
async fn wait_for_quota(call: &Call, deadline: Instant) -> Result<bool> {
    let deadline = deadline.max(Instant::now() + MAX_THROTTLE_WAIT);
    let throttled = call.sqs.node.fetch.stopping.run_until_cancelled(sleep(call.user.throttle_time()));
    let has_ended = matches!(timeout_at(deadline, throttled).await, Ok(Some(())));
    call.check_key().map(|()| has_ended)
}

impl Receive {
    /// Takes the memory for waiting. Each client may have one poll in a full pool.
    fn admit_poll(&self, call: &Call) -> Result<Lease> {
        let lists = [&self.attribute_names, &self.message_system_attribute_names, &self.message_attribute_names];
        let strings =
            lists.into_iter().flatten().flatten().chain(&self.receive_request_attempt_id).chain([&self.queue_url]);
        let bytes = POLL_BYTES + strings.map(|text| 2 * size_of::<String>() + text.len()).sum::<usize>();
        let pool = call.sqs.pool(Resource::Queues);
        let holder = call.holder();
        let first = || (pool.held_by(&holder) == 0).then(|| pool.force(&holder, bytes));
        pool.try_lease(&holder, bytes).or_else(first).ok_or_else(|| call.sqs.refuse(Resource::Queues, bytes))
    }

    fn terms(&self, call: &Call, queue: &Queue) -> Result<ReceiveTerms> {
        call.require_on_queue(AclOperation::Read, queue)?;
        queue.check_writable()?;
        if queue.group.single_active_consumer {
            return Err(UNSUPPORTED.because("The queue has a single active consumer, which needs a Kafka session."));
        }
        let max_records = in_range("MaxNumberOfMessages", self.max_number_of_messages, 1..=MAX_RECORDS as i64)?;
        let visibility = in_range("VisibilityTimeout", self.visibility_timeout, 0..=MAX_VISIBILITY_SECONDS)?;
        let attempt = self.receive_request_attempt_id.as_ref().filter(|_| queue.is_fifo());
        check_token("ReceiveRequestAttemptId", attempt)?;
        let holder = match attempt {
            Some(id) => fingerprint(format!("{id} {}", call.user.channel.principal).as_bytes()),
            None => call.sqs.random(),
        };
        Ok(ReceiveTerms {
            holder: i128::from_be_bytes(holder) as i64,
            is_repeatable: attempt.is_some(),
            keeps_order: queue.is_fifo(),
            max_records: max_records.unwrap_or(1) as i32,
            max_bytes: MAX_RESPONSE_BYTES,
            lock_ms: visibility.map_or(queue.visibility_ms(), |seconds| seconds * 1_000),
        })
    }

    async fn respond(
        &self,
        call: &Call,
        queue: &Queue,
        (receipts, holder): (&Receipts<'_>, i64),
        taken: &QueueMessagesResponse,
    ) -> Result<Vec<u8>> {
        let partition = taken.partition;
        let mut messages = Vec::new();
        let records = call.decode(taken).await?;
        let mut deliveries = Vec::from_iter(records.iter().zip(&taken.delivered));
        if queue.is_fifo() {
            // SQS returns one group after another, and the groups that have failed last.
            deliveries.sort_by_key(|(record, _)| {
                let first = records.iter().zip(&taken.delivered).find(|(first, _)| first.key == record.key);
                first.map(|(_, delivery)| (delivery.deliveries > 1, delivery.offset))
            });
        }
        for (record, delivery) in deliveries {
            let (body, attributes) = record::content(record, |name| self.wants_attribute(name));
            messages.push(Message {
                message_id: field(record, record::MESSAGE_ID)
                    .map_or_else(|| queue.position_id(partition, record.offset), str::to_owned),
                receipt_handle: receipts.handle(Receipt { partition, offset: record.offset, holder }),
                body_digest: md5_hex(body.as_bytes()),
                body,
                attributes: self.system_attributes(call, queue, record, delivery),
                attributes_digest: message_attributes::digest(&attributes),
                message_attributes: attributes.into_iter().map(|(name, it)| (name, it.into_json())).collect(),
            });
        }
        to_json(&Received { messages })
    }

    fn wants_attribute(&self, name: &str) -> bool {
        self.message_attribute_names.iter().flatten().any(|wanted| {
            matches!(&**wanted, "All" | "*")
                || wanted.strip_suffix(".*").map_or(wanted == name, |prefix| name.starts_with(prefix))
        })
    }

    fn system_attributes(
        &self,
        call: &Call,
        queue: &Queue,
        record: &RecordView,
        delivery: &DeliveredRecord,
    ) -> BTreeMap<&'static str, String> {
        let wanted = || self.attribute_names.iter().chain(&self.message_system_attribute_names).flatten();
        let header = |name| field(record, name).map(str::to_owned);
        // The group of a record from a Kafka producer is its key, where that orders it.
        let key =
            || record.key.as_deref().filter(|_| queue.group.key_order).and_then(as_text).filter(|key| is_token(key));
        let number = |name| field(record, name)?.parse::<i64>().ok();
        // A dead letter continues its count and, except in a FIFO queue, keeps its time.
        let receives =
            || headers::earlier_receives(record.headers()).unwrap_or(0).saturating_add(delivery.deliveries.into());
        let sent_ms = || number(DLQ_SENT).filter(|_| !queue.is_fifo()).unwrap_or(record.timestamp);
        let all: [(_, &dyn Fn() -> Option<String>); 9] = [
            ("ApproximateFirstReceiveTimestamp", &|| Some(delivery.first_received_ms.to_string())),
            ("ApproximateReceiveCount", &|| Some(receives().to_string())),
            ("AWSTraceHeader", &|| header(record::TRACE)),
            ("DeadLetterQueueSourceArn", &|| field(record, DLQ_GROUP).map(|source| call.arn(source))),
            ("MessageDeduplicationId", &|| {
                header(record::DEDUPLICATION_ID).or_else(|| header(headers::MESSAGE_ID).filter(|_| queue.is_fifo()))
            }),
            ("MessageGroupId", &|| header(record::GROUP_ID).or_else(|| key().map(str::to_owned))),
            ("SenderId", &|| Some(header(record::SENDER).unwrap_or_else(|| call.sqs.account_id.clone()))),
            ("SentTimestamp", &|| Some(sent_ms().to_string())),
            ("SequenceNumber", &|| queue.is_fifo().then(|| sequence_number(record.offset))),
        ];
        let selected = all.into_iter().filter(|(name, _)| wanted().any(|it| it == "All" || it == name));
        selected.filter_map(|(name, value)| Some((name, value()?))).collect()
    }
}
