use proptest::prelude::*;

use super::*;

const NOW: Duration = Duration::from_secs(1);

/// Wakes the session indexes that the test sets, and records those that are no longer watched.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct MockWatch {
    woken: Vec<u64>,
    left: Vec<u64>,
}

impl Watches for MockWatch {
    fn take_woken(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.woken)
    }

    fn leave(&mut self, index: u64) {
        self.left.push(index);
    }
}

type Cache = SessionCache<MockWatch>;

fn finish_at(
    cache: &mut Cache,
    context: &FetchContext<MockWatch>,
    results: &[ReadSummary],
    now: Duration,
    id: i32,
) -> Result<Finished, SessionError> {
    let results: Vec<_> = context.partitions.iter().zip(results.iter().copied()).collect();
    cache.finish(context.kind, &results, context.watch.clone(), now, || id)
}

/// Finishes a request with the given read results, in partition order.
fn finish(
    cache: &mut Cache,
    context: &FetchContext<MockWatch>,
    results: &[ReadSummary],
    id: i32,
) -> Result<Finished, SessionError> {
    finish_at(cache, context, results, NOW, id)
}

/// Returns the keys and positions of the partitions to read.
fn read(context: &FetchContext<MockWatch>) -> Vec<(PartitionKey, Position)> {
    context.partitions.iter().map(|partition| (partition.key.clone(), partition.position)).collect()
}

fn cache(slots: usize) -> Cache {
    SessionCache::new(SessionConfig { slots, max_partitions: 100, ..SessionConfig::default() })
}

fn key(name: &str, partition: i32) -> PartitionKey {
    PartitionKey { topic: TopicKey::Name(name.into()), partition }
}

fn position(fetch_offset: i64) -> Position {
    Position { fetch_offset, max_bytes: 1000, current_leader_epoch: -1, last_fetched_epoch: -1, log_start_offset: -1 }
}

fn request(id: i32, epoch: i32, partitions: &[(&str, i32, i64)]) -> SessionRequest {
    SessionRequest {
        id,
        epoch,
        uses_ids: false,
        privileged: false,
        isolation: Isolation::HighWatermark,
        partitions: partitions.iter().map(|(name, index, at)| (key(name, *index), position(*at))).collect(),
        forgotten: Vec::new(),
    }
}

fn quiet(high_watermark: i64) -> ReadSummary {
    ReadSummary { records: false, high_watermark, log_start_offset: 0, error: false, notable: false, watched: false }
}

/// Opens session `id` for these partitions, reporting a high watermark of 10 for each.
fn open(cache: &mut Cache, id: i32, partitions: &[(&str, i32, i64)], now: Duration) -> i32 {
    let context = cache.begin(request(0, 0, partitions), now).expect("new");
    let results = vec![quiet(10); partitions.len()];
    finish_at(cache, &context, &results, now, id).expect("new").session_id
}

#[test]
fn epochs_wrap_around_their_special_values() {
    assert_eq!(next_epoch(INITIAL_EPOCH), 1);
    assert_eq!(next_epoch(i32::MAX), 1);
    assert_eq!(next_epoch(FINAL_EPOCH), FINAL_EPOCH);
}

#[test]
fn incremental_requests_and_responses_carry_only_changes() {
    let mut cache = cache(10);
    assert_eq!(open(&mut cache, 42, &[("a", 0, 5), ("a", 1, 6), ("b", 0, 7)], NOW), 42);

    // An empty request reads every partition but returns only changes.
    let context = cache.begin(request(42, 1, &[]), NOW).expect("next epoch");
    assert_eq!(context.partitions.len(), 3);
    let results = [quiet(10), quiet(11), ReadSummary { log_start_offset: 3, ..quiet(10) }];
    let finished = finish(&mut cache, &context, &results, 0).expect("same epoch");
    assert_eq!(finished, Finished { session_id: 42, include: vec![false, true, true] });

    // One partition advances, one is forgotten and one is added.
    let mut changed = request(42, 2, &[("a", 0, 9), ("c", 0, 1)]);
    changed.forgotten = vec![key("a", 1)];
    let context = cache.begin(changed, NOW).expect("next epoch");
    let expected = vec![(key("a", 0), position(9)), (key("b", 0), position(7)), (key("c", 0), position(1))];
    assert_eq!(read(&context), expected);
    assert_eq!(cache.stats().partitions, 3);
}

