//! Runs the scripts in `testdata/share-states/*.txt`, which list one request per line followed by the expected output.
//! After every line, the live state is compared with a replay of the log.
//!
//! `REWRITE=1 cargo test` updates the expected output.

use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::message::internal::{ShareStateKey, ShareUpdateValue, encode_versioned};
use goatq_protocol::message::write_share_group_state::StateBatch;
use goatq_protocol::record::{Batch, Limits};
use goatq_runtime::script_args::Args;

use super::records::{ShareRecord, ShareValue};
use super::runs::Run;
use super::shard::{ShareRequest, ShareShard, ShareStateResult};
use super::state::{Delivery, DeliveryState, ShareKey, ShareProgress, StateChange};
use crate::runtime::log::WriteError;
use crate::runtime::shard::CallError;
use crate::runtime::testing::TestShard;
use crate::share::state::show_records;

#[test]
fn scripts() {
    datadriven::walk("testdata/share-states", |file| {
        let mut script = Script { shard: TestShard::new(ShareShard::default), shown: 0 };
        file.run(|case| match case.directive.as_str() {
            "run" => script.run(&case.input),
            other => panic!("no such directive: {other}"),
        });
    });
}

/// Kafka writes update records between snapshots, and goatQ must be able to read them.
#[test]
fn decodes_kafka_update_records() {
    let key = ShareStateKey { group_id: "g".into(), topic_id: goatq_protocol::Uuid::from_u128(1), partition: 0 };
    let key = encode_versioned(&key, 1).expect("a short key");
    let batch = |delivery_state| StateBatch { first_offset: 5, last_offset: 6, delivery_state, delivery_count: 1 };
    let value = |state| {
        let value = ShareUpdateValue { start_offset: 5, state_batches: vec![batch(state)], ..Default::default() };
        encode_versioned(&value, 0).expect("a short value")
    };
    let read = ShareRecord::decode(&key, Some(&value(2))).expect("readable").expect("a known record type");
    let ShareValue::Change(change) = read.value else { panic!("expected an update record") };
    assert_eq!((change.start_offset, change.records.len()), (5, 1));
    assert!(ShareRecord::decode(&key, Some(&value(1))).is_err(), "the Acquired state is never persisted");
    assert!(ShareRecord::decode(&Bytes::from_static(b"\0"), None).is_err());
}

struct Script {
    shard: TestShard<ShareShard>,
    shown: usize,
}

impl Script {
    fn run(&mut self, input: &str) -> String {
        input.lines().flat_map(|line| self.line(line)).map(|line| line + "\n").collect()
    }

    /// Runs one script line and returns its output.
    fn line(&mut self, line: &str) -> Vec<String> {
        let (directive, args) = Args::parse(line);
        let mut response = None;
        match directive.as_str() {
            "advance" => self.shard.advance(Duration::from_millis(args.or("ms", 0))),
            "reload" => self.shard.reload(),
            "refuse" => self.shard.log.fail_appends(Some(WriteError::TimedOut)),
            "accept" => self.shard.log.fail_appends(None),
            _ => response = Some(self.shard.call(request(&directive, &args))),
        }
        assert!(args.unused().is_empty(), "unused arguments: {:?}", args.unused());
        self.shard.tick();
        assert_eq!(
            self.shard.machine().durable(),
            self.shard.replayed().durable(),
            "live state differs from a replay of the log"
        );
        let mut lines = Vec::new();
        for batch in self.shard.log.batches_from(self.shown) {
            lines.extend(show_batch(batch));
            self.shown += 1;
        }
        let response = response.map(|mut response| show_response(response.try_recv().expect("a response")));
        lines.extend(response.map(|response| format!("{directive}: {response}")));
        lines
    }
}

fn request(directive: &str, args: &Args) -> ShareRequest {
    let topic = goatq_protocol::Uuid::from_u128(args.or("topic", 1));
    let key = ShareKey { group: args.or("group", "g".to_owned()).into(), topic, partition: args.or("partition", 0) };
    match directive {
        "begin" => ShareRequest::Initialize { key, state_epoch: args.or("epoch", 1), start_offset: args.or("at", -1) },
        "lead" => ShareRequest::Read { key, leader_epoch: args.or("leader", 0) },
        "write" => {
            let change = StateChange {
                state_epoch: args.or("epoch", 1),
                leader_epoch: args.or("leader", 0),
                start_offset: args.or("start", -1),
                delivery_complete_count: args.or("done", 0),
                records: args.list::<String>("records").iter().map(|text| record(text)).collect(),
            };
            ShareRequest::Write { key, change }
        }
        "look" => ShareRequest::ReadSummary(key),
        "forget" => ShareRequest::Delete(key),
        "topics-deleted" => ShareRequest::TopicsDeleted(vec![topic]),
        other => panic!("no such directive: {other}"),
    }
}

/// Parses a state batch. `5-7:accepted*2` means offsets 5 to 7 were accepted with delivery count 2.
fn record(text: &str) -> Run<Delivery> {
    let (offsets, rest) = text.split_once(':').expect("offsets:state*count");
    let (first, last) = offsets.split_once('-').unwrap_or((offsets, offsets));
    let (state, count) = rest.split_once('*').unwrap_or((rest, "1"));
    let state = match state {
        "free" => DeliveryState::Available,
        "accepted" => DeliveryState::Acknowledged,
        "archived" => DeliveryState::Archived,
        other => panic!("unknown delivery state: {other}"),
    };
    let value = Delivery { count: count.parse().expect("a number"), state };
    Run { first: first.parse().expect("an offset"), last: last.parse().expect("an offset"), value }
}

fn show(progress: &ShareProgress) -> String {
    let ShareProgress { state_epoch, leader_epoch, start_offset, delivery_complete_count: done, records } = progress;
    format!("epoch {state_epoch} leader {leader_epoch} start {start_offset} done {done} [{}]", show_records(records))
}

fn show_batch(batch: Bytes) -> Vec<String> {
    let batch = Batch::parse(batch).expect("a valid batch");
    let records = batch.records(Limits::default()).map(|record| {
        let record = record.expect("a valid record");
        let key = record.key.expect("a key");
        let ShareRecord { key, value } =
            ShareRecord::decode(&key, record.value.as_ref()).expect("readable").expect("a known record type");
        let ShareValue::State(state) = value else { panic!("update records are never written") };
        let state = state.map_or("ends".to_owned(), |state| show(&state.progress));
        format!("record: {}/{} {state}", key.group, key.partition)
    });
    records.collect()
}

fn show_response(response: Result<ShareStateResult, CallError>) -> String {
    match response {
        Err(error) => format!("{error:?}"),
        Ok(Err(error)) => format!("{error:?}"),
        Ok(Ok(reply)) => reply.progress.map_or("ok".to_owned(), |progress| show(&progress)),
    }
}
