//! An in-memory broker with just enough of the Kafka protocol for the load generator. Uses one thread per connection.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use goatq_protocol::header::RequestHeader;
use goatq_protocol::message::api_versions::{ApiVersion, SupportedFeatureKey};
use goatq_protocol::message::create_topics::{CreatableTopicConfigs, CreatableTopicResult};
use goatq_protocol::message::delete_topics::DeletableTopicResult;
use goatq_protocol::message::fetch::{FetchableTopicResponse, PartitionData};
use goatq_protocol::message::list_offsets::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use goatq_protocol::message::metadata::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use goatq_protocol::message::produce::{PartitionProduceResponse, TopicProduceResponse};
use goatq_protocol::message::{
    ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    ProduceRequest, ProduceResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use goatq_protocol::record::split;
use goatq_protocol::wire::{Response, Versioned};
use goatq_protocol::{ApiKey, ErrorCode, frame};

/// The supported APIs, each in a single version that uses topic names.
const APIS: [(ApiKey, i16); 7] = [
    (ApiKey::ApiVersions, 3),
    (ApiKey::Metadata, 9),
    (ApiKey::CreateTopics, 5),
    (ApiKey::DeleteTopics, 4),
    (ApiKey::ListOffsets, 5),
    (ApiKey::Produce, 9),
    (ApiKey::Fetch, 11),
];
/// How often a waiting fetch checks for new records.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A partition's batches, each paired with the offset that follows it.
type Log = Vec<(i64, Bytes)>;

/// The broker's state.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// Whether the broker has goatQ's feature and its topic config `durability`.
    pub(crate) is_goatq: bool,
    /// Whether CreateTopics returns no configs, as to a user without DescribeConfigs.
    pub(crate) withholds_configs: bool,
    pub(crate) topics: BTreeMap<String, Vec<Log>>,
    /// Whether a Produce request has arrived in a renewed SASL session.
    pub(crate) has_renewed_producer: bool,
    /// The configs of every topic ever created.
    pub(crate) configs: Vec<BTreeMap<String, String>>,
    /// The SASL messages that have arrived.
    pub(crate) logins: BTreeSet<String>,
    /// The error code for CreateTopics. The topic exists afterwards in any case.
    pub(crate) create_error: i16,
    /// The error code with which DeleteTopics is refused.
    pub(crate) delete_error: i16,
}

/// A broker that serves until the test ends.
#[derive(Debug, Clone)]
pub(crate) struct Stub {
    pub(crate) port: u16,
    /// The port of the controller, if that is another broker.
    controller_port: Option<u16>,
    state: Arc<Mutex<State>>,
}

impl Stub {
    pub(crate) fn start() -> Result<Self> {
        Self::listen(None, Arc::default())
    }

    /// Starts another broker of this cluster, which forwards nothing to the controller, as with ZooKeeper.
    pub(crate) fn add_broker(&self) -> Result<Self> {
        Self::listen(Some(self.port), Arc::clone(&self.state))
    }

