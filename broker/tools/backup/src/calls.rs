//! Sends backup requests, and finds the leaders of partitions.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_admin::topics::Topic;
use goatq_admin::{Admin, AdminError, ErrorKind, Result, Target};
use goatq_metadata::format::Gate;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::backup::{BackupCall, BackupRequest, VERSION};
use serde::de::DeserializeOwned;

use super::{failed, transient};

/// Kafka and older releases would close the connection on a backup request.
pub(super) async fn require_backups(admin: &Admin) -> Result<()> {
    if admin.format_levels().await?.0 >= Gate::PrivateRequests.level() {
        return Ok(());
    }
    let message = "backups need a goatQ cluster at format level 2; run `goatq cluster upgrade`";
    Err(AdminError::new(ErrorKind::Conflict, message))
}

/// Makes a call once. `T` is the result type that its variant names.
pub(super) async fn backup_call<T: DeserializeOwned>(
    admin: &Admin,
    target: Target,
    call: &BackupCall,
    records: Bytes,
) -> Result<T> {
    Ok(backup_exchange(admin, target, call, records).await?.0)
}

/// Like [`backup_call`], and also returns the response's batches.
pub(super) async fn backup_exchange<T: DeserializeOwned>(
    admin: &Admin,
    target: Target,
    call: &BackupCall,
    records: Bytes,
) -> Result<(T, Bytes)> {
    let request = BackupRequest { json: serde_json::to_vec(call).map_err(failed)?.into(), records };
    let response = admin.send(target, &request, VERSION).await?;
    match response.outcome.result() {
        Ok(result) => Ok((result, response.records)),
        Err(error) if error.code == ErrorCode::BrokerNotAvailable.code() => Err(transient(error.message)),
        Err(error) => Err(error.into()),
    }
}

/// Returns the time that the cluster has recorded for each series of backups, or `None` below format level 3.
pub(super) async fn backup_series(admin: &Admin, applied_index: i64) -> Result<Option<BTreeMap<Uuid, i64>>> {
    match backup_call_any(admin, &BackupCall::Series { applied_index }).await {
        Err(error) if is_unknown_call(&error) => Ok(None),
        series => series,
    }
}

/// Makes a call that any broker can serve, with retries.
pub(super) async fn backup_call_any<T: DeserializeOwned>(admin: &Admin, call: &BackupCall) -> Result<T> {
    admin.retrying(|| backup_call(admin, Target::Any, call, Bytes::new())).await
}

/// Returns whether the broker runs an older release, which lacks the call.
pub(super) fn is_unknown_call(error: &AdminError) -> bool {
    error.code == Some(ErrorCode::InvalidRequest)
}

/// Caches each topic's metadata until a request fails.
pub(super) struct Leaders<'a> {
    admin: &'a Admin,
    topics: RefCell<BTreeMap<String, Topic>>,
}

impl<'a> Leaders<'a> {
    pub(super) fn new(admin: &'a Admin) -> Self {
        Self { admin, topics: RefCell::default() }
    }

    /// Reads the leaders of all topics in one request, and returns the topics.
    pub(super) async fn preload(&self) -> Result<Vec<Topic>> {
        let topics = self.admin.retrying(|| self.admin.topics(None)).await?;
        self.topics.replace(topics.iter().map(|topic| (topic.name.clone(), topic.clone())).collect());
        Ok(topics)
    }

    /// Runs `request` for the partition's leader, with retries.
    pub(super) async fn call<T>(
        &self,
        topic: &str,
        partition: i32,
        request: impl AsyncFn(Target) -> Result<T>,
    ) -> Result<T> {
        let attempt = || async {
            let result = async { request(Target::Broker(self.leader(topic, partition).await?)).await }.await;
            result.inspect_err(|_| drop(self.topics.borrow_mut().remove(topic)))
        };
        self.admin.retrying(attempt).await
    }

    async fn leader(&self, name: &str, partition: i32) -> Result<i32> {
        if let Some(topic) = self.topics.borrow().get(name) {
            return topic.leader(partition);
        }
        let topic = self.admin.topic(name).await.map_err(maybe_stale)?;
        self.topics.borrow_mut().entry(name.to_owned()).or_insert(topic).leader(partition)
    }

    pub(super) async fn is_deleted(&self, name: &str, id: Uuid) -> bool {
        match self.admin.topic(name).await {
            Ok(topic) => topic.id != id.to_string(),
            Err(error) => error.kind == ErrorKind::NotFound,
        }
    }
}

/// Makes "not found" transient: a broker may not know a new topic yet.
pub(super) fn maybe_stale(error: AdminError) -> AdminError {
    if error.kind == ErrorKind::NotFound { transient(error.message) } else { error }
}
