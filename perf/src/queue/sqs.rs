//! A standard queue of the SQS API. Values travel in Base64, because a message body must be text.

mod connection;

use anyhow::{Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::args::QueueArgs;
use crate::queue::client::{Consumer, Message, Publisher, Queue};
use crate::queue::sqs::connection::Connection;

/// The most messages that SQS allows in one request.
const MAX_BATCH_SIZE: u16 = 10;
/// The shortest long poll.
const WAIT_SECONDS: u8 = 1;
/// Outlasts a slow server's backlog of requests, since a second delivery fails the run.
const VISIBILITY_SECONDS: &str = "60";

#[derive(Clone)]
pub(super) struct StandardQueue {
    address: String,
    url: String,
    /// With 1, clients use the operations for single messages. Otherwise they use those for batches.
    batch_size: u16,
}

/// A publisher or a consumer.
struct Client {
    queue: StandardQueue,
    connection: Connection,
    /// The receipt handles of the last receive.
    undeleted: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateResponse {
    queue_url: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BatchResponse {
    successful: Option<Vec<IgnoredAny>>,
    failed: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ReceiveResponse {
    messages: Option<Vec<Delivery>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Delivery {
    body: String,
    receipt_handle: String,
}

impl StandardQueue {
    async fn connect(&self) -> Result<Client> {
        Ok(Client { queue: self.clone(), connection: Connection::open(&self.address).await?, undeleted: Vec::new() })
    }
}

impl Queue for StandardQueue {
    async fn create(name: &str, args: &QueueArgs) -> Result<Self> {
        let address = args.run.bootstrap.clone();
        let batch_size = args.batch_records;
        ensure!(batch_size <= MAX_BATCH_SIZE, "--batch-records is {batch_size}; SQS allows at most {MAX_BATCH_SIZE}");
        let request = json!({"QueueName": name, "Attributes": {"VisibilityTimeout": VISIBILITY_SECONDS}});
        let response = Connection::open(&address).await?.call("CreateQueue", &request).await?;
        let CreateResponse { queue_url } = serde_json::from_slice(&response)?;
        Ok(Self { address, url: queue_url, batch_size })
    }

    async fn publisher(&self) -> Result<impl Publisher> {
        self.connect().await
    }

    async fn consumer(&self, _index: usize) -> Result<impl Consumer> {
        self.connect().await
    }

    async fn delete(&self) -> Result<()> {
        Connection::open(&self.address).await?.call("DeleteQueue", &json!({"QueueUrl": self.url})).await?;
        Ok(())
    }
}

impl Client {
    /// Calls `operation`, or its batch form, with each of `values` as the parameter `field`.
    async fn call_for_each(&mut self, operation: &str, field: &str, values: Vec<String>) -> Result<()> {
        let url = &self.queue.url;
        if self.queue.batch_size == 1 {
            for value in values {
                self.connection.call(operation, &json!({"QueueUrl": url, field: value})).await?;
            }
        } else if !values.is_empty() {
            let entry = |(id, value): (usize, &String)| json!({"Id": id.to_string(), field: value});
            let request = json!({"QueueUrl": url, "Entries": values.iter().enumerate().map(entry).collect::<Value>()});
            let response = self.connection.call(&format!("{operation}Batch"), &request).await?;
            let BatchResponse { successful, failed } = serde_json::from_slice(&response)?;
            let succeeded = successful.unwrap_or_default().len();
            ensure!(succeeded == values.len(), "{operation}Batch failed: {}", failed.unwrap_or_default());
        }
        Ok(())
    }
}

impl Publisher for Client {
    async fn publish(&mut self, messages: Vec<Message>) -> Result<()> {
        let bodies = messages.iter().map(|message| STANDARD.encode(&message.value)).collect();
        self.call_for_each("SendMessage", "MessageBody", bodies).await
    }
}

impl Consumer for Client {
    async fn receive(&mut self) -> Result<Vec<Bytes>> {
        let handles = std::mem::take(&mut self.undeleted);
        self.call_for_each("DeleteMessage", "ReceiptHandle", handles).await?;
        let request = json!({
            "QueueUrl": self.queue.url,
            "MaxNumberOfMessages": self.queue.batch_size,
            "WaitTimeSeconds": WAIT_SECONDS,
        });
        let response = self.connection.call("ReceiveMessage", &request).await?;
        let ReceiveResponse { messages } = serde_json::from_slice(&response)?;
        let mut values = Vec::new();
        for delivery in messages.unwrap_or_default() {
            values.push(STANDARD.decode(delivery.body)?.into());
            self.undeleted.push(delivery.receipt_handle);
        }
        Ok(values)
    }
}
