//! Clients of the SQS API, which share the queue with Kafka's. Each request goes to a random node.
//!
//! Their deliveries follow the same rules as the other workers'. In addition, a confirmed change of visibility holds
//! under any leader, and every node accepts every receipt handle.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Buf;
use rand::RngExt;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use turmoil::net::TcpStream;

use super::worker::{Delivery, Recipient};
use super::{Job, LOCK_MS, QueueLoad};
use crate::machine::host;
use goatq_traffic::client::Client;
use goatq_traffic::history::Value;
use goatq_traffic::random_sleep;
use goatq_traffic::share_consumer::GROUP;

const PORT: u16 = 9324;
pub(crate) const SETTINGS: [(&str, &str); 2] =
    [("sqs.listener", "0.0.0.0:9324"), ("http.login.listener.name", "PLAINTEXT")];
/// Bodies are text, so their values are too.
pub(crate) const SENDER: u32 = u32::from_be_bytes(*b"sqs:");
/// Shorter than a node's retries, so that clients also abandon requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
const EXTENSION_MS: i64 = 4_000;
/// The errors that a correct request can get.
const EXPECTED_ERRORS: [&str; 6] = [
    "ServiceUnavailable",
    "QueueDoesNotExist",
    "is not available for visibility timeout change",
    "receipt handle has expired",
    "is read-only",
    "follows a mirror's source",
];

