//! The moves of a coordinator between two requests, which a real cluster cannot be made to time.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_protocol::frame::encode_response;
use goatq_protocol::header::RequestHeader;
use goatq_protocol::message::describe_groups::{DescribeGroupsResponse, DescribedGroup};
use goatq_protocol::message::find_coordinator::{Coordinator, FindCoordinatorResponse};
use goatq_protocol::message::list_groups::{ListGroupsResponse, ListedGroup};
use goatq_protocol::{ApiKey, ErrorCode};
use parking_lot::Mutex;

use crate::cluster::Broker;
use crate::{Admin, Connection, Connector, ErrorKind};

/// Whether broker 1 coordinates the group `readers` at each of its next requests. Afterwards it does.
#[derive(Clone)]
struct Moves(Arc<Mutex<VecDeque<bool>>>);

impl Connector for Moves {
    fn connect<'a>(&'a self, _: Option<&'a Broker>) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        let connection: Box<dyn Connection> = Box::new(self.clone());
        Box::pin(std::future::ready(Ok(connection)))
    }
}

impl Connection for Moves {
    fn exchange(&mut self, request: Vec<Bytes>) -> BoxFuture<'_, io::Result<Bytes>> {
        let unframed = |chunks: Vec<Bytes>| Bytes::from(chunks.concat()).slice(4..);
        let (RequestHeader { api_key, api_version, correlation_id, .. }, _) =
            RequestHeader::decode(unframed(request)).unwrap();
        let coordinates = || self.0.lock().pop_front().unwrap_or(true);
        let response = match api_key {
            ApiKey::FindCoordinator => {
                let coordinators = vec![Coordinator { node_id: 1, ..Default::default() }];
                let response = FindCoordinatorResponse { coordinators, ..Default::default() };
                encode_response(correlation_id, &response, api_version)
            }
            ApiKey::ListGroups => {
                let group = ListedGroup { group_id: "readers".into(), ..Default::default() };
                let groups = Vec::from_iter(coordinates().then_some(group));
                encode_response(correlation_id, &ListGroupsResponse { groups, ..Default::default() }, api_version)
            }
            ApiKey::DescribeGroups => {
                let error = if coordinates() { ErrorCode::None } else { ErrorCode::NotCoordinator };
                let groups = vec![DescribedGroup { error_code: error.code(), ..Default::default() }];
                encode_response(correlation_id, &DescribeGroupsResponse { groups, ..Default::default() }, api_version)
            }
            other => panic!("unexpected request {other:?}"),
        };
        Box::pin(std::future::ready(Ok(unframed(response.unwrap()))))
    }
}

#[tokio::test(start_paused = true)]
async fn only_its_coordinator_can_say_that_a_group_is_absent() {
    for moves in [vec![false, false], vec![false, true], vec![false, true, false, false]] {
        let admin = Admin::new(Arc::new(Moves(Arc::new(Mutex::new(moves.into())))), "test", Duration::from_secs(5));
        admin.remember_brokers(std::iter::once(Broker { id: 1, ..Default::default() }));
        let names = ["readers".to_owned()];
        assert_eq!(admin.retrying(|| admin.find_groups(&names)).await.unwrap()[0].name, "readers");
        assert_eq!(admin.find_groups(&["absent".to_owned()]).await.unwrap_err().kind, ErrorKind::NotFound);
    }
}
