//! A low-level transactional producer that sends exactly the given requests and returns the responses as text.

use std::net::SocketAddr;
use std::time::Duration;

use goatq_integration::peer::Peer;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::add_offsets_to_txn::AddOffsetsToTxnRequest;
use goatq_protocol::message::add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use goatq_protocol::message::describe_transactions::DescribeTransactionsRequest;
use goatq_protocol::message::end_txn::EndTxnRequest;
use goatq_protocol::message::init_producer_id::InitProducerIdRequest;
use goatq_protocol::message::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::message::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use goatq_protocol::message::{SaslAuthenticateRequest, SaslHandshakeRequest};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Request;

/// The test topic.
pub(crate) const TOPIC: &str = "walk";
/// The group whose offsets are committed.
pub(crate) const GROUP: &str = "walkers";

#[derive(Clone)]
pub(crate) struct Producer {
    pub(crate) address: SocketAddr,
    pub(crate) id: &'static str,
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
    pub(crate) topic: &'static str,
    pub(crate) group: &'static str,
    /// The SASL/PLAIN user, whose password is `secret`.
    pub(crate) user: Option<&'static str>,
}

/// Returns the last stable offset and the high watermark of a partition of [`TOPIC`].
pub(crate) fn end_offsets(address: SocketAddr, partition_index: i32) -> String {
    let end = |isolation_level| {
        let partition = ListOffsetsPartition { partition_index, timestamp: -1, ..ListOffsetsPartition::default() };
        let topic = ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition] };
        let request = ListOffsetsRequest { replica_id: -1, isolation_level, topics: vec![topic], ..Default::default() };
        Peer::connect(address).unwrap().call(&request, 6).unwrap().topics[0].partitions[0].offset
    };
    format!("{} of {}", end(1), end(0))
}

