//! One authenticated call: its user's rights, its queue, and the Kafka requests that it sends.

use std::sync::Arc;
use std::time::Duration;

use goatq_api::relay::User;
use goatq_metadata::image::{AclOperation, ConfigKind, ConfigResource, ResourceType};
use goatq_protocol::PartitionId;
use goatq_protocol::client::ClientCodec;
use goatq_protocol::message::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use goatq_protocol::wire::Request;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::resources::Holder;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::{ACCESS_DENIED, INTERNAL, Result, UNAVAILABLE, check, no_queue};
use crate::input::required;
use crate::queue::Queue;
use crate::service::Sqs;

const CLIENT_ID: &str = "goatq-sqs";
/// How long a step retries. It outlasts the election of a new leader, and ends before the SDKs' timeouts.
const RETRY_TIME: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) sqs: Arc<Sqs>,
    pub(crate) user: User,
    /// The access key that signed the request, if the broker checks signatures.
    pub(crate) key_id: Option<String>,
    /// The scheme and authority under which the client has reached the broker.
    pub(crate) origin: String,
    pub(crate) region: String,
    /// The header `X-Amzn-Trace-Id` of a send.
    pub(crate) trace: Option<String>,
    /// Tells the connection that a long poll has begun to wait.
    pub(crate) waits: Arc<Notify>,
}

/// Returns the queue's name in a URL. Clients may also give the name alone.
fn name_in_url(url: &str) -> &str {
    url.trim().trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

pub(crate) fn name_in_arn(arn: &str) -> Option<&str> {
    match arn.splitn(7, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs", _, _, name] if !name.is_empty() => Some(name),
        _ => None,
    }
}

/// Repeats an attempt while the cluster is unavailable, for a limited time.
pub(crate) async fn retrying<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let deadline = Instant::now() + RETRY_TIME;
    let mut backoff = ExponentialBackoff::CLIENT_REQUEST;
    loop {
        match timeout_at(deadline, attempt()).await {
            Ok(Err(error)) if error.kind == UNAVAILABLE && Instant::now() + backoff.max < deadline => {}
            Ok(result) => return result,
            Err(_) => return Err(UNAVAILABLE.because("A broker does not respond; see `goatq cluster doctor`.")),
        }
        sleep(backoff.next_delay()).await;
    }
}

/// Returns the result for the only item of a request.
pub(crate) fn single<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(|| INTERNAL.because("The broker's response has no result."))
}

/// Returns the first error if all entries of a batch have failed.
pub(crate) fn unless_all_failed<T>(results: Vec<Result<T>>) -> Result<Vec<Result<T>>> {
    match results.first() {
        Some(Err(error)) if results.iter().all(Result::is_err) => Err(error.clone()),
        _ => Ok(results),
    }
}

/// Sends a Kafka request once, to a broker or to this one.
pub(crate) async fn send<R: Request>(
    user: &User,
    broker: Option<i32>,
    request: &R,
    version: i16,
) -> Result<R::Response> {
    send_for(user, broker, None, request, version).await
}

/// Like [`send`], for a request that waits for a partition.
pub(crate) async fn send_for<R: Request>(
    user: &User,
    broker: Option<i32>,
    partition: Option<PartitionId>,
    request: &R,
    version: i16,
) -> Result<R::Response> {
    let mut codec = ClientCodec::new(bytestring::ByteString::from_static(CLIENT_ID));
    let encoded = codec.encode(request, version).map_err(|error| INTERNAL.because(error.to_string()))?;
    let frame = user.exchange_for(broker, partition, encoded).await.map_err(|error| {
        UNAVAILABLE.because(format!("Broker {} is unavailable: {error}.", broker.unwrap_or(user.node.id)))
    })?;
    codec.decode(frame, version).map_err(|error| INTERNAL.because(error.to_string()))
}

/// A new value for a config. `None` returns it to its default.
pub(crate) fn config(name: &str, value: Option<&str>) -> AlterableConfig {
    AlterableConfig { name: name.into(), config_operation: value.is_none().into(), value: value.map(Into::into) }
}

