//! DescribeCluster (key 60, versions 0-2): cluster id, controller and brokers (KIP-700), optionally including fenced
//! brokers (KIP-1073).

use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_cluster::{
    DescribeClusterBroker, DescribeClusterRequest, DescribeClusterResponse,
};

use super::RequestContext;
use super::common::authorized;
use super::common::cluster_view::advertised_controller;

/// Endpoint type for describing brokers.
const BROKERS: i8 = 1;
/// Endpoint type for describing controllers (KIP-919). Only controller listeners accept it, and they accept no other
/// type.
const CONTROLLERS: i8 = 2;

/// Describes the voters, using their endpoints for the listener the request arrived on.
fn controllers(cx: &RequestContext, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    let status = cx.node.controller.status();
    let voters = status.voters.iter().filter_map(|(id, voter)| {
        let address = voter.endpoints.iter().find(|endpoint| endpoint.listener == *cx.connection.listener);
        let address = address.or(voter.endpoints.first())?;
        Some(DescribeClusterBroker {
            broker_id: *id,
            host: address.host.clone(),
            port: address.port.into(),
            rack: None,
            is_fenced: false,
        })
    });
    DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        cluster_id: cx.node.image().cluster_id.clone(),
        controller_id: status.leader.unwrap_or(-1),
        brokers: voters.collect(),
        cluster_authorized_operations: authorized::on_cluster(cx, request.include_cluster_authorized_operations),
        ..DescribeClusterResponse::default()
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse {
    let rejection = match request.endpoint_type {
        _ if cx.is_controller_listener() && cx.check_cluster(AclOperation::Alter).is_err() => {
            Some((ErrorCode::ClusterAuthorizationFailed, "A controller listener requires ALTER on the cluster"))
        }
        BROKERS if cx.is_controller_listener() => Some((
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type CONTROLLER, but we wanted an endpoint of type BROKER",
        )),
        BROKERS => None,
        CONTROLLERS if cx.is_controller_listener() => return controllers(cx, &request),
        CONTROLLERS => Some((
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
        )),
        _ => Some((ErrorCode::UnsupportedEndpointType, "Unsupported endpoint type")),
    };
    if let Some((error, message)) = rejection {
        return DescribeClusterResponse {
            error_code: error.code(),
            error_message: Some(message.into()),
            endpoint_type: request.endpoint_type,
            ..DescribeClusterResponse::default()
        };
    }
    let image = cx.node.image();
    let visible = image.brokers.iter().filter(|broker| request.include_fenced_brokers || !broker.fenced);
    let brokers = visible.filter_map(|broker| {
        let endpoint = broker.endpoint(&cx.connection.listener)?;
        Some(DescribeClusterBroker {
            broker_id: broker.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            rack: broker.rack.clone(),
            is_fenced: broker.fenced,
        })
    });
    DescribeClusterResponse {
        endpoint_type: BROKERS,
        cluster_id: image.cluster_id.clone(),
        controller_id: advertised_controller(cx, &image),
        brokers: brokers.collect(),
        cluster_authorized_operations: authorized::on_cluster(cx, request.include_cluster_authorized_operations),
        ..DescribeClusterResponse::default()
    }
}
