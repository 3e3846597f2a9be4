//! UnregisterBroker (key 64, version 0): unregisters a decommissioned broker (KIP-631). Its replicas stay assigned to
//! it until they are reassigned, and a broker that is still running registers again. If the node is an inactive
//! observer, it is also removed from metadata replication. Unlike Kafka, it refuses a running broker that is the only
//! in-sync replica of a partition.

use goatq_controller::service::voters::ForgetNode;
use goatq_metadata::decide::brokers::UnregisterBroker;
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use super::RequestContext;
use super::common::submit::{WireError, refusal, submit};

fn check_dispensable(image: &MetadataImage, id: i32) -> Result<(), WireError> {
    let depends = image.topics.iter().find_map(|topic| {
        let index = topic.partitions.iter().position(|partition| partition.leader == id && partition.isr == [id])?;
        Some(format!("{}-{index}", topic.name))
    });
    let Some(partition) = depends else { return Ok(()) };
    let message = format!(
        "Broker {id} is running and is the only in-sync replica of {partition}. Run `goatq cluster drain {id}` and stop \
         the broker first."
    );
    Err((ErrorCode::InvalidRequest, message.into()))
}

pub(crate) async fn handle(cx: &RequestContext, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let id = request.broker_id;
    let unregistered = async {
        cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
        check_dispensable(&cx.node.image(), id)?;
        submit(cx, UnregisterBroker { id }, 0).await
    };
    let (code, message) = match unregistered.await {
        Ok(Ok(())) => {
            cx.log_change("unregistered broker", id, "");
            // Best effort: the broker is unregistered either way.
            if let Ok(Err(reason)) = submit(cx, ForgetNode { id }, 0).await {
                tracing::debug!(broker = id, %reason, "broker unregistered, but its node remains in the metadata quorum");
            }
            (ErrorCode::None, None)
        }
        Ok(Err(unknown)) => (ErrorCode::BrokerIdNotRegistered, Some(unknown.to_string().into())),
        Err((code, message)) => (code, Some(message)),
    };
    UnregisterBrokerResponse { throttle_time_ms: 0, error_code: code.code(), error_message: message }
}
