//! Applies `request_percentage` (KIP-124): the share of one thread's time that a client's requests may take.
//!
//! The time in a handler counts, including decoding and encoding; waiting does not. A request's time is known only
//! after its response is encoded, so it throttles the next request.

use std::future::poll_fn;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_auth::quotas::QuotaType::RequestTime;
use goatq_metadata::image::AclOperation;
use goatq_net::{Outcome, Started};
use goatq_protocol::ApiKey;
use goatq_protocol::message::fetch::FetchRequest;
use goatq_protocol::wire::{Response, Versioned};
use goatq_rpc::PrivateApi;

use crate::RequestContext;
use crate::table::{Api, Handler};

impl RequestContext {
    pub(super) fn has_request_quota(&self, key: ApiKey) -> bool {
        self.node.quotas.limits_request_time() && self.connection.login.is_done() && !self.is_exempt(key)
    }

    /// Returns whether the request belongs to authentication, or to the work between brokers.
    fn is_exempt(&self, key: ApiKey) -> bool {
        let is_inter_broker = match key {
            ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => return true,
            ApiKey::AddPartitionsToTxn => self.api_version >= 4,
            ApiKey::Envelope => PrivateApi::from_version(self.api_version).is_some_and(PrivateApi::is_inter_broker),
            ApiKey::WriteTxnMarkers
            | ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::ReadShareGroupStateSummary
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState => true,
            _ => false,
        };
        is_inter_broker && self.may_on_cluster(AclOperation::ClusterAction)
    }

    fn is_follower_fetch(&self, body: &Bytes) -> bool {
        self.may_on_cluster(AclOperation::ClusterAction)
            && FetchRequest::from_bytes(body.clone(), self.api_version)
                .is_ok_and(|fetch| fetch.replica_id >= 0 || fetch.replica_state.replica_id >= 0)
    }

    /// Returns the throttle time that the client's earlier requests have earned.
    pub(crate) fn request_throttle_time(&self) -> Duration {
        if !self.node.quotas.limits_request_time() {
            return Duration::ZERO;
        }
        self.node.quotas.record(RequestTime, self.quota_client(), 0, self.node.clock.monotonic())
    }

    /// Encodes `response` as a reply, and throttles a client that has exceeded its request quota.
    pub(crate) fn throttled_reply<R: Response>(&self, mut response: R) -> Outcome {
        if self.has_request_quota(R::KEY) {
            response.throttle(self.throttle(R::KEY, self.request_throttle_time()));
        }
        self.reply(&response)
    }

    fn metered<T>(&self, work: impl FnOnce() -> T) -> T {
        let started = self.node.clock.monotonic();
        let result = work();
        let now = self.node.clock.monotonic();
        let nanos = u64::try_from(now.saturating_sub(started).as_nanos()).unwrap_or(u64::MAX);
        self.node.quotas.record(RequestTime, self.quota_client(), nanos, now);
        result
    }

    pub(super) fn metered_future(self, mut rest: BoxFuture<'static, Outcome>) -> BoxFuture<'static, Outcome> {
        poll_fn(move |task| self.metered(|| rest.poll_unpin(task))).boxed()
    }
}

/// Starts a request, and records its time if request quotas apply.
pub(crate) fn start(api: &Api, cx: RequestContext, body: Bytes) -> Started {
    if !cx.has_request_quota(api.key) || (api.key == ApiKey::Fetch && cx.is_follower_fetch(&body)) {
        return (api.handle)(cx, body);
    }
    start_metered(api.handle, cx, body)
}

/// Like [`start`], for a private request. Its response has no throttle time, so the client only sees the pause.
pub(crate) fn start_private(handle: Handler, cx: RequestContext, body: Bytes) -> Started {
    if !cx.has_request_quota(ApiKey::Envelope) {
        return handle(cx, body);
    }
    cx.throttle(ApiKey::Envelope, cx.request_throttle_time());
    start_metered(handle, cx, body)
}

fn start_metered(handle: Handler, cx: RequestContext, body: Bytes) -> Started {
    match cx.metered(|| handle(cx.clone(), body)) {
        Started::Done(outcome) => Started::Done(outcome),
        Started::Running(rest) => Started::Running(cx.metered_future(rest)),
        Started::Alone(rest) => Started::Alone(cx.metered_future(rest)),
    }
}
