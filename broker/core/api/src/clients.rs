//! Clients, a private request: measures the traffic of this broker's clients, or lists their connections.
//!
//! It needs DESCRIBE on the cluster. A topic that the user may not describe counts as "other". Neither view has the
//! connections of other nodes.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;
use goatq_metadata::image::AclOperation;
use goatq_net::{ConnectionInfo, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::clients::{
    ClientsCall, ClientsRequest, ClientsResponse, Connection, Connections, MAX_CONNECTIONS, MAX_INTERVAL, Measured,
    VERSION,
};
use goatq_rpc::mirror::{MirrorError, MirrorResponse};
use goatq_runtime::telemetry::clients::ClientSoftware;
use goatq_runtime::telemetry::traffic::{Client, ClientFilter, MAX_MEASUREMENTS, Scope};

use super::RequestContext;
use super::forward::Relaying;

const MAX_REQUEST_BYTES: usize = 64 << 10;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let outcome = respond(&cx, body).await.unwrap_or_else(|error| MirrorResponse::new::<()>(&Err(error)));
    cx.reply(&ClientsResponse { outcome })
}

async fn respond(cx: &RequestContext, body: Bytes) -> Result<MirrorResponse, MirrorError> {
    let denied = |code| MirrorError::new(code, "A view of the clients needs Describe on the cluster.");
    cx.check_cluster(AclOperation::Describe).map_err(denied)?;
    if body.len() > MAX_REQUEST_BYTES {
        return Err(MirrorError::invalid(format!("The request has more than {MAX_REQUEST_BYTES} bytes.")));
    }
    let request = ClientsRequest::from_bytes(body, VERSION).ok();
    let call = request.and_then(|request| serde_json::from_slice(&request.json).ok());
    let unknown = || MirrorError::invalid("Invalid clients request. Use the goatq command of the broker's release.");
    let offload = cx.node.offload;
    Ok(match call.ok_or_else(unknown)? {
        ClientsCall::Measure { filter, scope, interval } => {
            let measured = measure(cx, filter, scope, interval).await;
            offload.run(move || MirrorResponse::new(&measured)).await
        }
        ClientsCall::Connections(filter) => {
            let cx = cx.clone();
            offload.run(move || MirrorResponse::new(&Ok(connections(&cx, &filter)))).await
        }
    })
}

async fn measure(
    cx: &RequestContext,
    filter: ClientFilter,
    scope: Scope,
    interval: Duration,
) -> Result<Measured, MirrorError> {
    if let Scope::Topic(name) = &scope {
        let denied = |code| MirrorError::new(code, format!("This needs Describe on topic {name:.249}."));
        cx.check_topic(AclOperation::Describe, name).map_err(denied)?;
    }
    let busy = format!("{MAX_MEASUREMENTS} measurements are running already; try again.");
    let measurement = cx.node.metrics.traffic.measure(filter, scope);
    let measurement = measurement.ok_or_else(|| MirrorError::new(ErrorCode::ThrottlingQuotaExceeded, busy))?;
    let started = cx.node.clock.monotonic();
    cx.node.fetch.stopping.run_until_cancelled(tokio::time::sleep(interval.min(MAX_INTERVAL))).await;
    let mut rows = measurement.finish();
    let elapsed = cx.node.clock.monotonic().saturating_sub(started);
    for (source, _) in &mut rows {
        source.topic.take_if(|topic| !cx.may_list_topic(topic));
    }
    Ok(Measured { elapsed, rows })
}

fn connections(cx: &RequestContext, filter: &ClientFilter) -> Connections {
    let mut open = cx.node.connections.all();
    open.retain(|(connection, _)| {
        let holder = connection.latest_holder();
        let address = connection.peer.ip().to_canonical();
        let client = Client { principal: connection.login.principal(), client_id: holder.client_id(), address };
        !connection.is_node() && connection.extensions.get::<Relaying>().is_none() && filter.matches(client)
    });
    open.sort_unstable_by_key(|(_, age)| Reverse(*age));
    let listed = open.iter().take(MAX_CONNECTIONS).map(|(connection, age)| describe(cx.node.id, connection, *age));
    Connections { listed: listed.collect(), total: open.len() }
}

fn describe(broker: i32, connection: &ConnectionInfo, age: Duration) -> Connection {
    let software = connection.extensions.get::<ClientSoftware>();
    Connection {
        broker,
        listener: connection.listener.clone(),
        address: (connection.peer.ip().to_canonical(), connection.peer.port()).into(),
        principal: format!("{:.255}", connection.login.principal()),
        mechanism: connection.login.mechanism().map(str::to_owned),
        client_id: connection.latest_holder().client_id().to_owned(),
        software: software.as_ref().map(|software| software.name.clone()),
        software_version: software.map(|software| software.version),
        age_ms: age.as_millis() as u64,
        throttled_ms: connection.throttle_time.remaining().as_millis() as u64,
    }
}
