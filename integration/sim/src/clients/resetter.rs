//! Resets the offsets of the members' group while they run. After an acknowledged reset, no commit of a former member
//! or of an earlier transaction may be visible.
//!
//! - Each reset shifts one partition far ahead, and counts as an acknowledged commit. The members' own checks then
//!   find a former member that is not fenced, and an offset that falls back. A delayed reset cannot move the offset
//!   back either, because its base has gone.
//! - Each reset also sets an offset in [`TXN_TOPIC`], which no member reads. Transactions that were open during the
//!   reset, and commits without a member, try to make that offset [`STALE`].

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::join_group::JoinGroupRequest;
use goatq_protocol::message::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use goatq_rpc::reset_group::{ResetGroupRequest, ResetPartition, ResetTopic, VERSION};
use goatq_traffic::client::Client;
use goatq_traffic::group::{Committer, commit, committed, coordinator};
use goatq_traffic::history::TxnOutcome;
use goatq_traffic::member::{self, GROUP};
use goatq_traffic::txn_producer::TxnProducer;
use goatq_traffic::{LOAD, PARTITIONS, Shared, TXN_TOPIC, creator, random_sleep};
use rand::RngExt;
use rand::rngs::StdRng;

use super::durabilities::raise_level;

const SHIFT: i64 = 1_000;
/// No reset sets this offset.
const STALE: i64 = 1;
/// The instance id of the member that the resetter adds for its transactions.
const GUEST: &str = "guest";
/// The guest's session, and so the hold after its removal. No fault delays a request for half as long.
const GUEST_SESSION: Duration = Duration::from_secs(60);
const JOIN_GROUP: i16 = 7;
/// The broker adds the group's partition to the transaction.
const TXN_OFFSET_COMMIT: i16 = 5;

/// The first reset under an open transaction waits until the driver has crashed its coordinator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Failover {
    #[default]
    NotYet,
    Wanted(i32),
    Crashed,
    /// The next coordinator has refused the commits without a member, and the transaction has committed.
    Survived,
}

/// What the resetter and the driver share.
#[derive(Default)]
pub(crate) struct Resets {
    pub(crate) failover: Cell<Failover>,
    /// The acknowledged resets that removed a member other than the guest.
    pub(crate) with_members: Cell<u32>,
}

struct Resetter {
    shared: Rc<Shared>,
    resets: Rc<Resets>,
    client: Client,
    producer: TxnProducer,
    /// Until then, the group is known to be on hold.
    held_until: Duration,
}

/// Creates the topics, and resets the group until the faults end.
pub(crate) async fn run(shared: Rc<Shared>, resets: Rc<Resets>, rng: StdRng) {
    let mut client = Client::new(&shared, rng);
    for topic in [LOAD, TXN_TOPIC] {
        creator::create(&shared, &mut client, (topic, &[]), PARTITIONS).await;
    }
    while !raise_level(&mut client, 1).await {
        random_sleep(&mut client.rng, 200).await;
    }
    let mut producer = TxnProducer::new(1);
    producer.init(&shared, &mut client).await;
    shared.ready.set(true);
    let mut resetter = Resetter { shared, resets, client, producer, held_until: Duration::ZERO };
    while !resetter.shared.draining() {
        random_sleep(&mut resetter.client.rng, 1_500).await;
        if resetter.resets.failover.get() != Failover::Survived || resetter.client.rng.random_bool(0.3) {
            resetter.reset_under_transaction().await;
        } else if resetter.reset().await.is_some() {
            resetter.commit_without_member(false).await;
        }
        resetter.check().await;
    }
}

impl Resetter {
    /// Tries one reset. Returns the coordinator if it has acknowledged that.
    async fn reset(&mut self) -> Option<i32> {
        let node = coordinator(&mut self.client, GROUP).await;
        let index = self.client.rng.random_range(0..PARTITIONS);
        let base = committed(&mut self.client, node, GROUP, (LOAD, index)).await.filter(|base| *base >= 0)?;
        let offset = base + SHIFT;
        let topic = |name: &str, partition| {
            let id = self.shared.history.borrow().topics.get(name).copied().unwrap_or_default();
            ResetTopic { name: name.into(), id, partitions: vec![partition] }
        };
        let topics = vec![
            topic(LOAD, ResetPartition { index, offset, base }),
            topic(TXN_TOPIC, ResetPartition { index: 0, offset, base: -1 }),
        ];
        let request = ResetGroupRequest { group: GROUP.into(), removes_members: true, topics };
        let sent = self.shared.now();
        let response = self.client.request(node, &request, VERSION).await.ok();
        let mut history = self.shared.history.borrow_mut();
        history.trace.note(self.shared.now(), format_args!("reset {index}:{offset} at {node}: {response:?}"));
        let removed = response.filter(|response| response.error_code == 0)?.removed;
        let highest = history.member_commits.entry((GROUP, index)).or_insert(offset);
        *highest = offset.max(*highest);
        if removed.iter().any(|member| member.instance_id.is_some()) {
            self.held_until = sent + GUEST_SESSION / 2;
        }
        if removed.iter().any(|member| member.instance_id.is_none()) {
            self.resets.with_members.update(|count| count + 1);
        }
        Some(node)
    }

