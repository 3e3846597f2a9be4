//! A controller's requests to brokers that poll for them ([`poller`](super::poller)).
//!
//! Each polling connection has a mailbox. A Poll response carries one request, and the next Poll carries its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_controller::service::QuorumNode;
use goatq_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::frame::{Key, PollRequest};
use super::lane::{Outgoing, QUEUE, RequestError};

/// How long a Poll waits for a request.
pub(super) const MAX_WAIT: Duration = Duration::from_millis(500);
/// A connection without a Poll for this long may be half open.
const STALE_AFTER: Duration = MAX_WAIT.saturating_mul(3);

/// What a polling connection carries. Each takes one request per round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Traffic {
    Log,
    Heartbeats,
    Calls,
}

impl Traffic {
    fn of(poll: &PollRequest) -> Self {
        match poll {
            PollRequest { is_for_log: true, .. } => Self::Log,
            PollRequest { is_for_calls: true, .. } => Self::Calls,
            PollRequest { .. } => Self::Heartbeats,
        }
    }
}

/// The mailboxes by node id and connection id. The listener's connection limit bounds their number.
#[derive(Default)]
pub(super) struct Mailboxes(Mutex<BTreeMap<(u64, u64), Arc<Mailbox>>>);

pub(super) struct Mailbox {
    directory_id: Uuid,
    traffic: Traffic,
    last_poll: Mutex<Instant>,
    previous_poll: Mutex<Instant>,
    sender: mpsc::Sender<Outgoing>,
    delivery: tokio::sync::Mutex<Delivery>,
    /// The broker's endpoints, once a request has named them.
    node: Mutex<Option<QuorumNode>>,
}

struct Delivery {
    queue: mpsc::Receiver<Outgoing>,
    in_flight: Option<oneshot::Sender<Result<Bytes, RequestError>>>,
}

/// A polling connection that has ended.
pub(super) struct Closed {
    pub(super) node: QuorumNode,
    /// Whether the broker may have closed it because this controller did not respond, as during a pause.
    pub(super) may_have_timed_out: bool,
}

impl Mailboxes {
    /// Returns a connection's mailbox, which its first Poll creates.
    pub(super) fn open(&self, node: u64, connection: u64, poll: &PollRequest) -> Arc<Mailbox> {
        let create = || {
            let (sender, queue) = mpsc::channel(QUEUE);
            let delivery = Delivery { queue, in_flight: None }.into();
            Arc::new(Mailbox {
                directory_id: poll.directory_id,
                traffic: Traffic::of(poll),
                last_poll: Instant::now().into(),
                previous_poll: Instant::now().into(),
                sender,
                delivery,
                node: Mutex::default(),
            })
        };
        Arc::clone(self.0.lock().entry((node, connection)).or_insert_with(create))
    }

    /// Fails a closed connection's requests. Returns `None` if the connection was not in use.
    pub(super) fn close(&self, node: u64, connection: u64) -> Option<Closed> {
        let mailbox = self.0.lock().remove(&(node, connection))?;
        let node = mailbox.node.lock().take()?;
        // The last Poll may have waited in the socket, but the broker sent it after the previous one had arrived.
        let may_have_timed_out = mailbox.previous_poll.lock().elapsed() >= STALE_AFTER;
        Some(Closed { node, may_have_timed_out })
    }

    /// Returns the queue of the node's oldest live connection, so that a copy of its disk cannot take its place. If
    /// all may be half open, returns the newest.
    pub(super) fn sender(&self, id: u64, node: &QuorumNode, traffic: Traffic) -> Option<mpsc::Sender<Outgoing>> {
        let mailboxes = self.0.lock();
        let find = |traffic| {
            let own = mailboxes.range((id, 0)..=(id, u64::MAX)).map(|(_, mailbox)| mailbox);
            let has_disk = |mailbox: &Mailbox| node.directory_id.is_zero() || node.directory_id == mailbox.directory_id;
            let mut fitting = own.filter(|mailbox| mailbox.traffic == traffic && has_disk(mailbox));
            fitting.clone().find(|mailbox| mailbox.last_poll.lock().elapsed() < STALE_AFTER).or(fitting.next_back())
        };
        let mailbox = match find(traffic) {
            // A broker of release 0.6 has no connection for calls, and a migration must find out that it runs.
            None if traffic == Traffic::Calls => find(Traffic::Heartbeats),
            found => found,
        };
        mailbox.map(|mailbox| mailbox.sender.clone())
    }
}

