//! Runs the scripts in `testdata/transactions/*.txt`, which list one event per line followed by the expected output.
//! After every line, the live state is compared with a replay of the log.
//!
//! `REWRITE=1 cargo test` updates the expected output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_protocol::record::{Batch, Limits};

use super::error::TxnError;
use super::records::TxnRecord;
use super::request::{AddRequest, InitRequest, TxnFilter, TxnRequest, TxnResponse};
use super::shard::{TxnRules, TxnShard};
use super::state::{EndRequest, Step, TopicPartition, Txn, TxnState};
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::shard::CallError;
use crate::coordinator::runtime::testing::{TestAnswer, TestShard};
use crate::partition::ProducerEpoch;
use crate::script_args::Args;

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

fn next(step: Result<Step, TxnError>) -> Txn {
    match step {
        Ok(Step::To(txn)) => *txn,
        other => panic!("expected a state transition, got {other:?}"),
    }
}

#[test]
fn a_producer_that_has_used_up_its_epochs_gets_another_id() {
    let was = ProducerEpoch { id: 7, epoch: i16::MAX - 1 };
    let last = Txn { producer: was, ..Txn::new(7, 60_000, 0) };
    assert_eq!(last.init(60_000, Some(was), None, 1), Ok(Step::NeedsProducerId));
    let fresh = next(last.init(60_000, Some(was), Some(8), 1));
    assert_eq!((fresh.producer, fresh.state), (ProducerEpoch { id: 8, epoch: 0 }, TxnState::Empty));
    assert_eq!(fresh.init(60_000, Some(was), None, 2), Ok(Step::Stay), "a retry after a lost response is idempotent");

    let partitions = [("a".into(), 0)];
    let ongoing = next(last.add(was, &partitions, true, 1));
    let end = EndRequest { producer: was, committed: true, bumps: true, fresh: None };
    assert_eq!(ongoing.end(end, 2), Ok(Step::NeedsProducerId));
    let ending = next(ongoing.end(EndRequest { fresh: Some(8), ..end }, 2));
    assert_eq!((ending.producer.id, ending.next_producer()), (7, ProducerEpoch { id: 8, epoch: 0 }));
    assert_eq!(ending.add(ending.next_producer(), &partitions, true, 3), Err(TxnError::Concurrent));
    assert_eq!(ending.end(end, 3), Err(TxnError::Concurrent));
    let ended = ending.complete(3);
    assert_eq!(ended.producer, ProducerEpoch { id: 8, epoch: 0 });
    assert_eq!(ended.end(end, 4), Ok(Step::Stay), "a retry after a lost response is idempotent");

    let too_long = ongoing.fence(2).complete(3);
    let abort = EndRequest { committed: false, ..end };
    assert_eq!(too_long.end(end, 4), Err(TxnError::InvalidState));
    assert_eq!(too_long.end(abort, 4), Ok(Step::NeedsProducerId));
    let aborted = next(too_long.end(EndRequest { fresh: Some(8), ..abort }, 4));
    assert_eq!((aborted.producer, aborted.state), (ProducerEpoch { id: 8, epoch: 0 }, TxnState::CompleteAbort));
    assert_eq!(aborted.end(abort, 5), Ok(Step::Stay), "a retry");
    let successor = next(aborted.add(aborted.producer, &partitions, true, 5));
    assert_eq!(successor.init(60_000, Some(was), None, 6), Err(TxnError::Fenced));
    assert_eq!(too_long.init(60_000, Some(was), None, 4), Ok(Step::NeedsProducerId));
    assert_eq!(next(too_long.init(60_000, Some(was), Some(8), 4)).producer, ProducerEpoch { id: 8, epoch: 0 });
}

struct Script {
    shard: TestShard<TxnShard>,
    waiting: VecDeque<(String, TestAnswer<TxnResponse>)>,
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
        let rules =
            Arc::new(TxnRules { max_ids: 10, id_expiration_ms: 604_800_000, expiry_interval: Duration::from_hours(1) });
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
        assert!(args.left_over().is_empty(), "unused arguments: {:?}", args.left_over());
        self.shard.turn();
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
        for (name, mut answer) in std::mem::take(&mut self.waiting) {
            match answer.try_recv() {
                Ok(answer) => lines.push(format!("{name}: {}", show_answer(answer))),
                Err(_) => self.waiting.push_back((name, answer)),
            }
        }
        lines
    }

    fn step(&mut self, directive: &str, args: &Args) {
        match directive {
            "advance" => self.shard.advance(Duration::from_millis(args.or("ms", 0))),
            "reload" => self.shard.reload(),
            "hold" => self.shard.log.hold(true),
            "release" => self.shard.log.hold(false),
            "refuse" => self.shard.log.refuse(Some(WriteError::Storage)),
            "accept" => self.shard.log.refuse(None),
            _ => {
                let request = request(directive, args);
                self.waiting.push_back((args.or("as", directive.to_owned()), self.shard.call(request)));
            }
        }
    }
}

fn request(directive: &str, args: &Args) -> TxnRequest {
    let id = ByteString::from(args.or("id", "t".to_owned()));
    let of = |name| args.get::<String>(name).map(|text| producer(&text));
    let add = |id| AddRequest {
        id,
        producer: of("producer").expect("a producer"),
        partitions: partitions(args),
        bumps: args.has("bumps"),
    };
    match directive {
        "init" => TxnRequest::Init(InitRequest {
            id,
            timeout_ms: args.or("timeout", 60_000),
            was: of("was"),
            fresh: args.get("fresh"),
        }),
        "add" => TxnRequest::Add(add(id)),
        "verify" => TxnRequest::Verify(add(id)),
        "commit" | "abort" => {
            let producer = of("producer").expect("a producer");
            let committed = directive == "commit";
            TxnRequest::End {
                id,
                end: EndRequest { producer, committed, bumps: args.has("bumps"), fresh: args.get("fresh") },
            }
        }
        "describe" => TxnRequest::Describe(id),
        "list" => TxnRequest::List(TxnFilter {
            states: args.list("states").iter().filter_map(|name: &String| TxnState::from_name(name)).collect(),
            producers: Arc::new(args.list("producers").iter().map(|id: &String| id.parse().expect("an id")).collect()),
            longer_than_ms: args.get("longer"),
        }),
        "courier" => TxnRequest::NextEndings { epoch: args.or("epoch", 5), after: args.or("after", 0) },
        "ended" => TxnRequest::Ended { id, number: args.or("number", 1) },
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

fn show_answer(answer: Result<TxnResponse, CallError>) -> String {
    let result = |result: Result<String, TxnError>| result.unwrap_or_else(|error| format!("{error:?}"));
    match answer {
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
        Ok(TxnResponse::Endings(endings)) => {
            let endings = endings.iter().map(|ending| {
                let ProducerEpoch { id, epoch } = ending.end.producer;
                let what = if ending.end.committed { "commit" } else { "abort" };
                let later = if ending.end.has_later_epoch { " later" } else { "" };
                let places: Vec<_> = ending.partitions.iter().map(|(topic, one)| format!("{topic}/{one}")).collect();
                format!("{}: {} {what} {id}/{epoch}{later} [{}]", ending.number, ending.id, places.join(","))
            });
            format!("{{{}}}", endings.collect::<Vec<_>>().join("; "))
        }
        Ok(TxnResponse::Ended) => "ok".to_owned(),
    }
}
