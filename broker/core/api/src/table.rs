//! The API table: the keys and versions this broker supports, and their handlers.

use bytes::Bytes;
use futures_util::FutureExt;
use goatq_net::{CloseReason, Outcome, Started};
use goatq_protocol::ApiKey;
use goatq_protocol::wire::{VersionRange, Versioned};
use goatq_rpc::PrivateApi;

use super::common::current_metadata::await_current_acls;
use super::common::listings::{self, Listing};
use super::{RequestContext, Stage, Stopwatch};

/// Decodes a request body and starts handling it.
pub(crate) type Handler = fn(RequestContext, Bytes) -> Started;

/// One API.
pub(crate) struct Api {
    /// The API key.
    pub(crate) key: ApiKey,
    /// Supported versions.
    pub(crate) versions: VersionRange,
    /// Whether a request may start while earlier ones on the connection are still in flight.
    pub(crate) pipelined: bool,
    pub(crate) handle: Handler,
}

impl Api {
    /// Returns whether controller listeners also serve this API. Kafka replicates its metadata with Fetch; goatQ does
    /// not.
    pub(crate) fn is_on_controllers(&self) -> bool {
        self.key.scope().on_controller() && self.key != ApiKey::Fetch
    }

    /// Returns the versions that ApiVersions advertises. Produce starts at 0 although 0 to 2 were removed: otherwise
    /// librdkafka before 2.8 assumes a broker older than 0.8 and gives up (KAFKA-18659).
    pub(crate) fn advertised(&self) -> VersionRange {
        let min = if self.key == ApiKey::Produce { 0 } else { self.versions.min };
        VersionRange::new(min, self.versions.max)
    }
}

/// Decodes a request body. A malformed body closes the connection.
fn decode<M: Versioned>(body: Bytes, version: i16) -> Result<M, Outcome> {
    M::from_bytes(body, version).map_err(|error| Outcome::Close(CloseReason::InvalidRequest(error.to_string())))
}

/// Builds the table from the handler modules. Each entry has one of six kinds:
///
/// - `plain`: the module exports `handle(&RequestContext, XRequest) -> XResponse`.
/// - `admin`: like `plain`, for a change that the controller's current ACLs must allow.
/// - `listing`: like `plain`, but a large [`Listing`] leaves the network thread.
/// - `whole`: `handle` builds the [`Outcome`] itself, because it may have memory to account for.
/// - `timed`: like `whole`, but `handle` also runs the [`Stopwatch`], because its labels depend on the request.
/// - `staged`: the module exports `start(RequestContext, XRequest) -> Stage`, which creates a future only if the
///   request has to wait.
macro_rules! apis {
    (@reply plain $key:ident $module:ident $cx:ident $request:ident) => {
        $cx.throttled_reply(super::$module::handle(&$cx, $request).await)
    };
    (@reply admin $key:ident $module:ident $cx:ident $request:ident) => {{
        await_current_acls(&$cx).await;
        apis!(@reply plain $key $module $cx $request)
    }};
    (@reply whole $key:ident $module:ident $cx:ident $request:ident) => { super::$module::handle(&$cx, $request).await };
    (@reply listing $key:ident $module:ident $cx:ident $request:ident) => {{
        let offloaded = Listing::is_large(&$request, &$cx).then(|| $cx.clone());
        let handler = async move { apis!(@reply plain $key $module $cx $request) }.boxed();
        match offloaded {
            Some(cx) => listings::offload(cx, ApiKey::$key, handler).await,
            None => handler.await,
        }
    }};
    (@handle $key:ident $module:ident staged) => {
        |cx, body| {
            let watch = Stopwatch::start(&cx, ApiKey::$key);
            let stage = match decode(body, cx.api_version) {
                Ok(request) => super::$module::start(cx, request),
                Err(close) => return Started::Done(close),
            };
            match stage {
                Stage::Completed(outcome) => {
                    watch.record_completed();
                    Started::Done(outcome)
                }
                Stage::Waiting(rest) => Started::Running(watch.waiting(rest).boxed()),
                Stage::Exclusive(rest) => Started::Alone(watch.waiting(rest).boxed()),
            }
        }
    };
    (@handle $key:ident $module:ident timed) => {
        |cx, body| {
            let watch = Stopwatch::start(&cx, ApiKey::$key);
            match decode(body, cx.api_version) {
                Ok(request) => Started::Running(super::$module::handle(cx, request, watch).boxed()),
                Err(close) => Started::Done(close),
            }
        }
    };
    (@handle $key:ident $module:ident $kind:ident) => {
        |cx, body| {
            let watch = Stopwatch::start(&cx, ApiKey::$key);
            let handler_future = async move {
                let request = match decode(body, cx.api_version) {
                    Ok(request) => request,
                    Err(close) => return close,
                };
                apis!(@reply $kind $key $module cx request)
            };
            Started::Running(watch.run(handler_future).boxed())
        }
    };
    ($($key:ident => $module:ident $kind:ident $(, pipelined = $pipelined:literal)?;)*) => {
        static APIS: &[Api] = &[$(Api {
            key: ApiKey::$key,
            versions: ApiKey::$key.stable_versions(),
            pipelined: false $(|| $pipelined)?,
            handle: apis!(@handle $key $module $kind),
        },)*];
    };
}

