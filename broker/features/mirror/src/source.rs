//! A client of the source cluster. It sends only requests that read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use futures_util::future::{BoxFuture, try_join_all};
use goatq_metadata::format::FORMAT_FEATURE;
use goatq_metadata::record::MirrorRecord;
use goatq_net::client::{Client, ClientError};
use goatq_net::pipelines::{Frame, Pipelines};
use goatq_net::pool::{ConnectionPool, Resend};
use goatq_net::{Transport, dialer};
use goatq_protocol::client::ClientCodec;
use goatq_protocol::message::api_versions::ApiVersion;
use goatq_protocol::message::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use goatq_protocol::message::metadata::{MetadataRequestTopic, MetadataResponsePartition, MetadataResponseTopic};
use goatq_protocol::message::{
    ApiVersionsRequest, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
};
use goatq_protocol::wire::Request;
use goatq_protocol::{ApiKey, ErrorCode};
use goatq_rpc::mirror::{EndOffsets, MirrorCall, MirrorError, VERSION};
use goatq_text::host_port::{HostPort, without_listener_name};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::Mirrors;
use super::security::SourceCredentials;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a source broker may send nothing while a response is due.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Per broker, beside those of the fetchers. They stay open, and count toward the source's `max.connections.per.ip`.
const CONNECTIONS: usize = 4;
/// The first Metadata version with leader epochs, from Kafka 2.1.
const MIN_METADATA_VERSION: i16 = 7;
const LIST_OFFSETS_VERSION: i16 = 7;
const GOATQ_HINT: &str = "--copy needs a goatQ source of release 0.3 or later, and a reversal a later one";
const SECURITY_HINT: &str =
    "check the address, security.protocol in --source-config, and the source's max.connections.per.ip";

/// Parses `host:port`, with an optional `PROTOCOL://` as Kafka's clients allow.
fn parse_server(text: &str) -> Option<HostPort> {
    HostPort::parse_strict(without_listener_name(text)).filter(|address| !address.host.is_empty())
}

fn failure(broker: &HostPort, error: impl fmt::Display) -> MirrorError {
    MirrorError::unavailable(format!("source broker {broker}: {error}"))
}

/// Turns an error code of the source into an error that names what was requested.
pub(crate) fn check(code: i16, subject: impl fmt::Display) -> Result<(), MirrorError> {
    let name = match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => return Ok(()),
        Some(error) => error.name().to_owned(),
        None => format!("error {code}"),
    };
    Err(MirrorError { code, message: format!("the source returned {name} for {subject}") })
}

/// The source's brokers and topics.
#[derive(Debug)]
pub(crate) struct SourceMetadata {
    pub(crate) cluster_id: ByteString,
    /// The broker that sent this metadata.
    pub(crate) origin: HostPort,
    pub(crate) brokers: BTreeMap<i32, HostPort>,
    /// That broker's format level, or `None` if it is not goatQ.
    pub(crate) format_level: Option<i16>,
    /// The partitions of each topic are in order.
    pub(crate) topics: BTreeMap<ByteString, MetadataResponseTopic>,
}

impl SourceMetadata {
    fn new(origin: HostPort, response: MetadataResponse) -> Self {
        let brokers = response
            .brokers
            .iter()
            .filter_map(|broker| Some((broker.node_id, HostPort::new(&broker.host, broker.port.try_into().ok()?))));
        let topics = response.topics.into_iter().filter_map(|mut topic| {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
            Some((topic.name.clone()?, topic))
        });
        let cluster_id = response.cluster_id.unwrap_or_default();
        Self { cluster_id, origin, format_level: None, brokers: brokers.collect(), topics: topics.collect() }
    }

    pub(crate) fn partition(&self, topic: &str, index: i32) -> Option<&MetadataResponsePartition> {
        let partition = self.topics.get(topic)?.partitions.get(usize::try_from(index).ok()?)?;
        (partition.partition_index == index).then_some(partition)
    }

    /// Returns the address and epoch of a partition's leader.
    pub(crate) fn leader(&self, topic: &str, index: i32) -> Option<(&HostPort, i32)> {
        let partition = self.partition(topic, index)?;
        Some((self.brokers.get(&partition.leader_id)?, partition.leader_epoch))
    }
}

