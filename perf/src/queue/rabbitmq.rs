//! A RabbitMQ quorum queue, with publisher confirms and cumulative acknowledgements.

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use lapin::options::{BasicAckOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{BasicProperties, Channel, Connection};

use crate::args::QueueArgs;
use crate::queue::client::{Consumer, Message, PREFETCH, Publisher, Queue, ready_deliveries};

const PERSISTENT: u8 = 2;

/// A connection to the queue.
pub(super) struct QuorumQueue {
    address: String,
    name: ShortString,
    channel: Channel,
    _connection: Connection,
}

struct Subscription {
    deliveries: lapin::Consumer,
    last_tag: Option<u64>,
    queue: QuorumQueue,
}

impl QuorumQueue {
    async fn connect(address: &str, name: &str) -> Result<Self> {
        let connection = Connection::connect(&format!("amqp://{address}/%2f"), Default::default()).await?;
        let channel = connection.create_channel().await?;
        Ok(Self { address: address.to_owned(), name: name.into(), channel, _connection: connection })
    }
}

impl Queue for QuorumQueue {
    async fn create(name: &str, args: &QueueArgs) -> Result<Self> {
        ensure!(name.len() <= 255, "the name has {} bytes; the limit is 255", name.len());
        let queue = Self::connect(&args.run.bootstrap, name).await?;
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        let options = QueueDeclareOptions { durable: true, ..Default::default() };
        queue.channel.queue_declare(name.into(), options, arguments).await?;
        Ok(queue)
    }

    async fn publisher(&self) -> Result<impl Publisher> {
        let queue = Self::connect(&self.address, self.name.as_str()).await?;
        queue.channel.confirm_select(Default::default()).await?;
        Ok(queue)
    }

    async fn consumer(&self, index: usize) -> Result<impl Consumer> {
        let queue = Self::connect(&self.address, self.name.as_str()).await?;
        queue.channel.basic_qos(PREFETCH, Default::default()).await?;
        let name = self.name.clone();
        let tag = index.to_string().into();
        let deliveries = queue.channel.basic_consume(name, tag, Default::default(), FieldTable::default()).await?;
        Ok(Subscription { deliveries, last_tag: None, queue })
    }

    async fn delete(&self) -> Result<()> {
        self.channel.queue_delete(self.name.clone(), Default::default()).await?;
        Ok(())
    }
}

impl Publisher for QuorumQueue {
    async fn publish(&mut self, messages: Vec<Message>) -> Result<()> {
        let sending = messages.iter().map(|message| {
            let properties = BasicProperties::default().with_delivery_mode(PERSISTENT);
            self.channel.basic_publish("".into(), self.name.clone(), Default::default(), &message.value, properties)
        });
        for confirm in try_join_all(sending).await? {
            ensure!(confirm.await?.is_ack(), "RabbitMQ refused a message");
        }
        Ok(())
    }
}

impl Consumer for Subscription {
    async fn receive(&mut self) -> Result<Vec<Bytes>> {
        if let Some(tag) = self.last_tag {
            self.queue.channel.basic_ack(tag, BasicAckOptions { multiple: true }).await?;
        }
        let deliveries = ready_deliveries(&mut self.deliveries).await?;
        self.last_tag = deliveries.last().map(|delivery| delivery.delivery_tag);
        Ok(deliveries.into_iter().map(|delivery| delivery.data.into()).collect())
    }
}
