//! The consumer protocol (KIP-848). Members use the range assignor, whose result does not depend on topic ids.

use anyhow::Result;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::HeldPartitions;
use goatq_protocol::message::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest};

use super::fixture::{Fixture, Identity};
use crate::{ADMIN, Operation, Permission, Sequence};

const LEAVE: i32 = -1;
const LEAVE_TEMPORARILY: i32 = -2;

struct Member {
    identity: Identity,
    /// The latest assignment from the coordinator.
    assigned: Vec<HeldPartitions>,
    /// The partitions that the member last reported.
    owned: Vec<HeldPartitions>,
}

pub(super) fn heartbeats(seq: &Sequence) -> Result<()> {
    let fixture = Fixture::new(seq)?;
    // Two members compete for one instance id.
    let mut members =
        [("a", None), ("b", None), ("c", Some("static")), ("d", Some("static"))].map(|(id, instance)| Member {
            identity: Identity { id: id.into(), instance: instance.map(Into::into), epoch: 0 },
            assigned: Vec::new(),
            owned: Vec::new(),
        });
    for _ in 0..150 {
        let member = &mut members[seq.range(0..4)];
        match seq.range(0..40) {
            0..20 => member.heartbeat(&fixture)?,
            20..23 => invalid_heartbeat(&fixture, &member.identity)?,
            23 => fixture.classic_heartbeat(member.identity.clone())?,
            24 => seq.check(fixture.client(), &fixture.leave_request(member.identity.perturbed(seq)))?,
            25 => fixture.delete_groups()?,
            26..28 => fixture.probe(&Identity::outsider())?,
            _ => fixture.probe(&member.identity)?,
        }
    }
    for member in members {
        seq.check(ADMIN, &ConsumerGroupHeartbeatRequest { member_epoch: LEAVE, ..join(&fixture, &member.identity) })?;
    }
    fixture.finish()
}

pub(super) fn join(fixture: &Fixture, member: &Identity) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: fixture.group.clone(),
        member_id: member.id.clone(),
        instance_id: member.instance.clone(),
        rack_id: Some(fixture.seq.pick(&["east", "west"]).into()),
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(fixture.some_topic_names()),
        server_assignor: Some("range".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

impl Member {
    fn heartbeat(&mut self, fixture: &Fixture) -> Result<()> {
        let (seq, epoch) = (fixture.seq, self.identity.epoch);
        let mut request = join(fixture, &self.identity);
        if seq.chance(70) {
            self.owned.clone_from(&self.assigned);
        }
        request.member_epoch = match seq.chance(80) {
            true => epoch,
            false => seq.pick(&[0, LEAVE, LEAVE_TEMPORARILY, epoch - 1, epoch + 1, i32::MAX]),
        };
        if request.member_epoch != 0 {
            request.topic_partitions = seq.chance(70).then(|| self.owned.clone());
            request.subscribed_topic_names.take_if(|_| seq.chance(80));
            if seq.chance(70) {
                (request.rebalance_timeout_ms, request.rack_id, request.server_assignor) = (-1, None, None);
            }
        } else if request.subscribed_topic_names == Some(Vec::new()) {
            // Kafka may apply a new member's empty subscription to the whole group; see
            // docs/reference/kafka-differences.md.
            request.subscribed_topic_names = Some(vec![seq.name("one")]);
        }
        let rejoins = request.member_epoch == 0 && epoch > 0 && request.instance_id.is_some();
        // The servers differ here on purpose, which ends the sequence.
        if rejoins && seq.chance(80) {
            return Ok(());
        }
        let response = seq
            .request(fixture.client(), seq.version::<ConsumerGroupHeartbeatRequest>(), &request)
            .case("static member rejoins", rejoins)
            .case("previous epoch", (1..epoch).contains(&request.member_epoch))
            .send()?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => self.identity.epoch = response.member_epoch.max(0),
            Some(ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound | ErrorCode::FencedInstanceId) => {
                self.identity.epoch = 0
            }
            _ => {}
        }
        if let Some(assignment) = response.assignment {
            self.assigned = assignment.topic_partitions;
        }
        Ok(())
    }
}

fn invalid_heartbeat(fixture: &Fixture, member: &Identity) -> Result<()> {
    let seq = fixture.seq;
    let mut request = join(fixture, member);
    let blank = seq.pick(&["", " "]).into();
    match seq.range(0..10) {
        0 => request.group_id = blank,
        1 => (request.member_id, request.member_epoch) = (blank, seq.pick(&[1, LEAVE])),
        2 => request.instance_id = Some(blank),
        3 => request.rack_id = Some(blank),
        4 => request.member_epoch = seq.pick(&[-3, i32::MIN]),
        5 => request.rebalance_timeout_ms = -1,
        6 => request.subscribed_topic_names = None,
        7 => request.topic_partitions = seq.chance(50).then(|| vec![HeldPartitions::default()]),
        8 => request.server_assignor = Some(seq.pick(&["", "Range", "other"]).into()),
        _ => (request.group_id, request.member_epoch) = (seq.name("absent"), seq.pick(&[1, LEAVE])),
    }
    seq.check(fixture.client(), &request)
}

/// Subscribes with regular expressions, also as a user who may describe only the topic `one`.
pub(super) fn regex_subscriptions(seq: &Sequence) -> Result<()> {
    // Each valid expression matches `one`, so that the end of Kafka's background resolution is visible.
    const VALID: &[&str] =
        &[".*", r"[\w-.]+", r"\p{L}{3}", "(?i)(ONE|THREE)", r"\Qone\E", "[[:lower:]&&]+", r"\157ne({)?"];
    const INVALID: &[&str] = &["(", "a)(b", ".*+", "(?x)one", "(?=o).*", r"(o)\1", "o{1001}", r"\p{Alpha}", "[z-a]"];
    let mut fixture = Fixture::new(seq)?;
    let user = seq.user(&[
        Permission::group(&seq.name(""), Operation::Read).prefixed(),
        Permission::topic(&fixture.topics[0].name, Operation::Describe),
    ])?;
    for round in 0..8 {
        fixture.group = seq.name(&format!("regex-{round}"));
        let expression = seq.pick(if seq.chance(70) { VALID } else { INVALID });
        let request = ConsumerGroupHeartbeatRequest {
            // Kafka would spend an epoch on the change of assignor before it resolves the expression.
            server_assignor: None,
            subscribed_topic_names: None,
            subscribed_topic_regex: Some(seq.name(expression)),
            ..join(&fixture, &Identity { id: "a".into(), instance: None, epoch: 0 })
        };
        seq.request(seq.pick(&[ADMIN, user]), 1, &request)
            .until(|response| response.assignment.as_ref().is_none_or(|assigned| !assigned.topic_partitions.is_empty()))
            .check()?;
        let describe = ConsumerGroupDescribeRequest { group_ids: vec![fixture.group.clone()], ..Default::default() };
        seq.check(ADMIN, &describe)?;
        seq.check(user, &describe)?;
        seq.check(user, &ConsumerGroupHeartbeatRequest { member_epoch: LEAVE, ..request })?;
        fixture.finish()?;
    }
    Ok(())
}
