//! Tests loading, elections and leadership loss with a state machine that sums numbers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_runtime::clock::SystemClock;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::log::{CoordinatorLog, WriteError};
use super::machine::{CallId, Effects, EncodedRecord, Now, Position, RecordError, Release, StateMachine, TimerChange};
use super::shard::{CallError, ShardLimits};
use super::testing::{MemoryLog, TestShard};
use super::{Runtime, RuntimeParts};

/// Sums numbers. The sum is its durable state.
#[derive(Default)]
struct Adder {
    sum: u64,
    /// The call waiting for the timer.
    waiting: Option<CallId>,
}

enum AdderRequest {
    Add(u64),
    Sum,
    /// Responds when a timer fires.
    Later,
}

impl StateMachine for Adder {
    type Request = AdderRequest;
    type Response = u64;
    type Record = u64;
    type Timer = ();
    type Written = ();

    fn on_request(&mut self, call: CallId, request: AdderRequest, now: Now) -> Effects<Self> {
        let mut effects = Effects::default();
        match request {
            AdderRequest::Add(number) => {
                effects.records.push(number);
                effects.replies.push((call, self.sum + number, Release::Committed));
            }
            AdderRequest::Sum => effects.replies.push((call, self.sum, Release::Committed)),
            AdderRequest::Later => {
                self.waiting = Some(call);
                effects.timers.push(TimerChange::Set((), now.monotonic + Duration::from_millis(5)));
            }
        }
        effects
    }

    fn on_timer(&mut self, (): (), _now: Now) -> Effects<Self> {
        let replies = self.waiting.take().map(|call| (call, self.sum, Release::Now)).into_iter().collect();
        Effects { replies, ..Effects::default() }
    }

    fn on_written(&mut self, (): (), _result: Result<(), WriteError>, _now: Now) -> Effects<Self> {
        Effects::default()
    }

    fn on_loaded(&mut self, _now: Now) -> Effects<Self> {
        Effects::default()
    }

    fn replay(&mut self, _at: Position, record: u64) {
        self.sum += record;
    }

    fn replay_transaction_end(&mut self, _at: i64, _producer_id: i64, _committed: bool) {}

    fn encode(record: &u64) -> Result<EncodedRecord, RecordError> {
        Ok(EncodedRecord { key: Bytes::copy_from_slice(&record.to_be_bytes()), value: None })
    }

    fn decode(key: &Bytes, _value: Option<&Bytes>) -> Result<Option<u64>, RecordError> {
        let bytes = key[..].try_into().map_err(|_| RecordError { what: "number", why: "not eight bytes".into() })?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }
}

fn runtime() -> Runtime<Adder> {
    Runtime::new(RuntimeParts {
        name: "adder",
        background: super::background::Background::inline(),
        clock: Arc::new(SystemClock::new()),
        limits: ShardLimits { write_timeout: Duration::from_secs(60), max_calls: 3, load_bytes: 100 },
        tasks: TaskTracker::new(),
        cancel: CancellationToken::new(),
        make: Arc::new(|_, _| Adder::default()),
    })
}

/// Sends a request, retrying while the shard is loading.
async fn send(runtime: &Runtime<Adder>, request: impl Fn() -> AdderRequest) -> Result<u64, CallError> {
    loop {
        match runtime.call(0, request()).await {
            Err(CallError::Loading) => tokio::task::yield_now().await,
            result => return result,
        }
    }
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("failed to build the Tokio runtime")
        .block_on(test);
}

#[test]
fn reloaded_shard_matches_its_log() {
    run(async {
        let (runtime, log) = (runtime(), MemoryLog::new());
        assert_eq!(runtime.call(0, AdderRequest::Sum).await, Err(CallError::NotCoordinator));
        runtime.elected(0, 3, log.clone());
        assert_eq!(runtime.call(0, AdderRequest::Sum).await, Err(CallError::Loading));
        for number in 1..=100 {
            assert_eq!(send(&runtime, || AdderRequest::Add(number)).await, Ok(number * (number + 1) / 2));
        }
        // Older epochs are ignored, and a newer one reloads the shard.
        runtime.elected(0, 2, MemoryLog::new());
        runtime.resigned(0, 2);
        assert_eq!(runtime.partitions(), [(0, 3)]);
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Ok(5050));
        runtime.elected(0, 4, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Ok(5050));
        runtime.resigned(0, 4);
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Err(CallError::NotCoordinator));
    });
}

