//! Waits for partitions that this broker has yet to learn of, or to open.
//!
//! A producer can hear of a new partition from one broker before the partition's leader has applied it. A refusal would
//! lose the records of a producer with `acks=0`. The broker cannot tell such a partition from a deleted one until it
//! has caught up with the controller, so the wait ends then. The connection reads nothing meanwhile.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;

use goatq_metadata::image::{AclOperation, ResourceType, TopicImage};
use goatq_protocol::message::produce::{ProduceRequest, TopicProduceData};
use tokio::time::timeout;

use super::first_stage::{TOPIC_ID_VERSION, find_topic};
use crate::RequestContext;
use crate::common::current_metadata::{NEW_TOPIC_TIMEOUT, await_current};

/// Why a topic's records cannot be appended yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Absence {
    /// The metadata that this broker has received lacks a partition.
    Unknown,
    /// This broker is to lead a partition, and has yet to open it.
    Opening,
}

/// A topic of the request that is worth a wait.
struct Awaited {
    absence: Absence,
    /// Identifies the topic and what this broker knows of it, so that a topic which is created again is another one.
    key: u64,
}

pub(super) fn are_awaited(cx: &RequestContext, request: &ProduceRequest) -> bool {
    awaited(cx, request).next().is_some()
}

/// Waits until this broker leads the request's new partitions, or knows that it will not.
pub(super) async fn wait(cx: &RequestContext, request: &ProduceRequest) {
    let started = cx.node.clock.monotonic();
    timeout(NEW_TOPIC_TIMEOUT, until_settled(cx, request)).await.ok();
    let now = cx.node.clock.monotonic();
    let waited = now.saturating_sub(started).min(NEW_TOPIC_TIMEOUT);
    let missing: Vec<u64> = awaited(cx, request).map(|topic| topic.key).collect();
    cx.node.applied.vain_waits().record(&missing, waited, now);
}

async fn until_settled(cx: &RequestContext, request: &ProduceRequest) {
    let mut images = cx.node.applied.watch();
    let mut catch_up = pin!(await_current(cx, 0));
    let mut is_current = false;
    while awaited(cx, request).any(|topic| !is_current || topic.absence == Absence::Opening) {
        tokio::select! {
            biased;
            // The image is also published again after a log has opened in the background.
            changed = images.changed() => if changed.is_err() { return },
            _ = &mut catch_up, if !is_current => is_current = true,
        }
    }
}

fn awaited(cx: &RequestContext, request: &ProduceRequest) -> impl Iterator<Item = Awaited> {
    request.topic_data.iter().filter(|topic| !leads_all(cx, topic)).filter_map(|topic| examine(cx, topic))
}

fn leads_all(cx: &RequestContext, topic: &TopicProduceData) -> bool {
    let Some(open) = find_topic(cx, topic) else { return false };
    topic.partition_data.iter().all(|data| open.get(data.index).is_some_and(|partition| partition.is_leader()))
}

fn examine(cx: &RequestContext, topic: &TopicProduceData) -> Option<Awaited> {
    let received = cx.node.controller.image();
    let known = match cx.api_version {
        TOPIC_ID_VERSION.. => received.topics.by_id(&topic.topic_id),
        _ => received.topics.by_name(&topic.name),
    };
    let known: Option<&TopicImage> = known.map(AsRef::as_ref);
    let name = known.map_or(&topic.name, |known| &known.name);
    // An unknown id has no name to authorize.
    if !name.is_empty() && !cx.is_authorized(AclOperation::Write, ResourceType::Topic, name) {
        return None;
    }
    let absence = topic.partition_data.iter().filter_map(|data| absence(cx, known, data.index)).max()?;
    let mut hasher = DefaultHasher::new();
    (&topic.name, topic.topic_id, known.map(|known| (known.id, known.partition_count()))).hash(&mut hasher);
    let key = hasher.finish();
    cx.node.applied.vain_waits().may_wait(key, cx.node.clock.monotonic()).then_some(Awaited { absence, key })
}

/// Returns `None` if the broker leads the partition, or has a reason to refuse it.
fn absence(cx: &RequestContext, known: Option<&TopicImage>, index: i32) -> Option<Absence> {
    let node = &cx.node;
    let Some((topic, assigned)) = known.and_then(|topic| Some((topic, topic.partition(index)?))) else {
        return Some(Absence::Unknown);
    };
    if assigned.leader != node.id {
        return None;
    }
    let is_published = node.image().topics.by_id(&topic.id).is_some_and(|topic| topic.partition(index).is_some());
    let is_assigned = node.partitions.get_by_id(topic.id, index).is_some_and(|open| open.leader_epoch() >= 0);
    let is_opening = !is_published || (!is_assigned && node.applied.awaits_disks());
    is_opening.then_some(Absence::Opening)
}
