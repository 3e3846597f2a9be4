//! ShareFetch and ShareAcknowledge on one partition: sessions, acquisition, acknowledgement and delivery counts.

use anyhow::{Result, ensure};
use goatq_protocol::message::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::share_fetch::{
    AcquiredRecords, ForgottenShareTopic, ShareFetchPartition, ShareFetchResponse, ShareFetchTopic,
};
use goatq_protocol::message::{IncrementalAlterConfigsRequest, ShareAcknowledgeRequest, ShareFetchRequest};

use super::fixture::Fixture;
use crate::{ADMIN, Client, Sequence};

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const CLOSE_SESSION: i32 = -1;
const RECORD_LIMIT_MODE: i8 = 1;
const GROUP_RESOURCE: i8 = 32;
const NOTHING_IN_FLIGHT: &str = "no record in flight";
const TYPE_PER_RECORD: &str = "acknowledge type per record";
/// The lowest delivery limit. Under it neither server throttles redeliveries.
const TWO_DELIVERIES: i16 = 2;

/// A record as Kafka's responses imply it. The scenario uses this to choose requests, not to judge responses.
#[derive(Clone, Copy, PartialEq)]
enum Record {
    New,
    Acquired { member: usize, deliveries: i16 },
    Released,
    Finished,
}

struct Queue<'a> {
    fixture: Fixture<'a>,
    /// By offset.
    records: Vec<Record>,
    /// Each member's client and next session epoch.
    members: [(Client, i32); 3],
}

pub(super) fn sessions(seq: &Sequence) -> Result<()> {
    let mut queue = Queue::new(seq, TWO_DELIVERIES)?;
    queue.produce(3)?;
    queue.fetch(0, 1, &queue.fetch_request(0))?;
    for _ in 0..100 {
        let member = seq.range(0..3);
        match seq.range(0..10) {
            0..2 => queue.produce(seq.range(1..5))?,
            2..5 => queue.random_fetch(member)?,
            5 => queue.invalid_request(member)?,
            _ => queue.random_acknowledge(member)?,
        }
    }
    let mut request = ShareFetchRequest { share_session_epoch: 0, ..queue.fetch_request(0) };
    request.topics[0].topic_id = queue.fixture.missing.id;
    queue.fixture.finish()?;
    seq.request(ADMIN, 1, &request).case("unknown topic id", true).check()
}

/// A record goes to consumers that release it, close their session or die, until it reaches the delivery limit.
pub(super) fn redelivery(seq: &Sequence) -> Result<()> {
    let limit = seq.range(TWO_DELIVERIES..=10);
    let mut queue = Queue::new(seq, limit)?;
    queue.produce(1)?;
    // An idle session keeps the share partition loaded. Otherwise Kafka may reload it before the last release is
    // written.
    queue.fetch(1, 1, &ShareFetchRequest { topics: Vec::new(), ..queue.fetch_request(1) })?;
    for delivery in 1..=limit {
        let member_id = Some(format!("consumer-{delivery}").into());
        let client = seq.connect(ADMIN);
        queue.members[0] = (client, 0);
        // Kafka does not wake a waiting fetch when it releases a record, so the consumer polls.
        let fetch = ShareFetchRequest { member_id: member_id.clone(), max_wait_ms: 50, ..queue.fetch_request(0) };
        let exchange = seq.request(client, seq.version::<ShareFetchRequest>(), &fetch).normalize(normalize);
        let response = exchange.until(has_records).send()?;
        ensure!(has_records(&response), "delivery {delivery} of {limit} did not happen");
        queue.members[0].1 = 1;
        let release = AcknowledgementBatch { first_offset: 0, last_offset: 0, acknowledge_types: vec![RELEASE] };
        let release = ShareAcknowledgeRequest { member_id, ..queue.acknowledge_request(0, vec![release]) };
        match seq.range(0..4) {
            0 => seq.check(client, &release)?,
            1 => seq.check(
                client,
                &ShareAcknowledgeRequest { share_session_epoch: CLOSE_SESSION, topics: Vec::new(), ..release },
            )?,
            2 => seq.check(client, &ShareFetchRequest { share_session_epoch: CLOSE_SESSION, ..fetch })?,
            _ => seq.disconnect(client),
        }
    }
    queue.fetch(1, 1, &ShareFetchRequest { max_wait_ms: 200, ..queue.fetch_request(1) })?;
    queue.fixture.finish()
}

fn has_records(response: &ShareFetchResponse) -> bool {
    response.responses.iter().flat_map(|topic| &topic.partitions).any(|one| !one.acquired_records.is_empty())
}