#[test]
fn quiet_partitions_are_read_once_per_interval() {
    let mut cache = cache(10);
    open(&mut cache, 42, &[("a", 0, 10)], NOW);
    for (epoch, seconds, reads) in [(1, 1, 1), (2, 2, 0), (3, 3, 1), (4, 5, 0), (5, 6, 1)] {
        let now = NOW + Duration::from_secs(seconds);
        cache.wake_all_every(Duration::from_secs(3), 42, now);
        let context = cache.begin(request(42, epoch, &[]), now).expect("next epoch");
        assert_eq!(context.partitions.len(), reads, "after {seconds} s");
        finish_at(&mut cache, &context, &[ReadSummary { watched: true, ..quiet(10) }], now, 0).expect("same epoch");
    }
}

#[test]
fn partition_with_records_moves_to_end() {
    let mut cache = cache(10);
    open(&mut cache, 42, &[("a", 0, 0), ("b", 0, 0)], NOW);
    let context = cache.begin(request(42, 1, &[]), NOW).expect("next epoch");
    let results = [ReadSummary { records: true, ..quiet(10) }, quiet(10)];
    assert_eq!(finish(&mut cache, &context, &results, 0).expect("fresh").include, [true, false]);
    let context = cache.begin(request(42, 2, &[]), NOW).expect("next epoch");
    assert_eq!(read(&context), [(key("b", 0), position(0)), (key("a", 0), position(0))]);
}

#[test]
fn partition_is_returned_during_error_and_once_after() {
    let mut cache = cache(10);
    open(&mut cache, 42, &[("a", 0, 0)], NOW);
    let mut include = |epoch, results| {
        let context = cache.begin(request(42, epoch, &[]), NOW).expect("next epoch");
        finish(&mut cache, &context, &[results], 0).expect("fresh").include[0]
    };
    let failed = ReadSummary { error: true, ..quiet(-1) };
    assert!(include(1, failed));
    assert!(include(2, failed));
    assert!(include(3, quiet(10)));
    assert!(!include(4, quiet(10)));
    assert!(include(5, ReadSummary { notable: true, ..quiet(10) }));
}

#[test]
fn mismatched_requests_are_rejected() {
    let mut cache = cache(10);
    assert_eq!(cache.begin(request(42, 1, &[]), NOW), Err(SessionError::NotFound));
    open(&mut cache, 42, &[("a", 0, 0)], NOW);
    assert_eq!(cache.begin(request(42, 2, &[]), NOW), Err(SessionError::InvalidEpoch));
    let by_id = SessionRequest { uses_ids: true, ..request(42, 1, &[]) };
    assert_eq!(cache.begin(by_id, NOW), Err(SessionError::TopicIdMismatch));

    // Of two concurrent requests on one session, the earlier one fails.
    let first = cache.begin(request(42, 1, &[]), NOW).expect("next epoch");
    cache.begin(request(42, 2, &[]), NOW).expect("next epoch");
    assert_eq!(finish(&mut cache, &first, &[quiet(10)], 0), Err(SessionError::InvalidEpoch));
}

#[test]
fn final_epoch_and_emptying_end_a_session() {
    let mut cache = cache(10);
    open(&mut cache, 42, &[("a", 0, 0)], NOW);
    let context = cache.begin(request(42, FINAL_EPOCH, &[("a", 0, 0)]), NOW).expect("closing");
    assert_eq!(finish(&mut cache, &context, &[quiet(1)], 0).expect("fresh").session_id, NO_SESSION);
    assert_eq!(cache.stats().sessions, 0);

    open(&mut cache, 43, &[("a", 0, 0)], NOW);
    let context =
        cache.begin(SessionRequest { forgotten: vec![key("a", 0)], ..request(43, 1, &[]) }, NOW).expect("known");
    assert!(context.partitions.is_empty());
    assert_eq!(finish(&mut cache, &context, &[], 0).expect("fresh").session_id, NO_SESSION);
    assert_eq!(cache.stats(), SessionStats::default());
}

#[test]
fn a_partition_named_twice_counts_once() {
    let mut cache = cache(10);
    let context = cache.begin(request(0, 0, &[("a", 0, 1), ("b", 0, 2), ("a", 0, 3)]), NOW).expect("new");
    assert_eq!(read(&context), [(key("a", 0), position(3)), (key("b", 0), position(2))]);
}

