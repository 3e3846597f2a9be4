//! Counts a client's traffic: always by principal and rack, and in detail while `goatq cluster top` measures.

use std::sync::Arc;

use goatq_protocol::Uuid;
use goatq_protocol::message::fetch::FetchResponse;
use goatq_protocol::message::produce::{ProduceRequest, TopicProduceResponse};
use goatq_protocol::message::share_fetch::ShareFetchResponse;
use goatq_protocol::wire::{Records, Response};
use goatq_rpc::forward;
use goatq_runtime::telemetry::metrics::costs::{PrincipalCounts, Rack};
use goatq_runtime::telemetry::metrics::requests::Fetcher;
use goatq_runtime::telemetry::traffic::{Client, Usage};

use crate::RequestContext;

fn length(records: Option<&Records>) -> u64 {
    records.map_or(0, Records::len) as u64
}

fn throttled(throttle_time_ms: i32) -> u64 {
    throttle_time_ms.max(0).unsigned_abs().into()
}

/// Sums one topic's part of a response, from each partition's records and error code.
fn fetched<'a>(partitions: impl Iterator<Item = (Option<&'a Records>, i16)>, throttle_time_ms: i32) -> Usage {
    let mut usage = Usage { requests: 1, throttled_ms: throttled(throttle_time_ms), ..Usage::default() };
    for (records, error_code) in partitions {
        usage.bytes_out += length(records);
        usage.errors += u64::from(error_code != 0);
    }
    usage
}

impl RequestContext {
    pub(crate) fn costs(&self) -> &Arc<PrincipalCounts> {
        self.connection.costs.get_or_init(|| self.node.metrics.costs.principal(self.connection.login.principal()))
    }

    /// Counts batches that are sent to a reader in `rack`.
    pub(crate) fn count_fetched(&self, reader: Fetcher, rack: Rack, bytes: u64) {
        if bytes == 0 {
            return;
        }
        self.node.metrics.costs.record_fetched(reader, rack, bytes);
        if matches!(reader, Fetcher::Consumer) {
            self.costs().consumed.add(bytes);
        }
    }

    /// Returns where the sender of a Fetch is. A consumer names its rack, and a follower has registered one.
    pub(crate) fn rack_of_reader(&self, replica_id: i32, rack_id: &str) -> Rack {
        let config = self.node.config.current();
        let own = config.identity.rack.as_deref();
        if replica_id < 0 || own.is_none() {
            return Rack::of(Some(rack_id), own);
        }
        Rack::of(self.node.image().brokers.get(replica_id).and_then(|broker| broker.rack.as_deref()), own)
    }

    /// A forwarded request counts as its user's, so its envelope does not.
    fn is_measured(&self) -> bool {
        self.node.metrics.traffic.is_measured() && !self.connection.is_node() && self.api_version != forward::VERSION
    }

    /// Adds to the running measurements: for a whole request, or for one `topic` in it.
    pub(crate) fn measure(&self, topic: Option<&str>, usage: Usage) {
        if self.is_measured() {
            let (principal, client_id) = self.quota_client();
            let address = self.connection.peer.ip().to_canonical();
            self.node.metrics.traffic.record(Client { principal, client_id, address }, topic, usage);
        }
    }

    /// `bytes` is the size of the encoded response.
    pub(crate) fn measure_response<R: Response>(&self, response: &R, bytes: impl FnOnce() -> usize) {
        if self.is_measured() {
            let mut errors = 0;
            response.visit_error_codes(self.api_version, &mut |code| errors += u64::from(code != 0));
            self.measure(None, Usage { bytes_out: bytes() as u64, errors, ..Usage::default() });
        }
    }

    /// Each topic has its id or its name.
    fn measure_topics<'a>(&self, topics: impl Iterator<Item = (Uuid, &'a str, Usage)>) {
        if self.is_measured() {
            let image = self.node.image();
            for (id, name, usage) in topics {
                self.measure(Some(image.topics.by_id(&id).map_or(name, |topic| &topic.name)), usage);
            }
        }
    }

    pub(crate) fn measure_produce(&self, request: &ProduceRequest, throttle_time_ms: i32) {
        self.measure_topics(request.topic_data.iter().map(|topic| {
            let bytes_in = topic.partition_data.iter().map(|data| length(data.records.as_ref())).sum();
            let usage = Usage { requests: 1, bytes_in, throttled_ms: throttled(throttle_time_ms), ..Usage::default() };
            (topic.topic_id, &*topic.name, usage)
        }));
    }

    pub(crate) fn measure_produce_errors(&self, responses: &[TopicProduceResponse]) {
        self.measure_topics(responses.iter().map(|topic| {
            let errors = topic.partition_responses.iter().filter(|partition| partition.error_code != 0).count() as u64;
            (topic.topic_id, &*topic.name, Usage { errors, ..Usage::default() })
        }));
    }

    pub(crate) fn measure_fetch(&self, response: &FetchResponse) {
        self.measure_topics(response.responses.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| (it.records.as_ref(), it.error_code));
            (topic.topic_id, &*topic.topic, fetched(partitions, response.throttle_time_ms))
        }));
    }

    pub(crate) fn measure_share_fetch(&self, response: &ShareFetchResponse) {
        self.measure_topics(response.responses.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| (it.records.as_ref(), it.error_code));
            (topic.topic_id, "", fetched(partitions, response.throttle_time_ms))
        }));
    }
}