/// Returns the newest version that a broker supports, up to `max_version`.
fn version_of<R: Request>(versions: &[ApiVersion], max_version: i16) -> Result<i16, MirrorError> {
    let min_version = if R::KEY == ApiKey::Metadata { MIN_METADATA_VERSION } else { R::VERSIONS.min };
    let api = versions.iter().find(|api| api.api_key == R::KEY.code());
    let Some(api) = api.filter(|api| api.max_version >= min_version && api.min_version <= max_version) else {
        let message = format!("the source does not support {} versions {min_version} to {max_version}", R::KEY);
        return Err(MirrorError::new(ErrorCode::UnsupportedVersion, message));
    };
    Ok(api.max_version.min(max_version))
}

/// A connection to one source broker. It is unusable after an error.
pub(crate) struct Connection {
    client: Client,
    address: HostPort,
    versions: Arc<[ApiVersion]>,
}

impl Connection {
    /// Sends a request in the newest version that the broker supports, up to `max_version`.
    pub(crate) async fn send<R: Request>(&mut self, request: &R, max_version: i16) -> Result<R::Response, MirrorError> {
        let version = version_of::<R>(&self.versions, max_version)?;
        self.client.call(request, version).await.map_err(|error| match error {
            ClientError::Io(_) if R::KEY == ApiKey::Metadata => {
                failure(&self.address, format!("{error}; {SECURITY_HINT}"))
            }
            error => failure(&self.address, error),
        })
    }

    /// As [`Source::list_offsets`], on this connection.
    pub(crate) async fn list_offsets(
        &mut self,
        partitions: &[(ByteString, i32, i32)],
        timestamp: i64,
    ) -> Result<EndOffsets, MirrorError> {
        Ok(found_offsets(self.send(&offsets_request(partitions, timestamp), LIST_OFFSETS_VERSION).await?))
    }
}