    fn listen(controller_port: Option<u16>, state: Arc<Mutex<State>>) -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let stub = Self { port: listener.local_addr()?.port(), controller_port, state };
        let serving = stub.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let stub = serving.clone();
                // The thread exits when the client disconnects.
                std::thread::spawn(move || stub.serve(stream));
            }
        });
        Ok(stub)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the lock is not poisoned")
    }

    fn serve(&self, mut stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        let mut sessions = 0;
        loop {
            let mut prefix = [0; frame::PREFIX_LEN];
            stream.read_exact(&mut prefix)?;
            let mut body = vec![0; frame::request_length(prefix, 1 << 24)?];
            stream.read_exact(&mut body)?;
            let (header, body) = RequestHeader::decode(Bytes::from(body))?;
            sessions += usize::from(header.api_key == ApiKey::SaslHandshake);
            self.state().has_renewed_producer |= sessions > 1 && header.api_key == ApiKey::Produce;
            for part in self.handle(&header, body)? {
                stream.write_all(&part)?;
            }
        }
    }

    fn handle(&self, header: &RequestHeader, body: Bytes) -> Result<Vec<Bytes>> {
        let version = header.api_version;
        match header.api_key {
            ApiKey::ApiVersions => {
                let api = |(key, version): (ApiKey, i16)| ApiVersion {
                    api_key: key.code(),
                    min_version: version,
                    max_version: version,
                };
                let name = if self.state().is_goatq { "goatq.format.version" } else { "metadata.version" };
                let response = ApiVersionsResponse {
                    api_keys: APIS.map(api).to_vec(),
                    supported_features: vec![SupportedFeatureKey { name: name.into(), min_version: 1, max_version: 1 }],
                    ..Default::default()
                };
                reply(header, &response)
            }
            ApiKey::SaslHandshake => reply(header, &SaslHandshakeResponse::default()),
            ApiKey::SaslAuthenticate => {
                let request = SaslAuthenticateRequest::from_bytes(body, version)?;
                self.state().logins.insert(String::from_utf8_lossy(&request.auth_bytes).into_owned());
                reply(header, &SaslAuthenticateResponse { session_lifetime_ms: 2_000, ..Default::default() })
            }
            ApiKey::Metadata => reply(header, &self.metadata(&MetadataRequest::from_bytes(body, version)?)),
            ApiKey::CreateTopics if self.controller_port.is_some() => {
                let refusal =
                    CreatableTopicResult { error_code: ErrorCode::NotController.code(), ..Default::default() };
                reply(header, &CreateTopicsResponse { topics: vec![refusal], ..Default::default() })
            }
            ApiKey::CreateTopics => reply(header, &self.create(&CreateTopicsRequest::from_bytes(body, version)?)),
            ApiKey::DeleteTopics => reply(header, &self.delete(&DeleteTopicsRequest::from_bytes(body, version)?)),
            ApiKey::ListOffsets => reply(header, &self.offsets(&ListOffsetsRequest::from_bytes(body, version)?)),
            ApiKey::Produce => reply(header, &self.produce(ProduceRequest::from_bytes(body, version)?)?),
            ApiKey::Fetch => reply(header, &self.fetch(&FetchRequest::from_bytes(body, version)?)),
            other => bail!("{} is not served", other.name()),
        }
    }

    fn metadata(&self, request: &MetadataRequest) -> MetadataResponse {
        let state = self.state();
        let partition =
            |index| MetadataResponsePartition { partition_index: index, leader_id: 1, ..Default::default() };
        let topic = |name: &str| {
            let logs = state.topics.get(name);
            let error = if logs.is_some() { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition };
            let partitions = (0..logs.map_or(0, Vec::len) as i32).map(partition).collect();
            MetadataResponseTopic {
                error_code: error.code(),
                name: Some(name.into()),
                partitions,
                ..Default::default()
            }
        };
        let names = request.topics.iter().flatten().filter_map(|topic| topic.name.as_deref());
        let broker = MetadataResponseBroker {
            node_id: 1,
            host: "127.0.0.1".into(),
            port: i32::from(self.controller_port.unwrap_or(self.port)),
            ..Default::default()
        };
        MetadataResponse {
            brokers: vec![broker],
            controller_id: 1,
            topics: names.map(topic).collect(),
            ..Default::default()
        }
    }

    fn create(&self, request: &CreateTopicsRequest) -> CreateTopicsResponse {
        let mut state = self.state();
        let mut topics = Vec::new();
        for topic in &request.topics {
            state.topics.insert(topic.name.to_string(), vec![Log::new(); topic.num_partitions as usize]);
            let configs = topic.configs.iter().map(|config| {
                (config.name.to_string(), config.value.as_ref().map(ToString::to_string).unwrap_or_default())
            });
            let mut configs: BTreeMap<String, String> = configs.collect();
            state.configs.push(configs.clone());
            if state.is_goatq {
                configs.entry("durability".to_owned()).or_insert_with(|| "fsync".to_owned());
            }
            let configs = configs.into_iter().map(|(name, value)| CreatableTopicConfigs {
                name: name.into(),
                value: Some(value.into()),
                ..Default::default()
            });
            topics.push(CreatableTopicResult {
                name: topic.name.clone(),
                error_code: state.create_error,
                configs: if state.withholds_configs { None } else { Some(configs.collect()) },
                ..Default::default()
            });
        }
        CreateTopicsResponse { topics, ..Default::default() }
    }

    fn delete(&self, request: &DeleteTopicsRequest) -> DeleteTopicsResponse {
        let mut state = self.state();
        let error_code =
            if self.controller_port.is_some() { ErrorCode::NotController.code() } else { state.delete_error };
        let delete = |name: &bytestring::ByteString| {
            if error_code == 0 {
                state.topics.remove(&name[..]);
            }
            DeletableTopicResult { name: Some(name.clone()), error_code, ..Default::default() }
        };
        DeleteTopicsResponse { responses: request.topic_names.iter().map(delete).collect(), ..Default::default() }
    }

    fn offsets(&self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        let state = self.state();
        let topic = |topic: &goatq_protocol::message::list_offsets::ListOffsetsTopic| {
            let partition = |requested: &goatq_protocol::message::list_offsets::ListOffsetsPartition| {
                let end = state
                    .topics
                    .get(&topic.name[..])
                    .and_then(|logs| end(logs.get(requested.partition_index as usize)?));
                let offset = if requested.timestamp == -2 { 0 } else { end.unwrap_or(0) };
                ListOffsetsPartitionResponse {
                    partition_index: requested.partition_index,
                    offset,
                    ..Default::default()
                }
            };
            let partitions = topic.partitions.iter().map(partition).collect();
            ListOffsetsTopicResponse { name: topic.name.clone(), partitions }
        };
        ListOffsetsResponse { topics: request.topics.iter().map(topic).collect(), ..Default::default() }
    }

    fn produce(&self, request: ProduceRequest) -> Result<ProduceResponse> {
        let mut state = self.state();
        let mut responses = Vec::new();
        for topic in request.topic_data {
            let logs = state.topics.get_mut(&topic.name[..]).context("an unknown topic")?;
            let mut partition_responses = Vec::new();
            for data in topic.partition_data {
                let log = logs.get_mut(data.index as usize).context("an unknown partition")?;
                let base_offset = end(log).unwrap_or(0);
                for batch in split(&data.records.unwrap_or_default().into_bytes()) {
                    let mut batch = batch?;
                    batch.verify_crc()?;
                    batch.assign(end(log).unwrap_or(0), 0)?;
                    log.push((batch.header().next_offset(), Bytes::from(batch.to_chunks().concat())));
                }
                let response = PartitionProduceResponse { index: data.index, base_offset, ..Default::default() };
                partition_responses.push(response);
            }
            responses.push(TopicProduceResponse { name: topic.name, partition_responses, ..Default::default() });
        }
        Ok(ProduceResponse { responses, ..Default::default() })
    }

    fn fetch(&self, request: &FetchRequest) -> FetchResponse {
        let mut waited = Duration::ZERO;
        loop {
            let (responses, bytes) = self.read(request);
            if bytes > 0 || waited.as_millis() >= request.max_wait_ms as u128 {
                return FetchResponse { responses, ..Default::default() };
            }
            std::thread::sleep(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
    }

    fn read(&self, request: &FetchRequest) -> (Vec<FetchableTopicResponse>, usize) {
        let (state, mut bytes, mut responses) = (self.state(), 0, Vec::new());
        for topic in &request.topics {
            let mut partitions = Vec::new();
            for requested in &topic.partitions {
                let log = state.topics.get(&topic.topic[..]).and_then(|logs| logs.get(requested.partition as usize));
                let batches = log.into_iter().flatten().filter(|(next, _)| *next > requested.fetch_offset);
                let records: Vec<Bytes> = batches.map(|(_, batch)| batch.clone()).take(100).collect();
                bytes += records.iter().map(Bytes::len).sum::<usize>();
                let records = Some(records.into_iter().collect());
                partitions.push(PartitionData { partition_index: requested.partition, records, ..Default::default() });
            }
            responses.push(FetchableTopicResponse { topic: topic.topic.clone(), partitions, ..Default::default() });
        }
        (responses, bytes)
    }
}

fn end(log: &Log) -> Option<i64> {
    log.last().map(|(next, _)| *next)
}

fn reply<R: Response>(header: &RequestHeader, response: &R) -> Result<Vec<Bytes>> {
    Ok(frame::encode_response(header.correlation_id, response, header.api_version)?)
}
