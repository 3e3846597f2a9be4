//! Writes to a topic, commits an offset, deletes the topic and undeletes it under a new name, again and again.
//!
//! The invariant: after each undelete the log continues after its last acknowledged record, and the group has its
//! offset. Names are not reused, so that a delayed request cannot delete the topic again.

use std::rc::Rc;

use bytestring::ByteString;
use goatq_protocol::message::metadata::MetadataRequestTopic;
use goatq_protocol::message::{DeleteTopicsRequest, MetadataRequest};
use goatq_protocol::wire::Message;
use goatq_protocol::{ErrorCode, Uuid};
use rand::SeedableRng;
use rand::rngs::StdRng;

use goatq_traffic::client::Client;
use goatq_traffic::group::{self, Committer};
use goatq_traffic::history::Value;
use goatq_traffic::{ClientFuture, Shared, best_effort, creator, random_sleep};

/// The node whose `deleted.topic.retention.ms` must outlast the run.
pub(crate) const RETAINING_NODE: i32 = 1;
const GROUP: &str = "undeleter";
const PRODUCER: u32 = 9_000;
/// How often a wrong offset is fetched again after the faults have ended. A deposed coordinator serves stale ones.
const FINAL_RETRIES: u32 = 50;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10003", flexible = "10003+")]
pub(super) struct UndeleteRequest {
    pub(super) operation: i8,
    pub(super) topic_id: Uuid,
    pub(super) name: ByteString,
    pub(super) force: bool,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10003", flexible = "10003+")]
pub(super) struct UndeleteResponse {
    pub(super) error_code: i16,
    error_message: Option<ByteString>,
    /// Empty for an undelete.
    topics: Vec<i8>,
}

fn name(round: u32) -> String {
    format!("undeleted-{round}")
}

struct Undeleter {
    shared: Rc<Shared>,
    client: Client,
    round: u32,
    /// The offset after the last acknowledged record.
    end: i64,
}

/// Returns the client's name and future.
pub(crate) fn client(shared: &Rc<Shared>) -> (String, ClientFuture) {
    shared.working.update(|count| count + 1);
    let shared = shared.clone();
    let future = async move {
        run(shared.clone()).await;
        shared.working.update(|count| count - 1);
    };
    (GROUP.to_owned(), Box::pin(future))
}

async fn run(shared: Rc<Shared>) {
    let mut client = Client::once_ready(&shared, StdRng::seed_from_u64(shared.seed.rotate_left(7))).await;
    creator::create(&shared, &mut client, (&name(0), &[]), 1).await;
    shared.history.borrow_mut().topics.remove(&name(0));
    let mut undeleter = Undeleter { shared, client, round: 0, end: 0 };
    let topic_id = undeleter.until(Undeleter::topic_id).await;
    loop {
        undeleter.until(Undeleter::produce).await;
        if undeleter.shared.draining() && undeleter.round > 0 {
            return;
        }
        undeleter.until(Undeleter::commit).await;
        undeleter.round += 1;
        if !undeleter.until(async |it| it.delete_and_undelete(topic_id).await).await {
            return;
        }
        undeleter.check_offset().await;
    }
}

impl Undeleter {
    async fn until<T>(&mut self, attempt: impl AsyncFn(&mut Self) -> Option<T>) -> T {
        loop {
            if let Some(result) = attempt(self).await {
                return result;
            }
            random_sleep(&mut self.client.rng, 200).await;
        }
    }

    async fn topic_id(&mut self) -> Option<Uuid> {
        let topic = MetadataRequestTopic { name: Some(name(0).into()), ..Default::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let response = self.client.request(RETAINING_NODE, &request, 12).await.ok()?;
        response.topics.first().map(|topic| topic.topic_id).filter(|id| !id.is_zero())
    }

    async fn produce(&mut self) -> Option<()> {
        let (target, value) = ((name(self.round), 0), Value { producer: PRODUCER, number: self.round });
        let values = (0..=self.round).map(|number| Value { number, ..value });
        // A delayed undelete may bring the topic back under an earlier name.
        for key in (0..=self.round).map(|round| (name(round), 0)) {
            self.shared.history.borrow_mut().best_effort.entry(key).or_default().extend(values.clone());
        }
        let leader = self.client.leader(&target).await?;
        self.client.invalidate_leader(&target);
        let request = best_effort::request(&self.shared, &target, value, -1);
        let response = self.client.request(leader.node, &request, best_effort::PRODUCE).await.ok()?;
        let offset =
            response.responses.first()?.partition_responses.first().filter(|it| it.error_code == 0)?.base_offset;
        if offset < self.end {
            self.violation(format!("continues at offset {offset}, but {} records were acknowledged", self.end));
        }
        self.end = offset + 1;
        Some(())
    }

    async fn commit(&mut self) -> Option<()> {
        let committer = Committer { group: GROUP, member: ByteString::new(), generation: -1 };
        let node = group::coordinator(&mut self.client, GROUP).await;
        let code = group::commit(&mut self.client, node, &committer, (&name(self.round), 0, self.end)).await?;
        (code == ErrorCode::None).then_some(())
    }

    /// Returns false if the undelete is refused, as it is after a full disk has caused a purge or a log has been lost.
    async fn delete_and_undelete(&mut self, topic_id: Uuid) -> Option<bool> {
        // A delayed undelete may have brought back any earlier name.
        let topic_names = (0..self.round).map(|round| name(round).into()).collect();
        let delete = DeleteTopicsRequest { topic_names, timeout_ms: 1_000, ..Default::default() };
        let deleted = self.client.request(RETAINING_NODE, &delete, 5).await.ok()?;
        let is_gone = |code| code == 0 || code == ErrorCode::UnknownTopicOrPartition.code();
        if !deleted.responses.iter().all(|topic| is_gone(topic.error_code)) {
            return None;
        }
        random_sleep(&mut self.client.rng, 2_000).await;
        let undelete = UndeleteRequest { operation: 1, topic_id, name: name(self.round).into(), force: false };
        let node = self.client.random_node();
        let response = self.client.request(node, &undelete, 10_003).await.ok()?;
        self.shared
            .history
            .borrow_mut()
            .trace
            .note(self.shared.now(), format_args!("undelete at {node}: {response:?}"));
        match ErrorCode::from_code(response.error_code)? {
            ErrorCode::None => Some(true),
            ErrorCode::ResourceNotFound | ErrorCode::PolicyViolation => Some(false),
            _ => None,
        }
    }

    async fn check_offset(&mut self) {
        let mut retries = 0;
        while retries < FINAL_RETRIES {
            let node = group::coordinator(&mut self.client, GROUP).await;
            match group::committed(&mut self.client, node, GROUP, (&name(self.round), 0)).await {
                Some(offset) if offset == self.end => return,
                found => retries += u32::from(found.is_some() && self.shared.draining()),
            }
            random_sleep(&mut self.client.rng, 200).await;
        }
        self.violation(format!("lacks its committed offset {}", self.end));
    }

    fn violation(&self, problem: impl std::fmt::Display) {
        let message = format!("undeleted topic {} {problem}", name(self.round));
        self.shared.history.borrow_mut().violation(self.shared.now(), message);
    }
}