apis! {
    Produce => produce staged, pipelined = true;
    Fetch => fetch timed;
    ListOffsets => list_offsets plain;
    Metadata => metadata listing;
    OffsetCommit => offset_commit plain, pipelined = true;
    OffsetFetch => offset_fetch plain;
    FindCoordinator => find_coordinator plain;
    JoinGroup => join_group plain;
    Heartbeat => heartbeat plain;
    LeaveGroup => leave_group plain;
    SyncGroup => sync_group plain;
    DescribeGroups => describe_groups plain;
    ListGroups => list_groups plain;
    SaslHandshake => sasl_handshake plain;
    ApiVersions => api_versions plain;
    CreateTopics => create_topics admin;
    DeleteTopics => delete_topics admin;
    DeleteRecords => delete_records plain;
    InitProducerId => init_producer_id plain;
    OffsetForLeaderEpoch => offset_for_leader_epoch plain;
    AddPartitionsToTxn => add_partitions_to_txn plain;
    AddOffsetsToTxn => add_offsets_to_txn plain;
    EndTxn => end_txn plain;
    WriteTxnMarkers => write_txn_markers plain;
    TxnOffsetCommit => txn_offset_commit plain;
    DescribeAcls => describe_acls listing;
    CreateAcls => create_acls admin;
    DeleteAcls => delete_acls admin;
    DescribeConfigs => describe_configs listing;
    AlterConfigs => alter_configs admin;
    AlterReplicaLogDirs => alter_replica_log_dirs plain;
    DescribeLogDirs => describe_log_dirs listing;
    SaslAuthenticate => sasl_authenticate plain;
    CreatePartitions => create_partitions admin;
    CreateDelegationToken => create_delegation_token admin;
    RenewDelegationToken => renew_delegation_token plain;
    ExpireDelegationToken => expire_delegation_token plain;
    DescribeDelegationToken => describe_delegation_token listing;
    DeleteGroups => delete_groups plain;
    ElectLeaders => elect_leaders admin;
    IncrementalAlterConfigs => incremental_alter_configs admin;
    AlterPartitionReassignments => alter_partition_reassignments admin;
    ListPartitionReassignments => list_partition_reassignments listing;
    OffsetDelete => offset_delete plain;
    DescribeClientQuotas => describe_client_quotas listing;
    AlterClientQuotas => alter_client_quotas admin;
    DescribeUserScramCredentials => describe_user_scram_credentials listing;
    AlterUserScramCredentials => alter_user_scram_credentials plain;
    DescribeQuorum => describe_quorum plain;
    UpdateFeatures => update_features admin;
    DescribeCluster => describe_cluster plain;
    DescribeProducers => describe_producers plain;
    UnregisterBroker => unregister_broker admin;
    DescribeTransactions => describe_transactions plain;
    ListTransactions => list_transactions plain;
    ConsumerGroupHeartbeat => consumer_group_heartbeat plain;
    ConsumerGroupDescribe => consumer_group_describe plain;
    GetTelemetrySubscriptions => get_telemetry_subscriptions plain;
    PushTelemetry => push_telemetry plain;
    ListConfigResources => list_config_resources listing;
    DescribeTopicPartitions => describe_topic_partitions listing;
    ShareGroupHeartbeat => share_group_heartbeat plain;
    ShareGroupDescribe => share_group_describe plain;
    ShareFetch => share_fetch whole;
    ShareAcknowledge => share_acknowledge plain;
    AddRaftVoter => add_raft_voter admin;
    RemoveRaftVoter => remove_raft_voter admin;
    InitializeShareGroupState => initialize_share_group_state plain;
    ReadShareGroupState => read_share_group_state plain;
    WriteShareGroupState => write_share_group_state plain;
    DeleteShareGroupState => delete_share_group_state plain;
    ReadShareGroupStateSummary => read_share_group_state_summary plain;
    StreamsGroupHeartbeat => streams_group_heartbeat plain;
    StreamsGroupDescribe => streams_group_describe plain;
    DescribeShareGroupOffsets => describe_share_group_offsets plain;
    AlterShareGroupOffsets => alter_share_group_offsets plain;
    DeleteShareGroupOffsets => delete_share_group_offsets plain;
    StreamsGroupTopologyDescriptionUpdate => streams_group_topology_description_update plain;
    UnregisterController => unregister_controller admin;
}