/// Lists acquired records one by one.
fn normalize(response: &mut ShareFetchResponse) {
    for topic in &mut response.responses {
        for partition in &mut topic.partitions {
            let singles = partition.acquired_records.iter().flat_map(|range| {
                (range.first_offset..=range.last_offset).map(|offset| AcquiredRecords {
                    first_offset: offset,
                    last_offset: offset,
                    delivery_count: range.delivery_count,
                })
            });
            partition.acquired_records = singles.collect();
        }
    }
}

fn has_type_per_record<'a>(mut batches: impl Iterator<Item = &'a AcknowledgementBatch>) -> bool {
    batches.any(|batch| batch.acknowledge_types.len() > 1)
}

impl<'a> Queue<'a> {
    fn new(seq: &'a Sequence<'a>, delivery_limit: i16) -> Result<Self> {
        let fixture = Fixture::new(seq)?;
        let configs = [
            ("share.delivery.count.limit", delivery_limit.to_string()),
            ("share.record.lock.duration.ms", "60000".to_owned()),
            ("share.renew.acknowledge.enable", seq.chance(80).to_string()),
        ];
        let configs = configs.map(|(name, value)| AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        });
        let resource = AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name: fixture.group.clone(),
            configs: configs.into(),
        };
        seq.check(ADMIN, &IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false })?;
        fixture.create_share_group()?;
        let members = [ADMIN, ADMIN, fixture.user].map(|client| (seq.connect(client), 0));
        Ok(Self { fixture, records: Vec::new(), members })
    }

    fn is_drained(&self) -> bool {
        self.records.iter().all(|record| matches!(record, Record::New | Record::Finished))
    }

    fn produce(&mut self, count: i64) -> Result<()> {
        self.records.extend((0..count).map(|_| Record::New));
        self.fixture.produce(count)
    }

    /// A fetch waits only if records are due, so its result does not depend on a server's speed.
    fn fetch_request(&self, member: usize) -> ShareFetchRequest {
        let expects_records = self.records.iter().any(|record| matches!(record, Record::New | Record::Released));
        ShareFetchRequest {
            group_id: Some(self.fixture.group.clone()),
            member_id: Some(format!("member-{member}").into()),
            share_session_epoch: self.members[member].1,
            max_wait_ms: if expects_records { 20_000 } else { 0 },
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: vec![ShareFetchTopic {
                topic_id: self.fixture.topics[0].id,
                partitions: vec![ShareFetchPartition::default()],
            }],
            ..Default::default()
        }
    }

    fn acknowledge_request(
        &self,
        member: usize,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    ) -> ShareAcknowledgeRequest {
        let ShareFetchRequest { group_id, member_id, share_session_epoch, .. } = self.fetch_request(member);
        let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches }];
        let topics = vec![AcknowledgeTopic { topic_id: self.fixture.topics[0].id, partitions }];
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack: false, topics }
    }

    fn fetch(&mut self, member: usize, version: i16, request: &ShareFetchRequest) -> Result<()> {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let per_record = has_type_per_record(partitions.flat_map(|partition| &partition.acknowledgement_batches));
        let exchange = self.fixture.seq.request(self.members[member].0, version, request);
        let response = exchange
            .case(NOTHING_IN_FLIGHT, self.is_drained())
            .case(TYPE_PER_RECORD, per_record)
            .case("open session", request.share_session_epoch > 0)
            .case("zero limit", request.max_records == 0 || request.max_bytes == 0)
            .normalize(normalize)
            .send()?;
        if response.error_code != 0 {
            return Ok(());
        }
        self.members[member].1 = request.share_session_epoch + 1;
        let result = response.responses.iter().flat_map(|topic| &topic.partitions).find(|one| one.partition_index == 0);
        if let Some(topic) = request.topics.first().filter(|_| result.is_none_or(|one| one.acknowledge_error_code == 0))
        {
            self.apply(&topic.partitions[0].acknowledgement_batches);
        }
        for acquired in result.iter().flat_map(|partition| &partition.acquired_records) {
            self.records[acquired.first_offset as usize] =
                Record::Acquired { member, deliveries: acquired.delivery_count };
        }
        Ok(())
    }

    fn random_fetch(&mut self, member: usize) -> Result<()> {
        let seq = self.fixture.seq;
        let (version, mut request) = (seq.version::<ShareFetchRequest>(), self.fetch_request(member));
        request.share_acquire_mode = if version >= 2 { seq.range(0..=RECORD_LIMIT_MODE) } else { 0 };
        // In the other mode the servers round a redelivery up to different batch boundaries.
        if request.share_acquire_mode == RECORD_LIMIT_MODE || !self.records.contains(&Record::Released) {
            request.max_records = seq.mostly(seq.range(1..6), &[0, i32::MAX]);
        }
        let topic = &mut request.topics[0];
        match seq.range(0..12) {
            0 => request.share_session_epoch = 0,
            1 => request.max_bytes = 0,
            2 => request.topics.clear(),
            3 => {
                topic.partitions.push(ShareFetchPartition { partition_index: seq.pick(&[1, -1]), ..Default::default() })
            }
            4 => {
                request.forgotten_topics_data =
                    vec![ForgottenShareTopic { topic_id: topic.topic_id, partitions: vec![-1, 0, 1] }]
            }
            5 => {
                topic.partitions[0].acknowledgement_batches = self.batches(member, &[RENEW, ACCEPT]);
                (request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records) = (0, 0, 0, 0);
                request.is_renew_ack = true;
            }
            // A release would race with the fetch of the same request.
            6..9 => topic.partitions[0].acknowledgement_batches = self.batches(member, &[ACCEPT, REJECT]),
            _ => {}
        }
        self.fetch(member, version, &request)
    }

    /// Draws acknowledgements, mostly of records that the member has acquired.
    fn batches(&self, member: usize, types: &[i8]) -> Vec<AcknowledgementBatch> {
        let seq = self.fixture.seq;
        let is_own = |record: &Record| matches!(record, Record::Acquired { member: owner, .. } if *owner == member);
        let anywhere = seq.range(0..=self.records.len());
        let first = self.records.iter().position(is_own).filter(|_| seq.chance(80)).unwrap_or(anywhere);
        let length = seq.range(1..=3);
        let (first_offset, last_offset) = (first as i64, (first + length - 1) as i64);
        let count = seq.mostly(seq.pick(&[1, length]), &[0, length + 1]);
        let acknowledge_types = (0..count).map(|_| if seq.chance(97) { seq.pick(types) } else { seq.pick(&[-1, 5]) });
        let batch = AcknowledgementBatch {
            first_offset,
            last_offset: seq.mostly(last_offset, &[first_offset - 1, i64::MAX]),
            acknowledge_types: acknowledge_types.collect(),
        };
        let next = seq.mostly(last_offset + 1, &[last_offset - 1]);
        let second = AcknowledgementBatch { first_offset: next, last_offset: next, acknowledge_types: vec![ACCEPT] };
        [batch].into_iter().chain(seq.chance(20).then_some(second)).collect()
    }

    fn apply(&mut self, acknowledged: &[AcknowledgementBatch]) {
        for batch in acknowledged {
            let records = &mut self.records[batch.first_offset as usize..=batch.last_offset as usize];
            for (record, &kind) in records.iter_mut().zip(batch.acknowledge_types.iter().cycle()) {
                *record = match (*record, kind) {
                    (unchanged, RENEW) => unchanged,
                    (Record::Acquired { deliveries: ..TWO_DELIVERIES, .. }, RELEASE) => Record::Released,
                    _ => Record::Finished,
                };
            }
        }
    }

    fn random_acknowledge(&mut self, member: usize) -> Result<()> {
        let seq = self.fixture.seq;
        let batches = self.batches(member, &[ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, GAP, RENEW]);
        let mut request = self.acknowledge_request(member, batches.clone());
        request.is_renew_ack = seq.chance(70);
        request.topics[0].partitions[0].partition_index = seq.mostly(0, &[1, -1]);
        let exchange = seq.request(self.members[member].0, seq.version::<ShareAcknowledgeRequest>(), &request);
        let response = exchange
            .case(NOTHING_IN_FLIGHT, self.is_drained())
            .case(TYPE_PER_RECORD, has_type_per_record(batches.iter()))
            .send()?;
        self.members[member].1 += i32::from(response.error_code == 0);
        if response.responses.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.error_code == 0) {
            self.apply(&batches);
        }
        Ok(())
    }

    fn invalid_request(&self, member: usize) -> Result<()> {
        let (seq, (client, epoch)) = (self.fixture.seq, self.members[member]);
        let mut request = self.fetch_request(member);
        match seq.range(0..5) {
            0 => request.group_id = None,
            1 => request.member_id = seq.pick(&[None, Some("".into()), Some("x".repeat(37).into())]),
            2 => request.share_session_epoch = seq.pick(&[epoch + 1, -2, i32::MAX]),
            3 => {
                (request.member_id, request.share_session_epoch) =
                    (Some("stranger".into()), seq.pick(&[1, CLOSE_SESSION]))
            }
            _ => return seq.request(client, 2, &ShareFetchRequest { is_renew_ack: true, ..request }).check(),
        }
        seq.check(client, &request)?;
        let ShareFetchRequest { group_id, member_id, share_session_epoch, .. } = request;
        seq.check(client, &ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, ..Default::default() })
    }
}
