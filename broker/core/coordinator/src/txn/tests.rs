//! Runs the scripts in `testdata/transactions/*.txt`, which list one event per line followed by the expected output.
//! After every line, the live state is compared with a replay of the log.
//!
//! `REWRITE=1 cargo test` updates the expected output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::record::{Batch, Limits};
use goatq_runtime::resources::{Holder, Pool, Resource};
use goatq_runtime::script_args::Args;
use goatq_storage::transaction::ProducerEpoch;

use super::error::TxnError;
use super::memory::TxnMemory;
use super::records::TxnRecord;
use super::request::{AddRequest, InitRequest, TxnFilter, TxnRequest, TxnResponse};
use super::shard::{TxnRules, TxnShard};
use super::state::{EndRequest, TopicPartition, Transition, Txn, TxnState};
use crate::runtime::log::WriteError;
use crate::runtime::shard::CallError;
use crate::runtime::testing::{PendingResponse, TestShard};

#[test]
fn scripts() {
    datadriven::walk("testdata/transactions", |file| {
        let mut script = Script::new();
        file.run(|case| match case.directive.as_str() {
            "run" => script.run(&case.input),
            other => panic!("no such directive: {other}"),
        });
    });
}

#[test]
fn a_full_pool_refuses_new_ids_and_large_transactions() {
    let pool = Pool::new(Resource::Transactions, 20_000);
    let memory = TxnMemory::new(pool.clone());
    let rules = Arc::new(TxnRules { memory, id_expiration_ms: 1_000, expiry_interval: Duration::from_hours(1) });
    let mut shard = TestShard::new(move || TxnShard::new(rules.clone(), 5));
    let mut is_served = |request| match shard.call(request).try_recv().unwrap().unwrap() {
        TxnResponse::Producer(Ok(_)) | TxnResponse::Added(Ok(())) => true,
        TxnResponse::Producer(Err(TxnError::MemoryExhausted)) | TxnResponse::Added(Err(TxnError::Loading)) => false,
        other => panic!("unexpected response {other:?}"),
    };
    let init = |client, number: i64| {
        TxnRequest::Init(InitRequest {
            holder: Holder::new("user", client),
            id: number.to_string().into(),
            timeout_ms: 1_000,
            previous: None,
            new_producer_id: Some(number),
        })
    };
    let add = |number: i64, count| {
        TxnRequest::Add(AddRequest {
            id: number.to_string().into(),
            producer: ProducerEpoch { id: number, epoch: 0 },
            partitions: (0..count).map(|index| ("t".into(), index)).collect(),
            bumps_epoch: true,
        })
    };
    assert!((0..100).filter(|number| is_served(init("churn", *number))).count() < 70);
    assert!(is_served(init("other", 100)));
    assert_eq!(pool.largest(), Some(Holder::new("user", "churn")));

    pool.set_limit(10_000);
    assert!(is_served(init("churn", 0)) && is_served(add(1, 2)) && is_served(add(2, 2)));
    assert!(!is_served(add(3, 100)));
    assert!(is_served(add(1, 100)) && is_served(add(2, 100)), "started transactions do not wait for each other");
    drop(shard);
    assert_eq!(pool.used(), 0);
}

#[test]
fn a_timeout_counts_from_the_first_partition_and_expiry_from_the_last_marker() {
    let memory = TxnMemory::new(Pool::unlimited(Resource::Transactions));
    let rules = Arc::new(TxnRules { memory, id_expiration_ms: 100, expiry_interval: Duration::from_millis(1) });
    let mut script = Script { shard: TestShard::new(move || TxnShard::new(rules.clone(), 5)), ..Script::new() };
    let mut state_after = |steps: &str| {
        script.run(&steps.replace("; ", "\n"));
        script.shard.machine().durable().values().next().map(|txn| txn.state)
    };
    assert_eq!(state_after("init fresh=7 timeout=500; advance ms=99"), Some(TxnState::Empty));
    let open = "add producer=7/0 partitions=a/0; advance ms=200; reload; advance ms=299";
    assert_eq!(state_after(open), Some(TxnState::Ongoing));
    assert_eq!(state_after("advance ms=1"), Some(TxnState::PrepareAbort));
    let ended = "advance ms=200; courier; ended number=1; advance ms=50; reload; advance ms=49";
    assert_eq!(state_after(ended), Some(TxnState::CompleteAbort));
    assert_eq!(state_after("advance ms=1"), None);
}

fn next(step: Result<Transition, TxnError>) -> Txn {
    match step {
        Ok(Transition::To(txn)) => *txn,
        other => panic!("expected a state transition, got {other:?}"),
    }
}

