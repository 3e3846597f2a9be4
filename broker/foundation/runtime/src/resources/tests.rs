use std::pin::pin;

use futures_util::FutureExt;

use super::*;

const MB: usize = 1_000_000;

fn client(id: &str) -> Holder {
    Holder::new("User:app", id)
}

#[test]
fn the_largest_client_is_stopped_while_others_find_room() {
    let pool = Pool::new(Resource::Groups, 1000);
    let leases: Vec<_> = std::iter::from_fn(|| pool.try_lease(&client("greedy"), 10)).collect();
    assert_eq!(pool.used(), 800);
    assert!(pool.admit(&client("polite"), 100).is_ok());
    let refusal = pool.admit(&client("greedy"), 1).unwrap_err();
    assert!(refusal.to_string().contains("raise groups in memory.limits"), "{refusal}");
    assert_eq!((pool.largest(), pool.shortages(Shortage::Refused)), (Some(client("greedy")), 1));
    drop(leases);
    assert_eq!((pool.used(), pool.largest()), (0, None));
}

#[test]
fn new_client_ids_do_not_let_a_principal_take_everything() {
    let pool = Pool::new(Resource::Groups, 1600);
    let _leases: Vec<_> = (0..2000).map_while(|id| pool.try_lease(&client(&id.to_string()), 1)).collect();
    assert_eq!(pool.top_principals(5), [("User:app".to_owned(), 1500)]);
    let _other = pool.try_lease(&Holder::new("User:other", ""), 80).unwrap();
    assert_eq!(pool.largest().unwrap().principal(), "User:app");
}

#[test]
fn the_waiter_that_holds_the_least_goes_first() {
    let pool = Pool::new(Resource::Responses, 1000);
    let (large, small) = (client("large"), client("small"));
    let _held = pool.force(&large, 100);
    let mut rest = pool.force(&Holder::default(), 900);
    let mut first = pin!(pool.lease(&large, 100));
    let mut second = pin!(pool.lease(&small, 100));
    assert!((&mut first).now_or_never().is_none() && (&mut second).now_or_never().is_none());
    rest.resize(700);
    assert!((&mut first).now_or_never().is_none());
    drop(second.now_or_never().unwrap());
    assert_eq!(first.now_or_never().unwrap().bytes(), 100);
}

#[test]
fn a_waiter_that_fits_is_not_overtaken_by_a_smaller_one() {
    let pool = Pool::new(Resource::Responses, 1000);
    let earlier = client("earlier");
    let later = client("later");
    let mut rest = pool.force(&Holder::default(), 1000);
    let mut large = pin!(pool.lease(&earlier, 150));
    let mut small = pin!(pool.lease(&later, 100));
    assert!((&mut large).now_or_never().is_none() && (&mut small).now_or_never().is_none());
    rest.resize(800);
    assert!(small.now_or_never().is_none());
    assert_eq!(large.now_or_never().unwrap().bytes(), 150);
}

#[test]
fn leases_above_the_limit_are_granted_one_at_a_time() {
    let pool = Pool::new(Resource::Responses, 1000);
    let _small = pool.force(&client("a"), 10);
    let large = pool.lease(&client("b"), 5000).now_or_never().unwrap();
    assert!(pool.lease(&client("c"), 5000).now_or_never().is_none());
    assert_eq!(pool.waiting(), 0, "a cancelled waiter leaves");
    drop(large);
    assert_eq!(pool.used(), 10);
}

/// Has a budget of 600 MB.
fn node() -> Resources {
    let resources = Resources::default();
    resources.resize(900 * MB as u64, 0);
    resources
}

fn fill(pool: &Pool, id: &str) -> Vec<Lease> {
    std::iter::from_fn(|| pool.try_lease(&client(id), MB)).collect()
}

#[test]
fn any_state_may_take_what_is_free_and_leaves_room_for_all_else() {
    for resource in Resource::ALL.into_iter().filter(|resource| resource.is_state()) {
        let node = node();
        let held = fill(node.pool(resource), "large");
        assert_eq!(held.len(), if resource == Resource::FetchSessions { 239 } else { 479 }, "{resource:?}");
        assert!(node.pools().iter().all(|pool| pool.room(&client("small")) > 10 * MB), "{resource:?}");
    }
}