#[test]
fn full_cache_keeps_young_sessions_and_evicts_old_or_small_ones() {
    let mut cache = cache(2);
    let old = NOW + Duration::from_secs(121);
    assert_eq!(open(&mut cache, 1, &[("a", 0, 0)], NOW), 1);
    assert_eq!(open(&mut cache, 2, &[("a", 0, 0), ("b", 0, 0)], NOW), 2);
    // Both sessions are too young to evict.
    assert_eq!(open(&mut cache, 3, &[("a", 0, 0), ("b", 0, 0)], NOW), NO_SESSION);
    // Both are active but old enough: the smaller one is evicted for a larger session, though not for one of equal
    // size.
    for id in [1, 2] {
        cache.begin(request(id, 1, &[]), old).expect("known");
    }
    assert_eq!(open(&mut cache, 4, &[("a", 0, 0)], old), NO_SESSION);
    assert_eq!(open(&mut cache, 5, &[("a", 0, 0), ("b", 0, 0)], old), 5);
    assert_eq!(cache.begin(request(1, 2, &[]), old), Err(SessionError::NotFound));
    // Any new session evicts one that has long been idle.
    assert_eq!(open(&mut cache, 6, &[("a", 0, 0)], old + Duration::from_secs(121)), 6);
    assert_eq!(cache.stats().evictions, 2);
}

#[test]
fn followers_evict_consumers() {
    let mut cache = cache(1);
    assert_eq!(open(&mut cache, 1, &[("a", 0, 0), ("b", 0, 0)], NOW), 1);
    let follower = SessionRequest { privileged: true, ..request(0, 0, &[("a", 0, 0)]) };
    let context = cache.begin(follower, NOW).expect("new");
    assert_eq!(finish(&mut cache, &context, &[quiet(1)], 2).expect("fresh").session_id, 2);
    assert_eq!(open(&mut cache, 3, &[("a", 0, 0), ("b", 0, 0)], NOW), NO_SESSION);
}

#[test]
fn partitions_in_all_sessions_are_bounded() {
    let mut cache = cache(10);
    let many: Vec<_> = (0..60).map(|index| ("a", index, 0)).collect();
    assert_eq!(open(&mut cache, 1, &many, NOW), 1);
    assert_eq!(open(&mut cache, 2, &many, NOW), NO_SESSION);
    // A session that grows past the limit is closed, and its request is served without a session.
    let more: Vec<_> = (0..60).map(|index| ("b", index, 0)).collect();
    let context = cache.begin(request(1, 1, &more), NOW).expect("known");
    assert_eq!(context.partitions.len(), 120);
    let results = vec![quiet(1); 120];
    assert_eq!(finish(&mut cache, &context, &results, 0).expect("fresh").session_id, NO_SESSION);
    assert_eq!(cache.stats(), SessionStats::default());
}

#[test]
fn fresh_ids_are_positive_and_unused() {
    let mut cache = cache(10);
    assert_eq!(open(&mut cache, i32::MIN, &[("a", 0, 0)], NOW), 1);
    assert_eq!(open(&mut cache, 1, &[("a", 0, 0)], NOW), 2);
    assert_eq!(open(&mut cache, 0, &[("a", 0, 0)], NOW), 3);
    assert_eq!(open(&mut cache, i32::MAX, &[("a", 0, 0)], NOW), i32::MAX);
    assert_eq!(open(&mut cache, -i32::MAX, &[("a", 0, 0)], NOW), 4);
}

#[test]
fn a_thousand_quiet_partitions_cost_nothing() {
    let mut cache = Cache::new(SessionConfig::default());
    let many: Vec<_> = (0..1_000).map(|index| ("a", index, 10)).collect();
    let watched = ReadSummary { watched: true, ..quiet(10) };
    let context = cache.begin(request(0, 0, &many), NOW).expect("new");
    finish(&mut cache, &context, &[watched; 1_000], 42).expect("new");
    for epoch in 1..50 {
        let mut context = cache.begin(request(42, epoch, &[("a", 5, 10)]), NOW).expect("next epoch");
        assert_eq!(read(&context), [(key("a", 5), position(10))], "only the requested partition");
        assert_eq!(context.quiet, 999);
        context.partitions.extend(cache.wake(context.kind, vec![700, 5_000]).expect("session is current"));
        assert_eq!(context.partitions.len(), 2, "the requested and the woken partition");
        let finished = finish(&mut cache, &context, &[watched, watched], 0).expect("fresh");
        assert_eq!(finished.include, [false, false]);
    }
    // The watch wakes partitions between two requests.
    let mut context = cache.begin(request(42, 50, &[]), NOW).expect("next epoch");
    assert!(context.partitions.is_empty() && context.quiet == 1_000);
    context.watch.woken = vec![3, 999];
    finish(&mut cache, &context, &[], 0).expect("fresh");
    let context = cache.begin(request(42, 51, &[]), NOW).expect("next epoch");
    assert_eq!(read(&context), [(key("a", 3), position(10)), (key("a", 999), position(10))]);
    finish(&mut cache, &context, &[watched, watched], 0).expect("fresh");

    // Changing the isolation level or losing the watch causes every partition to be read.
    let read_committed = SessionRequest { isolation: Isolation::LastStableOffset, ..request(42, 52, &[]) };
    assert_eq!(cache.begin(read_committed, NOW).expect("next epoch").partitions.len(), 1_000);
    assert_eq!(cache.begin(request(42, 53, &[]), NOW).expect("next epoch").partitions.len(), 1_000);
}

