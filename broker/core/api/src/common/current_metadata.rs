//! Brings this node's metadata up to date for the requests that Kafka's controller handles.
//!
//! Kafka forwards those requests whole, so they meet the latest ACLs and state. goatQ authorizes and checks them on the
//! node that receives them, whose metadata may lag.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use goatq_protocol::ErrorCode;
use goatq_runtime::backoff::ExponentialBackoff;
use tokio::time::{sleep, sleep_until, timeout};

use super::submit::{WireError, deadline};
use crate::RequestContext;

const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 400);
/// How long a request waits for a new topic. Later requests on the connection wait too.
pub(crate) const NEW_TOPIC_TIMEOUT: Duration = Duration::from_secs(2);

/// Waits until this node has published the image that the active controller has now. A node that is cut off or fenced
/// does not wait, so that an operator can still inspect it.
///
/// # Errors
/// Returns `REQUEST_TIMED_OUT` if the node still lags after `timeout_ms`.
pub(crate) fn await_current(cx: &RequestContext, timeout_ms: i32) -> BoxFuture<'_, Result<(), WireError>> {
    async move {
        tokio::select! {
            biased;
            () = until_cut_off(cx) => Ok(()),
            () = until_current(cx) => Ok(()),
            () = sleep_until(deadline(cx, timeout_ms)) => {
                let message = "This node's metadata lags behind the controller's. Retry, or ask another broker.";
                Err((ErrorCode::RequestTimedOut, message.into()))
            }
        }
    }
    .boxed()
}

/// Like [`await_current`], if ACLs apply to the client.
pub(crate) async fn await_current_acls(cx: &RequestContext) {
    if cx.authorizer().is_some() && await_current(cx, 0).await.is_err() {
        tracing::warn!(
            "authorizing an admin request with ACLs that may be stale: this node's metadata lags by more than \
             request.timeout.ms. Check its disks"
        );
    }
}

/// Waits if this node has received the creation of one of these topics, and has yet to publish it. Kafka publishes an
/// image before it creates any log, so clients expect to find a topic that they have created through another broker.
pub(crate) fn await_new_topics<'a>(
    cx: &RequestContext,
    mut names: impl Iterator<Item = &'a str>,
) -> OptionFuture<BoxFuture<'static, ()>> {
    let published = cx.node.image();
    let received = cx.node.controller.image();
    let index = received.applied_index;
    let is_new = |name| received.topics.id_of(name).is_some_and(|id| published.topics.id_of(name) != Some(id));
    if published.applied_index >= index || !names.any(is_new) {
        return None.into();
    }
    let mut images = cx.node.applied.watch();
    let wait = async move {
        timeout(NEW_TOPIC_TIMEOUT, images.wait_for(|image| image.applied_index >= index)).await.ok();
    };
    Some(wait.boxed()).into()
}

async fn until_current(cx: &RequestContext) {
    let mut backoff = BACKOFF;
    loop {
        if let Ok(status) = cx.node.controller.describe().await {
            // This fails only while the node stops.
            cx.node.applied.watch().wait_for(|image| image.applied_index >= status.applied_index).await.ok();
            return;
        }
        sleep(backoff.next_delay()).await;
    }
}

async fn until_cut_off(cx: &RequestContext) {
    let node = &cx.node;
    let is_fenced = || node.is_fenced_unaware() || node.image().brokers.get(node.id).is_some_and(|it| it.fenced);
    let mut backoff = BACKOFF;
    while node.controller.quorum_problem().is_none() && !is_fenced() {
        sleep(backoff.next_delay()).await;
    }
}
