//! What the metadata says about a queue. Every registered queue that reads one existing topic is an SQS queue.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_config::LiveConfig;
use goatq_config::group::ShareRules;
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_config::sqs::{self, SqsSettings};
use goatq_metadata::image::{ConfigResource, MetadataImage};
use goatq_metadata::topic_name;
use goatq_protocol::Uuid;
use parking_lot::Mutex;

use crate::error::{Result, UNSUPPORTED};
use crate::text::{fingerprint, uuid};

/// The configs that are set on a group.
pub(crate) type Overrides = BTreeMap<String, String>;

#[derive(Debug)]
pub(crate) struct Queue {
    pub(crate) name: ByteString,
    pub(crate) topic: ByteString,
    pub(crate) topic_id: Uuid,
    pub(crate) group: GroupQueue,
    pub(crate) share: ShareRules,
    pub(crate) sqs: SqsSettings,
    /// The delay, the TTL and deduplication, as they apply to this queue.
    pub(crate) records: TopicQueue,
    is_read_only: bool,
}

pub(crate) fn overrides(image: &MetadataImage, name: &str) -> Overrides {
    image.config(&ConfigResource::group(name)).cloned().unwrap_or_default()
}

impl Queue {
    pub(crate) fn build(image: &MetadataImage, config: &LiveConfig, name: &str, overrides: &Overrides) -> Option<Self> {
        // Other names do not fit in a URL or an ARN.
        topic_name::check(name).ok()?;
        let group = GroupQueue::build(overrides);
        let [topic] = &group.topics[..] else { return None };
        let topic = image.topics.by_name(topic)?;
        Some(Self {
            name: name.into(),
            topic: topic.name.clone(),
            topic_id: topic.id,
            share: config.group(Some(overrides)).share,
            sqs: SqsSettings::build(overrides),
            records: TopicQueue::for_group(TopicQueue::of(image, &topic.name), &group).unwrap_or_default(),
            is_read_only: image.topics.mirrors().is_read_only(topic.id),
            group,
        })
    }

    pub(crate) fn is_fifo(&self) -> bool {
        sqs::is_fifo(&self.name, &self.group)
    }

    pub(crate) fn visibility_ms(&self) -> i64 {
        if self.sqs.hides_received { i64::try_from(self.share.lock.as_millis()).unwrap_or(i64::MAX) } else { 0 }
    }

    pub(crate) fn dead_letter_topic(&self) -> Option<&str> {
        self.group.dead_letters.as_ref().map(|letters| letters.topic.as_str())
    }

    /// Returns an id for a record that has none. It is the same in every delivery.
    pub(crate) fn position_id(&self, partition: i32, offset: i64) -> String {
        uuid(fingerprint(format!("{} {partition} {offset}", self.topic_id).as_bytes()))
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.is_read_only {
            let remedy = "Promote its topic with `goatq mirror promote`, or finish its restore";
            return Err(UNSUPPORTED.because(format!("Queue {} is read-only. {remedy}.", self.name)));
        }
        Ok(())
    }
}

/// The queues that were used since the metadata last changed.
#[derive(Default)]
pub(crate) struct QueueCache(Mutex<(i64, BTreeMap<ByteString, Arc<Queue>>)>);

impl QueueCache {
    pub(crate) fn get(&self, image: &MetadataImage, config: &LiveConfig, name: &str) -> Option<Arc<Queue>> {
        let (index, queues) = &mut *self.0.lock();
        if *index != image.applied_index {
            *index = image.applied_index;
            queues.clear();
        }
        if let Some(queue) = queues.get(name) {
            return Some(queue.clone());
        }
        let queue = Arc::new(Queue::build(image, config, name, image.config(&ConfigResource::group(name))?)?);
        queues.insert(queue.name.clone(), queue.clone());
        Some(queue)
    }
}