/// Retries while the error is transient, such as a transaction still completing or a coordinator loading. Returns the
/// name of the final error code.
fn retry_transient(attempt: impl Fn() -> i16) -> String {
    for _ in 0..600 {
        let code = ErrorCode::from_code(attempt()).unwrap();
        let transient = matches!(
            code,
            ErrorCode::ConcurrentTransactions
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::NotEnoughReplicas
        );
        if !transient {
            return code.name().to_owned();
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("the transient error did not clear");
}

impl Producer {
    pub(crate) fn new(address: SocketAddr, id: &'static str) -> Self {
        Self { address, id, producer_id: -1, epoch: -1, topic: TOPIC, group: GROUP, user: None }
    }

    /// Sends a request on a new connection, authenticated if the producer has a user.
    pub(crate) fn send<R: Request>(&self, request: &R, version: i16) -> R::Response {
        let mut peer = Peer::connect(self.address).unwrap();
        if let Some(user) = self.user {
            peer.request(&SaslHandshakeRequest { mechanism: "PLAIN".into() }, 1).unwrap();
            peer.request(&SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0secret").into() }, 2).unwrap();
        }
        peer.call(request, version).unwrap()
    }

    /// Sends InitProducerId, with the current id and epoch if `resume` is set. Returns the error name and the epoch.
    pub(crate) fn init(&mut self, resume: bool) -> String {
        let previous = if resume { (self.producer_id, self.epoch) } else { (-1, -1) };
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.into()),
            transaction_timeout_ms: 60_000,
            producer_id: previous.0,
            producer_epoch: previous.1,
            ..InitProducerIdRequest::default()
        };
        let assigned = std::cell::Cell::new((self.producer_id, self.epoch));
        let outcome = retry_transient(|| {
            let response = self.send(&request, 4);
            if response.error_code == 0 {
                assigned.set((response.producer_id, response.producer_epoch));
            }
            response.error_code
        });
        (self.producer_id, self.epoch) = assigned.get();
        format!("{outcome}, epoch {}", self.epoch)
    }

    /// Adds partitions to the transaction and returns the result for each.
    pub(crate) fn add(&self, version: i16, partitions: &[i32]) -> String {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.into(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: self.topic.into(),
                partitions: partitions.to_vec(),
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        let outcome = |at: usize| {
            retry_transient(|| {
                let mut response = self.send(&request, version);
                let mut partitions = response.results_by_topic_v3_and_below.remove(0).results_by_partition;
                partitions.sort_by_key(|partition| partition.partition_index);
                partitions[at].partition_error_code
            })
        };
        (0..partitions.len()).map(outcome).collect::<Vec<_>>().join(", ")
    }

    /// Writes a record.
    pub(crate) fn produce(&self, version: i16, partition: i32, sequence: i32, transactional: bool) -> String {
        self.send_produce(&self.produce_request(partition, sequence, transactional), version)
    }

    /// Returns the error of the request's first partition.
    pub(crate) fn send_produce(&self, request: &ProduceRequest, version: i16) -> String {
        retry_transient(|| self.send(request, version).responses[0].partition_responses[0].error_code)
    }

    /// A request with one record.
    pub(crate) fn produce_request(&self, partition: i32, sequence: i32, transactional: bool) -> ProduceRequest {
        let options = BatchOptions {
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            base_sequence: sequence,
            transactional,
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord { timestamp: 1, value: Some(b"v"), ..NewRecord::default() }).unwrap();
        let data = PartitionProduceData { index: partition, records: Some(builder.build().unwrap().into()) };
        let topic =
            TopicProduceData { name: self.topic.into(), partition_data: vec![data], ..TopicProduceData::default() };
        let transactional_id = transactional.then(|| self.id.into());
        ProduceRequest { transactional_id, acks: -1, timeout_ms: 10_000, topic_data: vec![topic] }
    }

    /// Commits or aborts. From version 5, adopts the producer id and epoch in the response.
    pub(crate) fn end(&mut self, version: i16, committed: bool) -> String {
        let request = EndTxnRequest {
            transactional_id: self.id.into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed,
        };
        let assigned = std::cell::Cell::new(None);
        let outcome = retry_transient(|| {
            let response = self.send(&request, version);
            assigned.set(Some((response.producer_id, response.producer_epoch)).filter(|(id, _)| *id >= 0));
            response.error_code
        });
        match assigned.get() {
            Some((id, epoch)) => {
                (self.producer_id, self.epoch) = (id, epoch);
                format!("{outcome}, epoch {epoch}")
            }
            None => outcome,
        }
    }

    pub(crate) fn add_offsets(&self, version: i16) -> String {
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.id.into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            group_id: self.group.into(),
        };
        retry_transient(|| self.send(&request, version).error_code)
    }

    pub(crate) fn commit_offset(&self, version: i16, generation_id: i32, offset: i64) -> String {
        let partition = TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
        let topic =
            TxnOffsetCommitRequestTopic { name: self.topic.into(), partitions: vec![partition], ..Default::default() };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.into(),
            group_id: self.group.into(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            generation_id,
            topics: vec![topic],
            ..TxnOffsetCommitRequest::default()
        };
        retry_transient(|| self.send(&request, version).topics[0].partitions[0].error_code)
    }

    /// Describes the transaction, after waiting for any commit or abort in progress.
    pub(crate) fn describe(&self) -> String {
        let request = DescribeTransactionsRequest { transactional_ids: vec![self.id.into()] };
        retry_transient(|| self.send(&request, 0).transaction_states[0].error_code);
        loop {
            let state = self.send(&request, 0).transaction_states.remove(0);
            if !state.transaction_state.starts_with("Prepare") {
                let mut partitions: Vec<_> = state.topics.iter().flat_map(|topic| topic.partitions.clone()).collect();
                partitions.sort_unstable();
                let code = ErrorCode::from_code(state.error_code).unwrap().name();
                return format!("{code}, {}, epoch {}, {partitions:?}", state.transaction_state, state.producer_epoch);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}