fn offsets_request(partitions: &[(ByteString, i32, i32)], timestamp: i64) -> ListOffsetsRequest {
    let mut topics: BTreeMap<ByteString, Vec<_>> = BTreeMap::new();
    for (topic, partition_index, current_leader_epoch) in partitions.iter().cloned() {
        topics.entry(topic).or_default().push(ListOffsetsPartition {
            partition_index,
            current_leader_epoch,
            timestamp,
        });
    }
    let topics = topics.into_iter().map(|(name, partitions)| ListOffsetsTopic { name, partitions }).collect();
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

fn found_offsets(response: ListOffsetsResponse) -> EndOffsets {
    let mut offsets = EndOffsets::new();
    for topic in response.topics {
        let found = topic.partitions.iter().filter(|partition| partition.error_code == 0 && partition.offset >= 0);
        offsets.entry(topic.name).or_default().extend(found.map(|found| (found.partition_index, found.offset)));
    }
    offsets
}

/// Connects to the brokers of one source.
pub(crate) struct Source {
    mirror: Arc<MirrorRecord>,
    credentials: SourceCredentials,
    transport: Transport,
    bootstrap: Vec<HostPort>,
    /// The brokers in the last metadata, in the order in which to try them next.
    known: Mutex<Vec<HostPort>>,
    pool: ConnectionPool<HostPort, Connection>,
    pipelines: Pipelines<HostPort, MirrorError>,
    /// Those of each broker's newest connection.
    versions: Mutex<BTreeMap<HostPort, Arc<[ApiVersion]>>>,
    correlation_id: AtomicI32,
}

impl Source {
    pub(crate) fn new(mirror: Arc<MirrorRecord>, mirrors: &Mirrors) -> Result<Self, MirrorError> {
        let servers = mirror.source.split(',').map(str::trim).filter(|server| !server.is_empty());
        let bootstrap = servers.map(parse_server).collect::<Option<Vec<_>>>().filter(|servers| !servers.is_empty());
        let bootstrap =
            bootstrap.ok_or_else(|| MirrorError::invalid("The source must be a comma-separated list of host:port."))?;
        let credentials = SourceCredentials::new(mirror.clone(), mirrors.config.clone(), mirrors.reloads.clone());
        let transport = mirrors.transport.clone();
        Ok(Self {
            mirror,
            credentials,
            transport,
            bootstrap,
            known: Mutex::default(),
            pool: ConnectionPool::new(CONNECTIONS),
            pipelines: Pipelines::new(CONNECTIONS),
            versions: Mutex::default(),
            correlation_id: AtomicI32::new(0),
        })
    }

    fn codec(&self) -> ClientCodec {
        ClientCodec::new(format!("goatq-mirror-{}", self.mirror.name))
    }

    /// Returns the oldest version of an API on a broker that the mirror has connected to.
    pub(crate) fn oldest_version(&self, address: &HostPort, key: ApiKey) -> Option<i16> {
        Some(self.versions.lock().get(address)?.iter().find(|api| api.api_key == key.code())?.min_version)
    }

    /// Opens a connection.
    pub(crate) async fn connect(&self, address: &HostPort) -> Result<Connection, MirrorError> {
        let security = self.credentials.get(&address.host).await?;
        let stream = timeout(CONNECT_TIMEOUT, self.transport.connect(&address.host, address.port)).await;
        let stream =
            stream.map_err(|_| failure(address, "timed out connecting"))?.map_err(|error| failure(address, error))?;
        let stream = dialer::secure(stream, &address.host, &security).await.map_err(|error| failure(address, error))?;
        let codec = self.codec();
        let mut client = Client { stream, codec, read_timeout: READ_TIMEOUT, max_response_bytes: MAX_RESPONSE_BYTES };
        let response = client.call(&ApiVersionsRequest::default(), 0).await;
        let response = response.map_err(|error| failure(address, format!("{error}; {SECURITY_HINT}")))?;
        check(response.error_code, ApiKey::ApiVersions)?;
        let versions = Arc::<[_]>::from(response.api_keys);
        self.versions.lock().insert(address.clone(), versions.clone());
        Ok(Connection { client, address: address.clone(), versions })
    }

    /// Sends a request in the newest version that the broker supports, up to `max_version`. Concurrent requests share
    /// their round trips; see [`Pipelines`].
    pub(crate) async fn send<R: Request>(
        &self,
        address: &HostPort,
        request: &R,
        max_version: i16,
    ) -> Result<R::Response, MirrorError> {
        let known = self.versions.lock().get(address).cloned();
        let versions = match known {
            Some(versions) => versions,
            None => self.send_as(address, &ApiVersionsRequest::default(), 0).await?.api_keys.into(),
        };
        self.send_as(address, request, version_of::<R>(&versions, max_version)?).await
    }

    /// Like [`Self::send`], in a version that the broker is known to support.
    pub(crate) async fn send_as<R: Request>(
        &self,
        address: &HostPort,
        request: &R,
        version: i16,
    ) -> Result<R::Response, MirrorError> {
        let mut codec = self.codec().after(self.correlation_id.fetch_add(1, Ordering::Relaxed));
        let request = codec.encode(request, version).map_err(|error| failure(address, error))?;
        let response = self.exchange(address, request).await?;
        codec.decode(response, version).map_err(|error| failure(address, error))
    }

    fn exchange<'a>(&'a self, address: &'a HostPort, request: Frame) -> BoxFuture<'a, Result<Bytes, MirrorError>> {
        Box::pin(self.pipelines.send(address, request, move |requests| async move {
            let requests = &requests;
            let exchange = |mut connection: Connection| async move {
                let responses = connection.client.call_pipelined(requests).await;
                Ok((responses.map_err(|error| failure(address, error))?, connection))
            };
            self.pool.send(address, Resend::If(|_| true), || Box::pin(self.connect(address)), exchange).await
        }))
    }

    /// Sends a request on a connection of its own, which the broker may close on it.
    async fn send_alone<R: Request>(
        &self,
        address: &HostPort,
        request: &R,
        max_version: i16,
    ) -> Result<R::Response, MirrorError> {
        let exchange = |mut connection: Connection| async move {
            let response = connection.send(request, max_version).await?;
            Ok((response, connection))
        };
        self.pool.send(address, Resend::If(|_| true), || Box::pin(self.connect(address)), exchange).await
    }

    /// Lists the earliest or latest offsets of partitions, given by topic, index and leader epoch.
    pub(crate) async fn list_offsets(
        &self,
        address: &HostPort,
        partitions: &[(ByteString, i32, i32)],
        timestamp: i64,
    ) -> Result<EndOffsets, MirrorError> {
        Ok(found_offsets(self.send(address, &offsets_request(partitions, timestamp), LIST_OFFSETS_VERSION).await?))
    }

    /// Returns the source's format level, or `None` for Kafka.
    pub(crate) async fn format_level(&self, address: &HostPort) -> Result<Option<i16>, MirrorError> {
        let request = ApiVersionsRequest {
            client_software_name: "goatq".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let response = self.send(address, &request, 3).await?;
        check(response.error_code, ApiKey::ApiVersions)?;
        let format = response.finalized_features.iter().find(|feature| feature.name == FORMAT_FEATURE);
        Ok(format.map(|feature| feature.max_version_level))
    }

    /// Makes one of goatQ's own calls. Kafka closes the connection on it.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        address: &HostPort,
        call: &MirrorCall,
    ) -> Result<T, MirrorError> {
        let request = &call.request();
        let exchange = |mut connection: Connection| async move {
            let response = connection.client.call(request, VERSION).await.map_err(|error| failure(address, error))?;
            Ok::<_, MirrorError>((response, connection))
        };
        let response = self.pool.send(address, Resend::Never, || Box::pin(self.connect(address)), exchange).await;
        let response = response.map_err(|error| MirrorError::unavailable(format!("{error}; {GOATQ_HINT}")))?;
        response.result().map_err(|error: MirrorError| {
            let reason = if error.is_unknown_call() { GOATQ_HINT } else { &error.message };
            MirrorError { code: error.code, message: format!("the source refused: {reason}") }
        })
    }

    /// Reads the metadata of all topics. Brokers take turns, so that one with stale metadata cannot mislead for long.
    pub(crate) async fn metadata(&self) -> Result<SourceMetadata, MirrorError> {
        let known = self.known.lock().clone();
        let others: Vec<_> = self.bootstrap.iter().filter(|address| !known.contains(address)).cloned().collect();
        let mut failures = Vec::new();
        for address in [known, others].concat() {
            match self.metadata_from(address).await {
                Ok(metadata) => {
                    let mut brokers: Vec<_> = metadata.brokers.values().cloned().collect();
                    let next = brokers.iter().position(|address| *address == metadata.origin).map_or(0, |at| at + 1);
                    brokers.rotate_left(next);
                    let is_current = |address: &HostPort| *address == metadata.origin || brokers.contains(address);
                    self.pool.retain(is_current);
                    self.versions.lock().retain(|address, _| is_current(address));
                    *self.known.lock() = brokers;
                    return Ok(metadata);
                }
                Err(error) => failures.push(error),
            }
        }
        Err(failures.pop().unwrap_or_else(|| MirrorError::unavailable("the source has no brokers")))
    }

    /// Returns those topics that no broker of the source has, as opposed to those that the mirror may not describe.
    pub(crate) async fn deleted_topics(
        &self,
        source: &SourceMetadata,
        mut names: Vec<ByteString>,
    ) -> Result<Vec<ByteString>, MirrorError> {
        if names.is_empty() {
            return Ok(names);
        }
        let topics = names.iter().map(|name| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() });
        let request =
            MetadataRequest { topics: Some(topics.collect()), allow_auto_topic_creation: false, ..Default::default() };
        for response in try_join_all(source.brokers.values().map(|address| self.send(address, &request, 12))).await? {
            let unknown =
                response.topics.iter().filter(|it| it.error_code == ErrorCode::UnknownTopicOrPartition.code());
            let unknown: BTreeSet<_> = unknown.filter_map(|topic| topic.name.as_ref()).collect();
            names.retain(|name| unknown.contains(name));
        }
        Ok(names)
    }

    async fn metadata_from(&self, address: HostPort) -> Result<SourceMetadata, MirrorError> {
        let request = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let response = self.send_alone(&address, &request, 12).await?;
        let format_level = self.format_level(&address).await?;
        let metadata = SourceMetadata { format_level, ..SourceMetadata::new(address, response) };
        let found = &metadata.cluster_id;
        let expected = &self.mirror.source_cluster_id;
        if !expected.is_empty() && found != expected {
            return Err(failure(
                &metadata.origin,
                format!("belongs to cluster {found}, but the mirror follows {expected}"),
            ));
        }
        if metadata.brokers.is_empty() {
            return Err(failure(&metadata.origin, "lists no brokers yet"));
        }
        Ok(metadata)
    }
}
