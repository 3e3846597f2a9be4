//! A NATS JetStream work-queue stream in files, with one durable pull consumer and explicit acknowledgements.

use std::time::Duration;

use anyhow::{Error, Result};
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::stream::{Config, RetentionPolicy, StorageType};
use async_nats::jetstream::{self, Context};
use bytes::Bytes;

use crate::args::QueueArgs;
use crate::queue::client::{Consumer, Message, PREFETCH, Publisher, Queue, ready_deliveries};

/// With a sync per message, a slow disk exceeds the default of 5 seconds.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection to the queue. The stream, its subject and its consumer have the same name.
pub(super) struct WorkQueue {
    address: String,
    name: String,
    context: Context,
}

impl WorkQueue {
    async fn connect(address: &str, name: &str) -> Result<Self> {
        let mut context = jetstream::new(async_nats::connect(address).await?);
        context.set_timeout(CONFIRM_TIMEOUT);
        Ok(Self { address: address.to_owned(), name: name.to_owned(), context })
    }
}

impl Queue for WorkQueue {
    async fn create(name: &str, args: &QueueArgs) -> Result<Self> {
        let queue = Self::connect(&args.run.bootstrap, name).await?;
        let stream = Config {
            name: name.to_owned(),
            retention: RetentionPolicy::WorkQueue,
            storage: StorageType::File,
            ..Default::default()
        };
        let consumer = pull::Config {
            durable_name: Some(name.to_owned()),
            ack_policy: AckPolicy::Explicit,
            max_ack_pending: i64::from(PREFETCH) * i64::from(args.consumers),
            ..Default::default()
        };
        queue.context.create_stream(stream).await?.create_consumer(consumer).await?;
        Ok(queue)
    }

    async fn publisher(&self) -> Result<impl Publisher> {
        Self::connect(&self.address, &self.name).await
    }

    async fn consumer(&self, _index: usize) -> Result<impl Consumer> {
        let context = Self::connect(&self.address, &self.name).await?.context;
        let consumer: PullConsumer = context.get_consumer_from_stream(&self.name, &self.name).await?;
        Ok(consumer.stream().max_messages_per_batch(PREFETCH.into()).messages().await?)
    }

    async fn delete(&self) -> Result<()> {
        self.context.delete_stream(&self.name).await?;
        Ok(())
    }
}

impl Publisher for WorkQueue {
    async fn publish(&mut self, messages: Vec<Message>) -> Result<()> {
        let mut confirmations = Vec::with_capacity(messages.len());
        for message in messages {
            confirmations.push(self.context.publish(self.name.clone(), message.value).await?);
        }
        for confirmation in confirmations {
            confirmation.await?;
        }
        Ok(())
    }
}

impl Consumer for pull::Stream {
    async fn receive(&mut self) -> Result<Vec<Bytes>> {
        let mut values = Vec::new();
        for delivery in ready_deliveries(self).await? {
            delivery.ack().await.map_err(Error::from_boxed)?;
            values.push(delivery.message.payload);
        }
        Ok(values)
    }
}