impl Mailbox {
    /// Completes the request in flight with the response in `poll`, and waits up to [`MAX_WAIT`] for the next one.
    pub(super) async fn exchange(&self, poll: PollRequest) -> Option<(Key, Bytes)> {
        *self.previous_poll.lock() = std::mem::replace(&mut *self.last_poll.lock(), Instant::now());
        let mut delivery = self.delivery.lock().await;
        if let Some(reply) = delivery.in_flight.take() {
            let error = poll.error.map(|reason| RequestError { reason: reason.to_string(), sent: true });
            reply.send(error.map_or(Ok(poll.response), Err)).ok();
        }
        loop {
            let outgoing = tokio::time::timeout(MAX_WAIT, delivery.queue.recv()).await.ok()??;
            if !outgoing.reply.is_closed() {
                *self.node.lock() = Some(outgoing.node);
                delivery.in_flight = Some(outgoing.reply);
                return Some((outgoing.key, outgoing.body));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(response: &'static str) -> PollRequest {
        PollRequest {
            directory_id: Uuid::from_u128(7),
            is_for_log: true,
            is_for_calls: false,
            error: None,
            response: response.into(),
        }
    }

    fn send(mailboxes: &Mailboxes, disk: u128) -> Option<oneshot::Receiver<Result<Bytes, RequestError>>> {
        let node = QuorumNode { directory_id: Uuid::from_u128(disk), endpoints: Vec::new() };
        let (sender, (reply, response)) = (mailboxes.sender(4, &node, Traffic::Log)?, oneshot::channel());
        sender.try_send(Outgoing { key: Key::Hello, body: "request".into(), node, deadline: MAX_WAIT, reply }).ok()?;
        Some(response)
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_process_gets_nothing_while_the_first_polls() {
        let mailboxes = Mailboxes::default();
        let [first, second] = [1, 2].map(|connection| mailboxes.open(4, connection, &poll("")));
        let _response = send(&mailboxes, 7).unwrap();
        assert!(second.exchange(poll("")).await.is_none());
        assert!(first.exchange(poll("")).await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_poll_that_is_read_after_a_pause_may_have_timed_out() {
        for (pause, expected) in [(Duration::ZERO, false), (STALE_AFTER, true)] {
            let mailboxes = Mailboxes::default();
            let mailbox = mailboxes.open(4, 1, &poll(""));
            let _response = send(&mailboxes, 7).unwrap();
            mailbox.exchange(poll("")).await;
            tokio::time::advance(pause).await;
            mailbox.exchange(poll("")).await;
            assert_eq!(mailboxes.close(4, 1).unwrap().may_have_timed_out, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_counts_only_on_the_connection_of_its_request() {
        let mailboxes = Mailboxes::default();
        let old = mailboxes.open(4, 1, &poll(""));
        assert!(send(&mailboxes, 8).is_none(), "another disk");
        let first = send(&mailboxes, 7).unwrap();
        assert_eq!(old.exchange(poll("")).await, Some((Key::Hello, "request".into())));
        tokio::time::advance(STALE_AFTER).await;
        let new = mailboxes.open(4, 2, &poll("late"));
        let second = send(&mailboxes, 7).unwrap();
        assert!(new.exchange(poll("late")).await.is_some());
        assert_eq!(new.exchange(poll("second")).await, None);
        assert_eq!(second.await.unwrap(), Ok("second".into()));
        drop(old);
        assert!(mailboxes.close(4, 1).is_some() && first.await.is_err());
    }
}
