//! Fairness in a backlog that exceeds the look-ahead.

use proptest::prelude::*;

use super::ACCEPT;
use super::fixture::Fixture;

const FAIR: &str = "queue.fairness.header=t queue.lookahead.records=10";

#[test]
fn tenants_behind_a_long_backlog_get_their_turns() {
    let mut queue = Fixture::new(FAIR);
    queue.produce(&["t=noisy"; 500]);
    queue.produce(&["t=busy"; 100]);
    queue.produce(&["t=quiet"]);
    while queue.step() {}
    assert!(queue.scheduler.window.entries().len() < 20);
    queue.fail_over();
    let order = queue.drain();
    assert!(order[..3].contains(&600) && order[..210].contains(&599), "{order:?}");
    assert_eq!(order.len(), 601);
}

/// Returns how many records are delivered before the last one, which is a quiet tenant's.
fn wait_of_last(queue: &mut Fixture) -> usize {
    let order = queue.drain();
    order.iter().position(|offset| *offset == queue.log_end - 1).unwrap()
}

#[test]
fn a_backlog_that_falls_due_at_once_does_not_hold_up_other_tenants() {
    let mut queue = Fixture::new(FAIR);
    queue.produce(&["t=noisy goatq-delay-ms=5"; 500]);
    queue.produce(&["t=quiet goatq-delay-ms=5"]);
    while queue.step() {}
    queue.advance(5);
    assert!(wait_of_last(&mut queue) < 3);
    assert!(queue.scheduler.is_drained());
}

#[test]
fn delayed_records_do_not_stop_the_fair_scan() {
    let mut queue = Fixture::new(FAIR);
    queue.produce(&["t=noisy"; 100]);
    queue.produce(&["t=reminders goatq-delay-ms=900"; 100]);
    queue.produce(&["t=quiet"]);
    assert!(wait_of_last(&mut queue) < 3);
    queue.advance(900);
    assert_eq!(queue.drain(), Vec::from_iter(100..200));
}

#[test]
fn many_busy_tenants_leave_room_for_a_quiet_one() {
    let mut queue = Fixture::new("queue.fairness.header=t queue.lookahead.records=640");
    for tenant in 0..80 {
        queue.produce(&[format!("t={tenant}").as_str(); 40]);
    }
    queue.produce(&["t=quiet"]);
    assert!(wait_of_last(&mut queue) <= 80);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn each_tenant_gets_its_records_once_and_in_order(
        steps in prop::collection::vec((0..8, 0..4, 1_usize..20), 1..80)
    ) {
        let mut queue = Fixture::new(FAIR);
        let (mut tenants, mut order) = (Vec::new(), Vec::new());
        for (step, tenant, count) in steps {
            match step {
                0 | 1 => for _ in 0..count {
                    queue.produce(&[&format!("t={tenant}")]);
                    tenants.push(tenant);
                },
                2..=4 => (0..count).for_each(|_| _ = queue.step()),
                5 if count < 5 => queue.fail_over(),
                _ => {
                    let offsets = queue.acquire("a", count as i64 / 3);
                    queue.ack("a", &offsets, ACCEPT).unwrap();
                    order.extend(offsets);
                }
            }
        }
        order.extend(queue.drain());
        let mut expected = Vec::from_iter(0..queue.log_end);
        expected.sort_by_key(|offset| tenants[*offset as usize]);
        order.sort_by_key(|offset| tenants[*offset as usize]);
        prop_assert_eq!(order, expected);
    }
}