#[test]
fn timers_and_commits_complete_pending_calls() {
    run(async {
        let (runtime, log) = (runtime(), MemoryLog::new());
        runtime.elected(0, 0, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Later).await, Ok(0));
        log.stall_commits(true);
        let (added, read, ()) =
            tokio::join!(send(&runtime, || AdderRequest::Add(7)), send(&runtime, || AdderRequest::Sum), async {
                tokio::task::yield_now().await;
                assert_eq!((log.end_offset(), log.high_watermark()), (1, 0));
                log.stall_commits(false);
            });
        assert_eq!((added, read), (Ok(7), Ok(7)));
    });
}

#[test]
fn requests_wait_for_a_paused_log_and_then_run_in_order_before_the_timers() {
    let mut shard = TestShard::new(Adder::default);
    let mut timer = shard.call(AdderRequest::Later);
    shard.log.pause(true);
    let mut first = shard.call(AdderRequest::Add(1));
    shard.advance(Duration::from_secs(10));
    assert!(first.try_recv().is_err());
    shard.log.pause(false);
    let mut second = shard.call(AdderRequest::Add(2));
    shard.tick();
    assert_eq!(first.try_recv(), Ok(Ok(1)));
    assert_eq!(second.try_recv(), Ok(Ok(3)));
    assert_eq!(timer.try_recv(), Ok(Ok(3)));
}

#[test]
fn the_end_of_a_pause_wakes_the_shard() {
    run(async {
        let runtime = runtime();
        let log = MemoryLog::new();
        runtime.elected(0, 0, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Add(1)).await, Ok(1));
        log.pause(true);
        let resume = async {
            tokio::task::yield_now().await;
            log.pause(false);
        };
        assert_eq!(tokio::join!(send(&runtime, || AdderRequest::Add(2)), resume).0, Ok(3));
    });
}

#[test]
fn a_load_waits_until_all_of_the_log_is_committed() {
    run(async {
        let (runtime, log) = (runtime(), MemoryLog::new());
        runtime.elected(0, 0, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Add(1)).await, Ok(1));
        log.stall_commits(true);
        let (lost, (), ()) = tokio::join!(
            send(&runtime, || AdderRequest::Add(2)),
            async {
                tokio::task::yield_now().await;
                runtime.elected(0, 1, log.clone());
                tokio::time::sleep(Duration::from_millis(20)).await;
                assert_eq!(runtime.call(0, AdderRequest::Sum).await, Err(CallError::Loading));
                log.stall_commits(false);
            },
            async {}
        );
        // The client sees an error, but the write takes effect.
        assert_eq!(lost, Err(CallError::NotCoordinator));
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Ok(3));
    });
}

#[test]
fn leadership_loss_fails_pending_calls() {
    run(async {
        let (runtime, log) = (runtime(), MemoryLog::new());
        runtime.elected(0, 0, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Add(1)).await, Ok(1));
        log.stall_commits(true);
        let (lost, ()) = tokio::join!(send(&runtime, || AdderRequest::Add(2)), async {
            tokio::task::yield_now().await;
            log.fail_appends(Some(WriteError::NotLeader));
        });
        assert_eq!(lost, Err(CallError::NotCoordinator));
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Err(CallError::NotCoordinator));
        // The same happens when an append discovers the lost leadership.
        let log = MemoryLog::new();
        runtime.elected(0, 1, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Ok(0));
        log.fail_appends(Some(WriteError::NotLeader));
        assert_eq!(send(&runtime, || AdderRequest::Add(1)).await, Err(CallError::NotCoordinator));
    });
}

#[test]
fn pending_calls_are_bounded_and_fail_on_shutdown() {
    run(async {
        let (runtime, log) = (runtime(), MemoryLog::new());
        runtime.elected(0, 0, log.clone());
        assert_eq!(send(&runtime, || AdderRequest::Sum).await, Ok(0));
        log.stall_commits(true);
        let waiting = || send(&runtime, || AdderRequest::Add(1));
        let (one, two, three, four, ()) = tokio::join!(waiting(), waiting(), waiting(), waiting(), async {
            tokio::task::yield_now().await;
            runtime.shut_down();
        });
        assert_eq!([one, two, three], [Err(CallError::NotCoordinator); 3]);
        assert_eq!(four, Err(CallError::Overloaded));
        assert_eq!(runtime.partitions(), []);
    });
}
