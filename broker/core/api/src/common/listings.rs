//! Builds and encodes large listings on blocking threads, so that they hold up no other connection.
//!
//! A node builds one listing per lane at a time. That bounds their working memory and leaves cores for other requests.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_metadata::image::MetadataImage;
use goatq_net::Outcome;
use goatq_protocol::ApiKey;
use goatq_protocol::message::describe_acls::DescribeAclsRequest;
use goatq_protocol::message::describe_client_quotas::DescribeClientQuotasRequest;
use goatq_protocol::message::describe_configs::DescribeConfigsRequest;
use goatq_protocol::message::describe_delegation_token::DescribeDelegationTokenRequest;
use goatq_protocol::message::describe_log_dirs::DescribeLogDirsRequest;
use goatq_protocol::message::describe_topic_partitions::DescribeTopicPartitionsRequest;
use goatq_protocol::message::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use goatq_protocol::message::list_config_resources::ListConfigResourcesRequest;
use goatq_protocol::message::list_partition_reassignments::ListPartitionReassignmentsRequest;
use goatq_protocol::message::metadata::MetadataRequest;
use goatq_runtime::threads::offload::Offload;
use tokio::sync::Notify;

use crate::RequestContext;

/// The most partitions, ACLs or configs that a network thread reads for one response.
const MAX_INLINE_ENTRIES: usize = 1_000;
/// About how many configs a topic has.
const CONFIGS_PER_RESOURCE: usize = 50;

/// A request whose cost grows with the metadata.
pub(crate) trait Listing {
    /// Estimates how many entries the handler reads. It may stop counting above [`MAX_INLINE_ENTRIES`].
    fn entries(&self, image: &MetadataImage, version: i16) -> usize;

    fn is_large(&self, cx: &RequestContext) -> bool {
        self.entries(&cx.node.image(), cx.api_version) > MAX_INLINE_ENTRIES
    }
}

impl Listing for MetadataRequest {
    fn entries(&self, image: &MetadataImage, version: i16) -> usize {
        let Some(topics) = self.topics.as_ref().filter(|topics| version > 0 || !topics.is_empty()) else {
            return image.topics.partition_count();
        };
        let found = topics
            .iter()
            .take(MAX_INLINE_ENTRIES + 1)
            .map(|topic| image.topics.by_id(&topic.topic_id).or_else(|| image.topics.by_name(topic.name.as_deref()?)));
        found.map(|topic| topic.map_or(1, |topic| topic.partitions.len())).sum()
    }
}

impl Listing for DescribeTopicPartitionsRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        if self.topics.is_empty() {
            return image.topics.partition_count();
        }
        let found = self.topics.iter().take(MAX_INLINE_ENTRIES + 1).map(|topic| image.topics.by_name(&topic.name));
        found.map(|topic| topic.map_or(1, |topic| topic.partitions.len())).sum()
    }
}

impl Listing for DescribeConfigsRequest {
    fn entries(&self, _: &MetadataImage, _: i16) -> usize {
        self.resources.len() * CONFIGS_PER_RESOURCE
    }
}

impl Listing for DescribeAclsRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.acls.count()
    }
}

impl Listing for DescribeClientQuotasRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.configs.len()
    }
}

impl Listing for DescribeDelegationTokenRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.delegation_tokens().len()
    }
}

impl Listing for DescribeLogDirsRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.topics.partition_count()
    }
}

impl Listing for DescribeUserScramCredentialsRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.configs.len()
    }
}

impl Listing for ListConfigResourcesRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.topics.len() + image.configs.len()
    }
}

impl Listing for ListPartitionReassignmentsRequest {
    fn entries(&self, image: &MetadataImage, _: i16) -> usize {
        image.topics.partition_count()
    }
}

struct Wakeup(Notify);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs each poll of a handler on a blocking thread. A handler that waits, as for a new topic, holds no thread or slot.
pub(crate) async fn offload(cx: RequestContext, key: ApiKey, handler: BoxFuture<'static, Outcome>) -> Outcome {
    let node = Arc::clone(&cx.node);
    // The caller's meter does not see the time on other threads.
    let needs_meter = node.offload == Offload::Threads && cx.has_request_quota(key);
    let mut handler = if needs_meter { cx.metered_future(handler) } else { handler };
    let wakeup = Arc::new(Wakeup(Notify::new()));
    loop {
        let slot = Arc::clone(&node.listing_slots).acquire_owned().await;
        let waker = Waker::from(Arc::clone(&wakeup));
        let poll = move || {
            let _slot = slot;
            (handler.poll_unpin(&mut Context::from_waker(&waker)), handler)
        };
        match node.offload.run(poll).await {
            (Poll::Ready(outcome), _) => return outcome,
            (Poll::Pending, rest) => handler = rest,
        }
        wakeup.0.notified().await;
    }
}