impl Call {
    /// An SQS client has no client id, so its address stands for one.
    pub(crate) fn holder(&self) -> Holder {
        Holder::new(&self.user.channel.principal, &self.user.peer.ip().to_canonical().to_string())
    }

    pub(crate) fn url(&self, queue: &str) -> String {
        format!("{}/{}/{queue}", self.origin, self.sqs.account_id)
    }

    pub(crate) fn arn(&self, queue: &str) -> String {
        format!("arn:aws:sqs:{}:{}:{queue}", self.region, self.sqs.account_id)
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.sqs.node.clock.wall_ms()
    }

    pub(crate) fn require(&self, operation: AclOperation, kind: ResourceType, name: &str) -> Result<()> {
        if self.user.authorize(operation, kind, name) {
            return Ok(());
        }
        let principal = &self.user.channel.principal;
        Err(ACCESS_DENIED.because(format!("{principal} lacks {operation:?} on {kind:?} {name:.249}; see `goatq acl`.")))
    }

    /// Checks that the call's access key is still valid, for work that outlasts a moment.
    pub(crate) fn check_key(&self) -> Result<()> {
        self.key_id.as_deref().map_or(Ok(()), |id| self.sqs.access_key(id).map(drop))
    }

    /// Requires a right on a queue's topic and on its group.
    pub(crate) fn require_on_queue(&self, operation: AclOperation, queue: &Queue) -> Result<()> {
        self.require(operation, ResourceType::Topic, &queue.topic)?;
        self.require(operation, ResourceType::Group, &queue.name)
    }

    pub(crate) fn may_see(&self, queue: &Queue) -> bool {
        self.user.is_authorized(AclOperation::Describe, ResourceType::Topic, &queue.topic)
    }

    /// Looks up a queue that the user may know of. Another broker may just have created it.
    pub(crate) async fn find(&self, name: &str) -> Result<Option<Arc<Queue>>> {
        let is_visible = |queue: &Arc<Queue>| self.may_see(queue);
        if let Some(queue) = self.sqs.queue(name).filter(is_visible) {
            return Ok(Some(queue));
        }
        // The error is the same whether or not the queue exists.
        self.require(AclOperation::Describe, ResourceType::Topic, name)?;
        Box::pin(self.sqs.catch_up()).await?;
        Ok(self.sqs.queue(name).filter(is_visible))
    }

    pub(crate) async fn queue(&self, url: &str) -> Result<Arc<Queue>> {
        self.find(name_in_url(required("QueueUrl", url)?)).await?.ok_or_else(no_queue)
    }

    /// Returns a queue whose settings are about to change, with all changes so far.
    pub(crate) async fn queue_to_change(&self, url: &str) -> Result<Arc<Queue>> {
        self.queue(url).await?.check_writable()?;
        self.sqs.catch_up().await?;
        self.queue(url).await
    }

    pub(crate) async fn alter(&self, resource: ConfigResource, configs: Vec<AlterableConfig>) -> Result<()> {
        self.send_configs(resource, configs, false).await
    }

    /// Checks the user's rights for a change, and its values.
    pub(crate) async fn validate(&self, resource: ConfigResource, configs: Vec<AlterableConfig>) -> Result<()> {
        self.send_configs(resource, configs, true).await
    }

    async fn send_configs(
        &self,
        resource: ConfigResource,
        configs: Vec<AlterableConfig>,
        validate_only: bool,
    ) -> Result<()> {
        let kind = if resource.kind == ConfigKind::Group { ResourceType::Group } else { ResourceType::Topic };
        self.require(AclOperation::AlterConfigs, kind, &resource.name)?;
        let resource_type = resource.kind.id();
        let resource_name = resource.name.into();
        let resources = vec![AlterConfigsResource { resource_type, resource_name, configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only };
        retrying(|| async {
            let result = single(send(&self.user, None, &request, 1).await?.responses)?;
            check(result.error_code, result.error_message.as_deref())
        })
        .await
    }
}