#[test]
fn epoch_exhaustion_allocates_a_new_producer_id() {
    let previous = ProducerEpoch { id: 7, epoch: i16::MAX - 1 };
    let last = Txn { producer: previous, ..Txn::new(7, 60_000, 0) };
    assert_eq!(last.init(60_000, Some(previous), None, 1), Ok(Transition::NeedsProducerId));
    let fresh = next(last.init(60_000, Some(previous), Some(8), 1));
    assert_eq!((fresh.producer, fresh.state), (ProducerEpoch { id: 8, epoch: 0 }, TxnState::Empty));
    assert_eq!(
        fresh.init(60_000, Some(previous), None, 2),
        Ok(Transition::Unchanged),
        "a retry after a lost response is idempotent"
    );

    let partitions = [("a".into(), 0)];
    let ongoing = next(last.add(previous, &partitions, true, 1));
    let end = EndRequest { producer: previous, committed: true, bumps_epoch: true, new_producer_id: None };
    assert_eq!(ongoing.end(end, 2), Ok(Transition::NeedsProducerId));
    let prepared = next(ongoing.end(EndRequest { new_producer_id: Some(8), ..end }, 2));
    assert_eq!((prepared.producer.id, prepared.next_producer()), (7, ProducerEpoch { id: 8, epoch: 0 }));
    assert_eq!(prepared.add(prepared.next_producer(), &partitions, true, 3), Err(TxnError::Concurrent));
    assert_eq!(prepared.end(end, 3), Err(TxnError::Concurrent));
    let ended = prepared.complete(3);
    assert_eq!(ended.producer, ProducerEpoch { id: 8, epoch: 0 });
    assert_eq!(ended.end(end, 4), Ok(Transition::Unchanged), "a retry after a lost response is idempotent");

    let timed_out = ongoing.fence(2).complete(3);
    let abort = EndRequest { committed: false, ..end };
    assert_eq!(timed_out.end(end, 4), Err(TxnError::Fenced));
    assert_eq!(timed_out.end(abort, 4), Ok(Transition::NeedsProducerId));
    let aborted = next(timed_out.end(EndRequest { new_producer_id: Some(8), ..abort }, 4));
    assert_eq!((aborted.producer, aborted.state), (ProducerEpoch { id: 8, epoch: 0 }, TxnState::CompleteAbort));
    assert_eq!(aborted.end(abort, 5), Ok(Transition::Unchanged), "a retry");
    let successor = next(aborted.add(aborted.producer, &partitions, true, 5));
    assert_eq!(successor.init(60_000, Some(previous), None, 6), Err(TxnError::Fenced));
    assert_eq!(timed_out.init(60_000, Some(previous), None, 4), Ok(Transition::NeedsProducerId));
    assert_eq!(next(timed_out.init(60_000, Some(previous), Some(8), 4)).producer, ProducerEpoch { id: 8, epoch: 0 });
}

struct Script {
    shard: TestShard<TxnShard>,
    waiting: VecDeque<(String, PendingResponse<TxnResponse>)>,
    shown: usize,
}

fn producer(text: &str) -> ProducerEpoch {
    let (id, epoch) = text.split_once('/').expect("id/epoch");
    ProducerEpoch { id: id.parse().expect("an id"), epoch: epoch.parse().expect("an epoch") }
}

fn partitions(args: &Args) -> Vec<TopicPartition> {
    let parse = |item: String| {
        let (topic, partition) = item.split_once('/').expect("topic/partition");
        (topic.into(), partition.parse().expect("a partition"))
    };
    args.list("partitions").into_iter().map(parse).collect()
}

impl Script {
    fn new() -> Self {
        let rules = Arc::new(TxnRules {
            memory: TxnMemory::new(Pool::unlimited(Resource::Transactions)),
            id_expiration_ms: 604_800_000,
            expiry_interval: Duration::from_hours(1),
        });
        let shard = TestShard::new(move || TxnShard::new(rules.clone(), 5));
        Self { shard, waiting: VecDeque::new(), shown: 0 }
    }

    fn run(&mut self, input: &str) -> String {
        input.lines().flat_map(|line| self.line(line)).map(|line| line + "\n").collect()
    }

    /// Runs one script line and returns its output.
    fn line(&mut self, line: &str) -> Vec<String> {
        let (directive, args) = Args::parse(line);
        self.step(&directive, &args);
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
        for (name, mut response) in std::mem::take(&mut self.waiting) {
            match response.try_recv() {
                Ok(response) => lines.push(format!("{name}: {}", show_response(response))),
                Err(_) => self.waiting.push_back((name, response)),
            }
        }
        lines
    }

    fn step(&mut self, directive: &str, args: &Args) {
        match directive {
            "clock" => self.shard.now.expiry_delay_ms = args.or("confirmed", true).then_some(0),
            "advance" => self.shard.advance(Duration::from_millis(args.or("ms", 0))),
            "reload" => self.shard.reload(),
            "hold" => self.shard.log.stall_commits(true),
            "release" => self.shard.log.stall_commits(false),
            "refuse" => self.shard.log.fail_appends(Some(WriteError::Storage)),
            "accept" => self.shard.log.fail_appends(None),
            _ => {
                let request = request(directive, args);
                self.waiting.push_back((args.or("as", directive.to_owned()), self.shard.call(request)));
            }
        }
    }
}