/// Returns the handler of one of goatQ's own requests.
pub(super) fn private(api: PrivateApi) -> Handler {
    match api {
        PrivateApi::Mirror => |cx, body| Started::Running(super::mirror::handle(cx, body).boxed()),
        PrivateApi::Forward => |cx, body| Started::Running(super::forward::handle(cx, body).boxed()),
        PrivateApi::DescribeActivity => |cx, _| Started::Done(cx.reply(&super::describe_activity::handle(&cx))),
        PrivateApi::Undelete => |cx, body| Started::Running(super::undelete::handle(cx, body).boxed()),
        PrivateApi::DescribeQueues => |cx, body| Started::Alone(super::describe_queues::handle(cx, body).boxed()),
        PrivateApi::QueueState => |cx, body| Started::Running(super::queue_state::handle(cx, body).boxed()),
        PrivateApi::WriteDeadLetters => {
            |cx, body| Started::Running(super::write_dead_letters::handle(cx, body).boxed())
        }
        PrivateApi::DescribeTiering => |cx, _| Started::Done(cx.reply(&super::describe_tiering::handle(&cx))),
        PrivateApi::Backup => |cx, body| Started::Running(super::backup::handle(cx, body).boxed()),
        PrivateApi::FetchAhead => |cx, body| Started::Running(super::fetch_ahead::handle(cx, body).boxed()),
        PrivateApi::ListSharePartitions => {
            |cx, body| Started::Done(cx.reply(&super::list_share_partitions::handle(&cx, body)))
        }
        PrivateApi::ReadReplica => |cx, body| Started::Alone(super::read_replica::handle(cx, body).boxed()),
        PrivateApi::QueueBacklog => |cx, body| Started::Running(super::queue_backlog::handle(cx, body).boxed()),
        PrivateApi::SchemaRegistry => |cx, body| Started::Alone(super::schema_registry::handle(cx, body).boxed()),
        PrivateApi::SchemaLeader => |cx, body| Started::Running(super::schema_leader::handle(cx, body).boxed()),
        PrivateApi::AccessKeys => |cx, body| Started::Alone(super::access_keys::handle(cx, body).boxed()),
        PrivateApi::Guardrails => |cx, body| Started::Alone(super::guardrails::handle(cx, body).boxed()),
        PrivateApi::ResetGroup => |cx, body| Started::Alone(super::reset_group::handle(cx, body).boxed()),
        PrivateApi::Clients => |cx, body| Started::Alone(super::clients::handle(cx, body).boxed()),
        PrivateApi::AuditEvents => |cx, body| Started::Alone(super::audit_events::handle(cx, body).boxed()),
        PrivateApi::QueueMessages => |cx, body| Started::Alone(super::queue_messages::handle(cx, body).boxed()),
        PrivateApi::Access => |cx, body| Started::Alone(super::access::handle(cx, body).boxed()),
        PrivateApi::Scrub => |cx, body| Started::Alone(super::scrub::handle(cx, body).boxed()),
        PrivateApi::TieredStore => |cx, body| Started::Running(super::tiered_store::handle(cx, body).boxed()),
    }
}

/// Returns all of Kafka's APIs, sorted by key.
pub(crate) fn all() -> &'static [Api] {
    APIS
}

/// Returns the API with this key, if supported.
pub(crate) fn find(key: i16) -> Option<&'static Api> {
    let index = APIS.binary_search_by_key(&key, |api| api.key.code()).ok()?;
    APIS.get(index)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_sorted_and_matches_api_scopes() {
        assert!(APIS.is_sorted_by(|a, b| a.key < b.key));
        assert!(APIS.iter().all(|api| api.key.scope().on_broker()));
        assert!(APIS.iter().all(|api| api.pipelined == matches!(api.key, ApiKey::Produce | ApiKey::OffsetCommit)));
    }
}