/// Sends a request for the queue. Returns whether it succeeded, and the response.
pub(super) async fn exchange(node: i32, action: &str, mut body: Json) -> Option<(bool, Json)> {
    body["QueueUrl"] = GROUP.into();
    let body = body.to_string();
    let mut stream = TcpStream::connect((host(node), PORT)).await.ok()?;
    let head = format!("X-Amz-Target: AmazonSQS.{action}\r\nContent-Length: {}\r\nConnection: close", body.len());
    stream.write_all(format!("POST / HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).await.ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await.ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    Some((head.starts_with("HTTP/1.1 200"), serde_json::from_str::<Json>(body).ok()?))
}

impl QueueLoad {
    /// Returns the response if the request succeeded. Otherwise it may still have had its effect.
    async fn call(&self, client: &mut Client, action: &str, body: Json, limit: Duration) -> Option<Json> {
        let node = client.random_node();
        let (is_success, response) = timeout(limit, exchange(node, action, body.clone())).await.ok()??;
        let shared = &self.shared;
        shared
            .history
            .borrow_mut()
            .trace
            .note(shared.now(), format_args!("{action} {body} at node {node}: {response}"));
        if !is_success && !EXPECTED_ERRORS.iter().any(|error| response.to_string().contains(error)) {
            // The handles of a deleted topic end with it.
            if !(self.shape.restores && response.to_string().contains("ReceiptHandleIsInvalid")) {
                self.violation(format!("{action} at node {node} failed with {response}"));
            }
        }
        is_success.then_some(response)
    }

    pub(super) async fn send_through_sqs(&self, mut client: Client) {
        for number in (0..10_000).take_while(|_| self.shape.has_sqs && !self.shared.draining()) {
            let (busy, body) = (self.enter().await, format!("sqs:{number:04}"));
            let value = Value::from_bytes(body.as_bytes()).expect("the body has eight bytes");
            self.history.borrow_mut().jobs.insert(value, Job::PLAIN);
            if self.call(&mut client, "SendMessage", json!({ "MessageBody": body }), REQUEST_TIMEOUT).await.is_some() {
                self.history.borrow_mut().produced.insert(value);
            }
            drop(busy);
            random_sleep(&mut client.rng, 300).await;
        }
    }

    pub(super) async fn work_through_sqs(&self, worker: u32, mut client: Client) {
        for round in 0..u64::MAX {
            let (busy, requested_ms) = (self.enter().await, self.shared.env.wall_ms());
            let request = json!({
                "MaxNumberOfMessages": client.rng.random_range(1..=4),
                "VisibilityTimeout": (LOCK_MS + 999) / 1_000,
                "WaitTimeSeconds": client.rng.random_range(0..=2),
                "AttributeNames": ["ApproximateReceiveCount"],
            });
            let is_impatient = !self.shared.draining() && client.rng.random_bool(0.15);
            let limit =
                if is_impatient { Duration::from_millis(client.rng.random_range(1..100)) } else { REQUEST_TIMEOUT };
            let response = self.call(&mut client, "ReceiveMessage", request, limit).await.unwrap_or_default();
            let messages = response["Messages"].as_array().map_or(&[][..], Vec::as_slice);
            let member = format!("sqs-{worker}-{round}");
            let mut held = Vec::new();
            for message in messages {
                let checked = parse(message).ok_or_else(|| "in a malformed message".to_owned()).and_then(|delivery| {
                    held.push((delivery, &message["ReceiptHandle"]));
                    self.on_delivery(Recipient { worker, member: &member, is_resumed: false }, delivery, requested_ms)
                });
                checked.unwrap_or_else(|rule| self.violation(format!("{member} got {message} {rule}")));
            }
            random_sleep(&mut client.rng, 30).await;
            self.history.borrow_mut().holds.retain(|(holder, _), _| *holder != worker);
            for (delivery, handle) in held {
                self.settle(&mut client, (&member, delivery, handle), requested_ms + LOCK_MS).await;
            }
            drop(busy);
            random_sleep(&mut client.rng, if messages.is_empty() { 200 } else { 10 }).await;
        }
    }

    /// Deletes, releases or abandons a message whose lock certainly lasts until `until_ms`.
    async fn settle(
        &self,
        client: &mut Client,
        (member, delivery, handle): (&str, Delivery, &Json),
        mut until_ms: i64,
    ) {
        let (Delivery { position, count, value }, now_ms) = (delivery, || self.shared.env.wall_ms());
        let change = |seconds: i64| json!({ "ReceiptHandle": handle, "VisibilityTimeout": seconds });
        let chance = if self.shared.draining() { 100 } else { client.rng.random_range(0..100) };
        if chance < 6 {
            let (sent_ms, request) = (now_ms(), change(EXTENSION_MS / 1_000));
            let response = self.call(client, "ChangeMessageVisibility", request, REQUEST_TIMEOUT).await;
            if response.is_some() && now_ms() < until_ms {
                until_ms = sent_ms + EXTENSION_MS;
                self.history.borrow_mut().locks.insert(position, (member.to_owned(), until_ms));
            }
            // The worker outlasts its first lock, and sometimes the second.
            sleep(Duration::from_millis(client.rng.random_range(3_000..4_500))).await;
        } else if chance < 10 {
            return;
        }
        let releases = self.history.borrow().jobs[&value].is_poison || chance % 10 == 9;
        let sent_ms = now_ms();
        {
            let mut history = self.history.borrow_mut();
            // A deletion also ends the lock of the message's next holder, which then has no more to protect.
            history.locks.retain(|at, (holder, _)| *at != position || holder != member);
            history.accepts_sent.extend((!releases).then_some(position));
        }
        let action = if releases { "ChangeMessageVisibility" } else { "DeleteMessage" };
        // A late request succeeds even if the message is already a dead letter.
        if self.call(client, action, change(0), REQUEST_TIMEOUT).await.is_none() || now_ms() >= until_ms {
            return;
        }
        let mut history = self.history.borrow_mut();
        if releases {
            history.retries.insert((position, count + 1), sent_ms + (self.backoff_ms << (count - 1)));
        } else {
            history.accepted.insert(position);
        }
    }
}

/// A receipt handle begins with the message's partition and offset.
pub(super) fn parse(message: &Json) -> Option<Delivery> {
    let mut handle = &URL_SAFE_NO_PAD.decode(message["ReceiptHandle"].as_str()?).ok()?[..];
    let (body, is_binary) = (message["Body"].as_str()?, !message["MessageAttributes"]["goatq.encoding"].is_null());
    Some(Delivery {
        position: (handle.try_get_i32().ok()?, handle.try_get_i64().ok()?),
        count: message["Attributes"]["ApproximateReceiveCount"].as_str()?.parse().ok()?,
        value: Value::from_bytes(&if is_binary { STANDARD.decode(body).ok()? } else { body.into() })?,
    })
}