    /// Commits a transaction only if its offset was pending during an acknowledged reset.
    async fn reset_under_transaction(&mut self) {
        let Some(guest) = self.join().await else { return };
        self.producer.begin(&self.shared);
        let is_pending = self.commit_in_transaction(&guest).await == Some(ErrorCode::None);
        let Some(node) = (if is_pending { self.reset().await } else { None }) else {
            return self.producer.init(&self.shared, &mut self.client).await;
        };
        let fails_over = self.resets.failover.get() != Failover::Survived && self.is_held();
        if fails_over {
            self.resets.failover.set(Failover::Wanted(node));
            while self.resets.failover.get() != Failover::Crashed {
                random_sleep(&mut self.client.rng, 20).await;
            }
        }
        let is_refused = self.commit_without_member(true).await;
        let outcome = self.producer.finish(&self.shared, &mut self.client, true).await;
        // This succeeds only after the transaction's marker is written.
        self.producer.init(&self.shared, &mut self.client).await;
        if fails_over && is_refused && outcome == TxnOutcome::Committed {
            self.resets.failover.set(Failover::Survived);
        }
    }

    /// Joins as a static member that never syncs. If no reset removes it, the group does after a second.
    async fn join(&mut self) -> Option<Committer> {
        let request = JoinGroupRequest {
            group_instance_id: Some(GUEST.into()),
            session_timeout_ms: i32::try_from(GUEST_SESSION.as_millis()).ok()?,
            ..member::join_request()
        };
        let node = coordinator(&mut self.client, GROUP).await;
        let joined = self.client.request(node, &request, JOIN_GROUP).await.ok().filter(|it| it.error_code == 0)?;
        Some(Committer { group: GROUP, member: joined.member_id, generation: joined.generation_id })
    }

    async fn commit_in_transaction(&mut self, committer: &Committer) -> Option<ErrorCode> {
        let producer = self.producer.batch_options(0);
        let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: STALE, ..Default::default() }];
        let request = TxnOffsetCommitRequest {
            transactional_id: self.producer.id(),
            group_id: GROUP.into(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            generation_id: committer.generation,
            member_id: committer.member.clone(),
            group_instance_id: None,
            topics: vec![TxnOffsetCommitRequestTopic { name: TXN_TOPIC.into(), partitions, ..Default::default() }],
        };
        let node = coordinator(&mut self.client, GROUP).await;
        let response = self.client.request(node, &request, TXN_OFFSET_COMMIT).await.ok()?;
        ErrorCode::from_code(response.topics.first()?.partitions.first()?.error_code)
    }

    fn is_held(&self) -> bool {
        self.shared.now() < self.held_until
    }

    /// Commits as a former member that has dropped its id, until a coordinator decides. Returns whether one refused.
    /// Without the hold, a group would accept that while it is empty, and at any time in a transaction.
    async fn commit_without_member(&mut self, is_in_transaction: bool) -> bool {
        let nobody = Committer { group: GROUP, member: ByteString::new(), generation: -1 };
        while self.is_held() && !self.shared.draining() {
            let code = if is_in_transaction {
                self.commit_in_transaction(&nobody).await
            } else {
                let node = coordinator(&mut self.client, GROUP).await;
                commit(&mut self.client, node, &nobody, (TXN_TOPIC, 0, STALE)).await
            };
            match code {
                Some(ErrorCode::UnknownMemberId) => return true,
                Some(ErrorCode::None) => {
                    self.violation("a commit without a member was accepted");
                    return false;
                }
                Some(ErrorCode::InvalidProducerEpoch) => return false,
                _ => random_sleep(&mut self.client.rng, 50).await,
            }
        }
        false
    }

    async fn check(&mut self) {
        let node = coordinator(&mut self.client, GROUP).await;
        if committed(&mut self.client, node, GROUP, (TXN_TOPIC, 0)).await == Some(STALE) {
            self.violation("the group has an offset from before it");
        }
    }

    fn violation(&self, how: &str) {
        self.shared.history.borrow_mut().violation(self.shared.now(), format!("a reset was undone: {how}"));
    }
}
