use std::pin::pin;

use futures_util::FutureExt;

use super::*;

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
fn leases_above_the_limit_are_granted_one_at_a_time() {
    let pool = Pool::new(Resource::Responses, 1000);
    let _small = pool.force(&client("a"), 10);
    let large = pool.lease(&client("b"), 5000).now_or_never().unwrap();
    assert!(pool.lease(&client("c"), 5000).now_or_never().is_none());
    assert_eq!(pool.waiting(), 0, "a cancelled waiter leaves");
    drop(large);
    assert_eq!(pool.used(), 10);
}

#[test]
fn each_resource_has_its_own_pool_and_the_shares_leave_room() {
    let resources = Resources::default();
    assert!(Resource::ALL.into_iter().all(|resource| resources.pool(resource).resource() == resource));
    assert_eq!(Resource::ALL.into_iter().map(|resource| resource.default_limit(100)).sum::<usize>(), 70);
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
    let _held = pool.force(&client("a. b"), 800);
    assert_eq!(sample(1), None);
    pool.refuse(1);
    let text = sample(2).unwrap();
    assert!(text.contains(r#"principal "User:app" holds 80%, and its largest client id is "a.\x20b""#), "{text}");
    assert_eq!((sample(61), sample(62)), (Some(text), None));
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