#[test]
fn forgotten_or_served_partitions_are_unwatched() {
    let mut cache = cache(10);
    let context = cache.begin(request(0, 0, &[("a", 0, 0), ("a", 1, 0), ("a", 2, 0)]), NOW).expect("new");
    finish(&mut cache, &context, &[ReadSummary { watched: true, ..quiet(0) }; 3], 42).expect("new");
    let mut forgetting = request(42, 1, &[("a", 0, 0)]);
    forgetting.forgotten = vec![key("a", 1)];
    let context = cache.begin(forgetting, NOW).expect("next epoch");
    assert_eq!((context.watch.left.as_slice(), context.quiet), ([1].as_slice(), 1));
    finish(&mut cache, &context, &[ReadSummary { records: true, watched: true, ..quiet(5) }], 0).expect("fresh");
    let context = cache.begin(request(42, 2, &[]), NOW).expect("next epoch");
    assert_eq!(context.watch.left, [1, 0]);
    assert_eq!(read(&context), [(key("a", 0), position(0))], "a partition that returned records is read again");
}

/// One step: log growth, consumer progress and an optional failing partition.
type Step = (Vec<(usize, i64)>, Vec<(usize, i64)>, Option<usize>);

fn step() -> impl Strategy<Value = Step> {
    let moved = prop::collection::vec((0..6_usize, 1..3_i64), 0..3);
    (moved.clone(), moved, prop::option::weighted(0.1, 0..6_usize))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// The client gets the same responses as from a session that reads every partition on every request.
    #[test]
    fn skipping_idle_partitions_does_not_change_responses(steps in prop::collection::vec(step(), 1..30)) {
        let mut ends = [0_i64; 6];
        let mut offsets = [0_i64; 6];
        let mut caches = [cache(10), cache(10)];
        let all: Vec<_> = (0..6).map(|index| ("a", index, 0)).collect();
        for cache in &mut caches {
            open(cache, 42, &all, NOW);
        }
        // The watched offsets, by session index.
        let mut places: BTreeMap<u64, (usize, i64)> = BTreeMap::new();
        let mut woken = Vec::new();
        for (epoch, (growth, progress, failing)) in (1..).zip(steps) {
            for (at, by) in growth {
                ends[at] += by;
            }
            // A failing partition wakes its watcher.
            places.retain(|turn, (at, goal)| {
                let stays = ends[*at] < *goal && failing != Some(*at);
                woken.extend((!stays).then_some(*turn));
                stays
            });
            let named: Vec<_> = progress
                .into_iter()
                .map(|(at, by)| {
                    offsets[at] = (offsets[at] + by).min(ends[at]);
                    ("a", i32::try_from(at).unwrap(), offsets[at])
                })
                .collect();
            let heard: Vec<_> = caches.iter_mut().enumerate().map(|(which, cache)| {
                let mut begun = cache.begin(request(42, epoch, &named), NOW).expect("next epoch");
                if which == 0 {
                    let more = cache.wake(begun.kind, std::mem::take(&mut woken)).expect("session is current");
                    for requested in more {
                        if begun.partitions.iter().all(|other| other.turn != requested.turn) {
                            begun.partitions.push(requested);
                        }
                    }
                }
                let read_results: Vec<_> = begun.partitions.iter().map(|requested| {
                    let at = usize::try_from(requested.key.partition).unwrap();
                    let error = failing == Some(at);
                    let records = !error && requested.position.fetch_offset < ends[at];
                    let watched = which == 0 && !error && !records;
                    if watched {
                        places.insert(requested.turn, (at, ends[at].max(requested.position.fetch_offset) + 1));
                    }
                    ReadSummary { records, high_watermark: if error { -1 } else { ends[at] }, error, watched, ..quiet(0) }
                }).collect();
                let finished = finish(cache, &begun, &read_results, 0).expect("fresh");
                let heard = begun.partitions.iter().zip(&finished.include).filter(|(_, include)| **include);
                heard.map(|(requested, _)| requested.key.partition).collect::<BTreeSet<_>>()
            }).collect();
            prop_assert_eq!(&heard[0], &heard[1]);
        }
    }
}