fn request(directive: &str, args: &Args) -> TxnRequest {
    let id = ByteString::from(args.or("id", "t".to_owned()));
    let producer_arg = |name| args.get::<String>(name).map(|text| producer(&text));
    let add = |id| AddRequest {
        id,
        producer: producer_arg("producer").expect("a producer"),
        partitions: partitions(args),
        bumps_epoch: args.has("bumps"),
    };
    match directive {
        "init" => TxnRequest::Init(InitRequest {
            holder: Holder::default(),
            id,
            timeout_ms: args.or("timeout", 60_000),
            previous: producer_arg("was"),
            new_producer_id: args.get("fresh"),
        }),
        "add" => TxnRequest::Add(add(id)),
        "verify" => TxnRequest::Verify(add(id)),
        "commit" | "abort" => {
            let producer = producer_arg("producer").expect("a producer");
            let committed = directive == "commit";
            TxnRequest::End {
                id,
                end: EndRequest {
                    producer,
                    committed,
                    bumps_epoch: args.has("bumps"),
                    new_producer_id: args.get("fresh"),
                },
            }
        }
        "describe" => TxnRequest::Describe(id),
        "list" => TxnRequest::List(TxnFilter {
            states: args.list("states").iter().filter_map(|name: &String| TxnState::from_name(name)).collect(),
            producers: Arc::new(args.list("producers").iter().map(|id: &String| id.parse().expect("an id")).collect()),
            longer_than_ms: args.get("longer"),
            updated_by_ms: None,
        }),
        "courier" => TxnRequest::NextPrepared { epoch: args.or("epoch", 5), after: args.or("after", 0) },
        "ended" => TxnRequest::MarkersWritten { id, number: args.or("number", 1) },
        other => panic!("no such directive: {other}"),
    }
}

fn show_batch(batch: bytes::Bytes) -> Vec<String> {
    let batch = Batch::parse(batch).expect("a valid batch");
    let records = batch.records(Limits::default()).map(|record| {
        let record = record.expect("a valid record");
        let key = record.key.expect("a key");
        let TxnRecord { id, txn } =
            TxnRecord::decode(&key, record.value.as_ref()).expect("readable").expect("a known record type");
        match txn {
            None => format!("record: {id} ends"),
            Some(txn) => format!("record: {id} {}", show(&txn)),
        }
    });
    records.collect()
}

fn show(txn: &Txn) -> String {
    let ProducerEpoch { id, epoch } = txn.producer;
    let partitions: Vec<_> = txn.partitions.iter().map(|(topic, partition)| format!("{topic}/{partition}")).collect();
    let next = if txn.next_id < 0 { String::new() } else { format!(" next={}", txn.next_id) };
    format!("{id}/{epoch}{next} {} [{}]", txn.state.name(), partitions.join(","))
}

fn show_response(response: Result<TxnResponse, CallError>) -> String {
    let result = |result: Result<String, TxnError>| result.unwrap_or_else(|error| format!("{error:?}"));
    match response {
        Err(error) => format!("{error:?}"),
        Ok(TxnResponse::Producer(one)) => result(one.map(|ProducerEpoch { id, epoch }| format!("{id}/{epoch}"))),
        Ok(TxnResponse::NeedsProducerId) => "needs a producer id".to_owned(),
        Ok(TxnResponse::Added(added)) => result(added.map(|()| "ok".to_owned())),
        Ok(TxnResponse::Verified(found)) => result(found.map(|found| format!("{found:?}"))),
        Ok(TxnResponse::Described(txn)) => txn.map_or("unknown".to_owned(), |txn| show(&txn)),
        Ok(TxnResponse::Listed(txns)) => {
            let txns = txns.iter().map(|txn| format!("{}({},{})", txn.id, txn.producer_id, txn.state.name()));
            txns.collect::<Vec<_>>().join(" ")
        }
        Ok(TxnResponse::Prepared(prepared_txns)) => {
            let prepared_txns = prepared_txns.iter().map(|prepared| {
                let ProducerEpoch { id, epoch } = prepared.end.producer;
                let what = if prepared.end.committed { "commit" } else { "abort" };
                let later = if prepared.end.has_later_epoch { " later" } else { "" };
                let names: Vec<_> = prepared.partitions.iter().map(|(topic, one)| format!("{topic}/{one}")).collect();
                format!("{}: {} {what} {id}/{epoch}{later} [{}]", prepared.number, prepared.id, names.join(","))
            });
            format!("{{{}}}", prepared_txns.collect::<Vec<_>>().join("; "))
        }
        Ok(TxnResponse::Completed) => "ok".to_owned(),
    }
}
