//! Lets a broker-only node receive the controllers' requests over connections that it opens itself.
//!
//! Raft's leader sends to its observers, but Kafka's controllers need neither a route to the brokers nor credentials
//! for them. A broker therefore polls every controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_controller::Controller;
use goatq_controller::service::QuorumNode;
use goatq_protocol::wire::Versioned;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

use super::frame::{Key, PollRequest, PollResponse};
use super::handler::RequestHandler;
use super::lane::{FailureLog, Lane, Outgoing, Shared};
use super::mailbox::{MAX_WAIT, Traffic};
use super::transport::Peers;

/// How often the set of controllers is updated.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a failed Poll. The lane backs off further, and fails Polls without sending them meanwhile.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Minimum timeout of a Poll whose response may be a large log entry or a snapshot chunk.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);

struct Poller {
    shared: Arc<Shared>,
    handler: RequestHandler,
    /// The leader that a controller last named. The configuration and the local log may both lack it.
    leader: Mutex<Option<(u64, QuorumNode)>>,
}

/// Polls the `configured` controllers, the voters and the leader until dropped.
pub async fn run(peers: Arc<Peers>, controller: Controller, configured: BTreeMap<u64, QuorumNode>) {
    let handler = RequestHandler::new(controller.clone());
    let poller = Arc::new(Poller { shared: peers.shared(), handler, leader: Mutex::default() });
    let mut running: BTreeMap<u64, (QuorumNode, [AbortOnDropHandle<()>; 3])> = BTreeMap::new();
    loop {
        let voters = controller.status().voters.into_iter().filter_map(|(id, node)| {
            let endpoints = poller.shared.dialer.select(&node.endpoints).to_vec();
            Some((u64::try_from(id).ok()?, QuorumNode { endpoints, ..QuorumNode::default() }))
        });
        let mut targets: BTreeMap<_, _> = voters.filter(|(_, node)| !node.endpoints.is_empty()).collect();
        targets.extend(poller.leader.lock().clone());
        targets.extend(configured.clone());
        running.retain(|id, (node, _)| targets.get(id) == Some(node));
        for (id, node) in targets {
            let start = |traffic| AbortOnDropHandle::new(tokio::spawn(poller.clone().poll(id, node.clone(), traffic)));
            running
                .entry(id)
                .or_insert_with(|| (node.clone(), [Traffic::Log, Traffic::Heartbeats, Traffic::Calls].map(start)));
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}

impl Poller {
    /// Polls one controller on one connection.
    async fn poll(self: Arc<Self>, target: u64, node: QuorumNode, traffic: Traffic) {
        let is_for_log = traffic == Traffic::Log;
        let is_for_calls = traffic == Traffic::Calls;
        let (lane, queue) = mpsc::channel(1);
        tokio::spawn(Lane { target, shared: self.shared.clone(), queue, failure_log: FailureLog::default() }.run());
        let directory_id = self.shared.own.directory_id;
        let deadline = (MAX_WAIT + self.shared.overdue).max(if is_for_log { LOG_TIMEOUT } else { Duration::ZERO });
        let mut outcome = None;
        loop {
            let (response, error) = match outcome.take().unwrap_or_else(|| Err("no request was received".to_owned())) {
                Ok(response) => (response, None),
                Err(error) => (Bytes::new(), Some(error.into())),
            };
            let polled = async {
                let body = PollRequest { directory_id, is_for_log, error, response, is_for_calls }.to_bytes(0).ok()?;
                let (reply, response) = oneshot::channel();
                lane.try_send(Outgoing { key: Key::Poll, body, node: node.clone(), deadline, reply }).ok()?;
                PollResponse::from_bytes(response.await.ok()?.ok()?, 0).ok()
            };
            match polled.await {
                Some(response) => outcome = self.handle(response).await,
                None => tokio::time::sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn handle(&self, response: PollResponse) -> Option<Result<Bytes, String>> {
        if let (Ok(id), Ok(port)) = (u64::try_from(response.leader_id), u16::try_from(response.leader_port)) {
            let endpoint = self.shared.dialer.controller_endpoint(response.leader_host, port);
            *self.leader.lock() = Some((id, QuorumNode { endpoints: vec![endpoint], ..QuorumNode::default() }));
        }
        let Some(Key::Quorum(kind)) = Key::from_id(response.key) else { return None };
        Some(match goatq_controller::raft::wire::decode_request(kind, response.request) {
            Ok(request) => self.handler.respond(kind, request).await,
            Err(fault) => Err(fault.to_string()),
        })
    }
}
