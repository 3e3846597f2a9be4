//! Groups in a small memory pool.

use goatq_runtime::resources::{Holder, Pool, Resource, Shortage};

use super::scripts::Script;

const LIMIT: usize = 100_000;
const REFUSED: &str = "MemoryExhausted";

fn script() -> (Script, Pool) {
    let pool = Pool::new(Resource::Groups, LIMIT);
    let mut script = Script::new(super::rules());
    script.shard = super::shard_in(pool.clone(), super::rules());
    script.run("topics are=t:2");
    (script, pool)
}

#[test]
fn a_storm_levels_off_and_leaves_room_for_others() {
    let storms = [
        "join group=s# protocols=range",
        "join group=s0 protocols=range",
        "beat group=s# id=a topics=t",
        "share group=s# id=a topics=t",
        "commit group=s# offsets=t/0:1",
    ];
    for storm in storms {
        let (mut script, pool) = script();
        let mut lines = (0..200).map(|number| storm.replace('#', &number.to_string()) + " holder=storm");
        let admitted = lines.position(|line| script.run(&line).contains(REFUSED)).expect(storm);
        assert!(pool.used() < LIMIT && pool.shortages(Shortage::Refused) == 1, "{storm}");
        assert_eq!(pool.largest(), Some(Holder::new("user", "storm")));
        assert!(script.run("beat id=a topics=t").contains("uses [t/0 t/1]"), "{storm}");

        let groups: String = (0..admitted).map(|number| format!(",s{number}")).collect();
        script.run(&format!("advance ms=100000\ndelete-groups groups=g{groups}"));
        assert_eq!(pool.used(), 0, "{storm}");
    }
}

#[test]
fn members_go_on_after_a_failover_into_a_full_pool() {
    let (mut script, pool) = script();
    script.run("beat id=a topics=t");
    script.run("join group=c version=3 protocols=range\nadvance ms=3000\nsync group=c id=c-1 assign=c-1:A");
    pool.set_limit(1);
    script.run("reload");
    for (line, expected) in [
        ("beat id=a epoch=2", "beat: epoch 2"),
        ("commit group=c id=c-1 generation=1 offsets=t/0:1", "t/0=ok"),
        ("join group=c id=c-1 protocols=range,sticky", "generation 2"),
        ("sync group=c id=c-1 generation=2 assign=c-1:AB", "assigned"),
        ("beat id=b topics=t", REFUSED),
        ("commit group=new offsets=t/0:1", REFUSED),
        ("go id=a", "epoch -1"),
    ] {
        let output = script.run(line);
        assert!(output.contains(expected), "{line}: {output}");
    }
    let offsets: String = (1..200).map(|partition| format!(",t/{partition}:1")).collect();
    assert!(script.run(&format!("commit group=c id=c-1 generation=2 offsets=t/0:2{offsets}")).contains(REFUSED));
}

#[test]
fn only_groups_without_members_and_offsets_are_evicted() {
    let (mut script, pool) = script();
    script.run("beat group=left id=a topics=t\njoin group=abandoned protocols=range\nadvance ms=100000");
    script.run("beat group=active id=a topics=t\njoin group=pending protocols=range\ncommit group=idle offsets=t/0:1");
    script.run("evict");
    let shard = script.shard.machine();
    let kept: Vec<&str> = shard.consumers.keys().chain(shard.groups.keys()).map(|id| &**id).collect();
    assert_eq!(kept, ["active", "idle", "pending"]);
    assert_eq!(pool.shortages(Shortage::Evicted), 2);
}

#[test]
fn a_group_with_offsets_takes_members_in_a_full_pool() {
    let (mut script, pool) = script();
    script.run("commit offsets=t/0:1\nreload");
    let _full = pool.force(&Holder::new("user", "storm"), LIMIT);
    assert!(script.run("commit offsets=t/1:1,t/2:1 holder=storm").contains(REFUSED));
    assert!(script.run("beat id=a topics=t").contains("uses [t/0 t/1]"));
    assert!(script.run("beat group=new id=a topics=t").contains(REFUSED));
}

#[test]
fn a_classic_group_with_offsets_starts_beyond_the_limit() {
    let (mut script, pool) = script();
    script.run("commit group=c offsets=t/0:1\nreload");
    let _full = pool.force(&Holder::new("user", "storm"), LIMIT * 3 / 2);
    script.run("join group=c protocols=range\njoin group=c id=c-1 protocols=range\nadvance ms=3000");
    assert!(script.run(&format!("sync group=c id=c-1 assign=c-1:{}", "A".repeat(5_000))).contains("assigned"));
    assert!(script.run("commit group=c id=c-1 generation=1 offsets=t/1:1").contains("t/1=ok"));
}

#[test]
fn numbered_client_ids_leave_room_for_other_applications() {
    let (mut script, pool) = script();
    for number in 0..200 {
        script.run(&format!("commit group=s{number} offsets=t/0:1 holder=storm-{number}"));
    }
    assert_eq!(pool.largest(), Some(Holder::new("user", "storm-*")));
    assert!(script.run("beat id=a topics=t").contains("uses [t/0 t/1]"));
}

#[test]
fn a_new_group_starts_after_a_failover_between_two_filled_pools() {
    let (mut script, pool) = script();
    pool.set_limit(10 * LIMIT);
    let _full = [Holder::new("user", "storm"), Holder::default()].map(|holder| pool.force(&holder, 8 * LIMIT));
    assert!(script.run("commit group=s offsets=t/0:1 holder=storm").contains(REFUSED));
    assert!(script.run("commit offsets=t/0:1 holder=app").contains("t/0=ok"));
}