#[test]
fn shards_take_turns_and_find_their_sessions() {
    use crate::fetch::{FetchLimits, FetchState};

    let sessions = SessionConfig { slots: 10, ..SessionConfig::default() };
    let state = FetchState::sharded(FetchLimits { max_bytes: 1, response_memory: 1, sessions }, 4, [7; 32]);
    let fetch = |id, epoch| {
        let context = state.begin(request(id, epoch, &[("a", 0, 5)]), NOW)?;
        let results: Vec<_> = context.partitions.iter().map(|partition| (partition, quiet(10))).collect();
        state.finish(context.kind, &results, context.watch, NOW).map(|finished| finished.session_id)
    };
    let ids: Vec<i32> = (0..12).map(|_| fetch(0, 0).unwrap()).filter(|id| *id != NO_SESSION).collect();
    assert_eq!((ids.len(), state.sessions().sessions), (10, 10), "the shards share the slots");
    for id in ids {
        assert_eq!(fetch(id, 1), Ok(id));
        assert_eq!(fetch(id, FINAL_EPOCH), Ok(NO_SESSION));
    }
    assert_eq!(state.sessions(), SessionStats::default());
}

#[test]
fn a_full_pool_evicts_abandoned_sessions_then_the_largest_client_and_never_a_follower() {
    use goatq_runtime::resources::{Resource, Resources, Shortage};

    use crate::fetch::{FetchLimits, FetchState};

    let resources = Resources::default();
    let pool = resources.pool(Resource::FetchSessions);
    pool.set_limit(20 * SESSION_BYTES);
    let limits = FetchLimits { max_bytes: 1, response_memory: 1, sessions: SessionConfig::default() };
    let state = FetchState::of_node(&limits, 1, [7; 32], &resources, None);
    let open = |client: &str| {
        let first = SessionRequest { privileged: client == "follower", ..request(0, 0, &[("a", 0, 5)]) };
        let (context, connection) = (state.begin(first, NOW).unwrap(), Arc::new(()));
        let results: Vec<_> = context.partitions.iter().map(|partition| (partition, quiet(10))).collect();
        let owner = Owner { holder: Holder::new("User:a", client), connection: Some(Arc::downgrade(&connection)) };
        let id = state.finish_for(owner, context.kind, &results, context.watch, NOW).unwrap().session_id;
        (id != NO_SESSION).then_some((id, connection))
    };
    let mut kept = vec![open("polite").unwrap()];
    assert!((0..100).all(|_| open("killed").is_some()));
    assert_eq!(pool.shortages(Shortage::Evicted), 0);
    let greedy: Vec<_> = std::iter::from_fn(|| open("greedy")).collect();
    kept.extend(["follower", "b", "c", "d", "e", "follower"].map(|client| open(client).unwrap()));
    assert!(pool.shortages(Shortage::Evicted) > 0 && pool.used() <= pool.limit());
    let exists = |(id, _): &(i32, Arc<()>)| state.begin(request(*id, 1, &[]), NOW).is_ok();
    assert!(kept.iter().all(exists) && !greedy.iter().all(exists));
}

#[test]
fn followers_get_separate_shards_and_a_new_session_evicts_the_abandoned_ones_in_all() {
    use crate::fetch::{FetchLimits, FetchState};

    let limits = FetchLimits { max_bytes: 1, response_memory: 1, sessions: SessionConfig::default() };
    let state = FetchState::new(limits, [7; 32]);
    let open = |connection: &Arc<()>| {
        let context = state.begin(SessionRequest { privileged: true, ..request(0, 0, &[("a", 0, 5)]) }, NOW).unwrap();
        let results: Vec<_> = context.partitions.iter().map(|partition| (partition, quiet(10))).collect();
        let owner = Owner { connection: Some(Arc::downgrade(connection)), ..Owner::default() };
        state.finish_for(owner, context.kind, &results, context.watch, NOW).unwrap().session_id
    };
    let connection = Arc::new(());
    let ids = [(); 3].map(|()| open(&connection));
    assert_eq!(ids.map(|id| state.shard(id).cache.stats().sessions), [1; 3]);
    drop(connection);
    open(&Arc::new(()));
    assert_eq!(state.sessions().sessions, 1);
}