#[test]
fn all_pools_together_stay_within_the_memory_in_any_order() {
    for first in 0..Resource::ALL.len() {
        let node = node();
        let pools = || node.pools().iter().cycle().skip(first).take(Resource::ALL.len());
        let mut held: Vec<_> = pools().map(|pool| (pool, fill(pool, "large"))).collect();
        // Traffic that came before the state ends, and its successors get less.
        for (pool, leases) in held.iter_mut().filter(|(pool, _)| !pool.resource().is_state()) {
            leases.clear();
            *leases = fill(pool, "large");
        }
        assert!(pools().map(Pool::used).sum::<usize>() < 750 * MB);
        assert_eq!(node.pool(Resource::Replication).limit(), 36 * MB);
    }
}

#[test]
fn traffic_yields_to_state_and_resumes_when_that_is_gone() {
    let (node, holder) = (node(), client("producer"));
    let (requests, groups) = (node.pool(Resource::Requests), node.pool(Resource::Groups));
    let _read = requests.force(&holder, 100 * MB);
    assert_eq!(groups.limit(), 600 * MB);
    let state = groups.force(&client("consumer"), 400 * MB);
    let mut next = pin!(requests.lease(&holder, MB));
    assert!((&mut next).now_or_never().is_none());
    drop(state);
    node.resize(900 * MB as u64, 0);
    assert!(next.now_or_never().is_some());
}

#[test]
fn caches_shrink_first_and_loaded_state_may_overdraw() {
    let node = node();
    let producers = node.pool(Resource::Producers);
    let mut loaded = node.pool(Resource::Groups).force(&Holder::default(), 0);
    for (groups, expected) in [(0, [300, 600, 600]), (250, [50, 350, 500]), (700, [18, 18, 50])] {
        loaded.resize(groups * MB);
        let Limits { cache, admission, hard, .. } = producers.limits();
        assert_eq!([cache, admission, hard].map(|bytes| bytes.div_ceil(MB)), expected);
    }
    assert!(loaded.pool().admit(&client("small"), MB).is_ok());
    loaded.resize(750 * MB);
    assert!(loaded.pool().admit(&client("small"), MB).is_err());
}

#[test]
fn a_configured_limit_is_a_cap_unless_it_exceeds_the_budget() {
    let node = node();
    let _others = node.pool(Resource::Producers).force(&Holder::default(), 400 * MB);
    for (configured, limit) in [(1, 1), (100, 100), (500, 200), (700, 700)] {
        node.pool(Resource::Groups).set_limit(configured * MB);
        assert_eq!(node.pool(Resource::Groups).limit().div_ceil(MB), limit);
    }
}

#[test]
fn a_buffer_is_charged_once_until_its_last_reader_is_done() {
    let (pool, buffers) = (Pool::new(Resource::Responses, 1000), SharedBuffers::default());
    let buffer = bytes::Bytes::from(vec![0; 100]);
    let [first, second] = ["a", "b"].map(|id| buffers.charge(buffer.clone(), &pool, &client(id)));
    assert_eq!(pool.used(), 100);
    drop(first);
    assert_eq!(pool.used(), 100);
    drop(second);
    assert_eq!(pool.used(), 0);
}

#[test]
fn a_shortage_is_reported_with_its_holder_for_a_minute() {
    let (pool, mut report) = (Pool::new(Resource::Groups, 1000), ShortageReport::default());
    let mut sample = |second| report.on_sample(&pool, std::time::Duration::from_secs(second)).map(str::to_owned);
    let _held = pool.force(&client("a. b"), 500);
    assert_eq!(sample(1), None);
    pool.refuse(1);
    let text = sample(2).unwrap();
    assert!(text.contains(r#"principal "User:app" holds 50%, and its largest client id is "a.\x20b""#), "{text}");
    assert_eq!((sample(61), sample(62)), (Some(text), None));
    let _more = pool.force(&client("c"), 101);
    assert!(sample(63).unwrap().contains("is running low"));
    pool.refuse(1);
    assert!(sample(64).unwrap().contains("refuses more"));
}

#[test]
fn loaded_state_does_not_lock_out_small_clients() {
    let pool = Pool::new(Resource::Groups, 3200);
    let mut loaded = pool.force(&Holder::default(), 4000);
    let _held = pool.force(&client("greedy"), 100);
    assert!(pool.admit(&client("polite"), 100).is_ok() && pool.admit(&client("greedy"), 1).is_err());
    loaded.resize(6400);
    assert!(pool.admit(&client("polite"), 1).is_err());
}
