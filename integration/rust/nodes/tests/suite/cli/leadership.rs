//! `goatq cluster maintenance`, and `preferred.leader.rack`.

use serde_json::json;

use super::cluster::start_cluster;
use super::security::Secured;
use super::*;

fn field(cli: &Cli, topic: &str, name: &str) -> Vec<Value> {
    let partitions = &cli.json(&format!("topic describe {topic}"))["partitions"];
    column(partitions, name).as_array().unwrap().clone()
}

#[track_caller]
fn wait_for_leaders(cli: &Cli, topic: &str, is_right: impl Fn(&Value) -> bool) {
    wait_until("the leaders", || Ok(field(cli, topic, "leader").iter().all(&is_right).then_some(()))).unwrap();
}

#[test]
fn a_voter_that_has_just_stopped_cannot_stand_in_for_another() {
    let (mut cluster, cli) = start_cluster(&[]);
    let controller = cli.json("cluster status")["quorum"]["leader"].clone();
    let stopped = if controller == 3 { 2 } else { 3 };
    cluster.node(stopped).terminate().unwrap();
    cli.fails("cluster maintenance 1", 1, "only 1 of 3 voters");
}

#[test]
fn a_broker_in_maintenance_leads_nothing_and_keeps_its_replicas() {
    let (mut cluster, cli) = start_cluster(&[]);
    cli.fails("cluster maintenance 2,3", 1, "only 1 of 3 voters");
    assert_eq!(cli.json("cluster maintenance"), json!({ "maintenance": [] }));
    cli.ok("cluster maintenance 2,3 --end");
    cli.ok("topic create t -p 6 -r 2 -c min.insync.replicas=2");
    cli.fails("cluster maintenance 3", 1, "would refuse acks=all writes");
    cli.ok("topic alter t -c min.insync.replicas=1");
    cli.ok("cluster maintenance 3 --end");
    let (leaders, replicas) = (field(&cli, "t", "leader"), field(&cli, "t", "replicas"));
    cli.fails("cluster maintenance 9", 5, "not registered");
    cli.ok("cluster maintenance 3");
    assert!(leaders.contains(&json!(3)) && !field(&cli, "t", "leader").contains(&json!(3)));
    cli.shows("cluster status", "brokers are in maintenance, so the balancer does not replace their replicas: 3");
    cli.fails("cluster elect-leaders", 1, "");
    cli.ok("topic create lone -p 3 -r 1");
    assert!(!field(&cli, "lone", "leader").contains(&json!(3)));
    cli.ok("topic delete lone -y");
    cli.ok("topic create new -p 3 -r 3");
    wait_for_leaders(&cli, "new", |leader| leader != 3);

    cli.ok("cluster config set balancer.mode=even balancer.repair.delay.ms=0 balancer.interval.ms=100");
    cluster.node(3).kill().unwrap();
    cli.shows("cluster status", "fenced");
    // The balancer acts on this drain, so it has also seen that broker 3 is down.
    cli.ok("topic create single -r 1");
    let holder = field(&cli, "single", "leader").remove(0);
    cli.ok(&format!("cluster drain {holder} --no-wait"));
    wait_for_leaders(&cli, "single", |leader| *leader != holder);
    cli.ok(&format!("cluster drain {holder} --undo"));
    cli.ok("cluster config set balancer.mode=off");
    let has_three = |replicas: &Value| replicas.as_array().unwrap().contains(&json!(3));
    assert_eq!(
        Vec::from_iter(field(&cli, "t", "replicas").iter().map(has_three)),
        Vec::from_iter(replicas.iter().map(has_three))
    );

    cluster.node(3).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    assert!(!field(&cli, "t", "leader").contains(&json!(3)));
    cli.ok("cluster maintenance 3 --end");
    wait_until("broker 3 leads", || Ok(field(&cli, "t", "leader").contains(&json!(3)).then_some(()))).unwrap();
    assert_eq!(cli.json("cluster maintenance"), json!({ "maintenance": [] }));
}

#[test]
fn balance_evens_out_the_leaders_after_a_restart() {
    let (mut cluster, cli) = start_cluster(&["auto.leader.rebalance.enable=false"]);
    cli.ok("topic create t -p 6 -r 3");
    cluster.node(3).terminate().unwrap();
    wait_for_leaders(&cli, "t", |leader| leader == 1 || leader == 2);
    cluster.node(3).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    cli.shows("cluster balance --dry-run", "would try to elect 2 preferred leaders");
    cli.ok("cluster balance");
    let led_by = |id: i32| field(&cli, "t", "leader").iter().filter(|leader| **leader == id).count();
    wait_until("even leaders", || Ok(([1, 2, 3].map(led_by) == [2; 3]).then_some(()))).unwrap();
}

#[test]
fn the_only_replica_keeps_leading_and_the_command_says_so() {
    let secured = Secured::start();
    let root = secured.login("root", "secret");
    root.ok("topic create t");
    secured.add_user("app").fails("cluster maintenance 1", 4, "ACL on the cluster");
    root.fails("cluster maintenance 1", 1, " t-0, because no other broker can");
    root.pipe("topic produce t", "still written");
    root.fails("cluster config set balancer.maintenance=one", 1, "broker ids");
}

#[test]
fn leaders_stay_in_the_preferred_rack() {
    let (mut cluster, cli) = start_cluster(&["broker.rack=rack-{id}"]);
    cli.ok("topic create t -p 4 -r 2 -c preferred.leader.rack=rack-2");
    cli.ok("topic alter t -p 6 -y");
    assert_eq!(field(&cli, "t", "leader"), [2; 6]);

    cli.ok("topic alter t -c preferred.leader.rack=rack-3");
    cli.shows("cluster balance --dry-run", "its topic prefers leaders in rack rack-3");
    cli.ok("cluster config set balancer.mode=even");
    wait_for_leaders(&cli, "t", |leader| leader == 3);
    cli.ok("cluster balance");
    assert_eq!(field(&cli, "t", "leader"), [3; 6]);

    cluster.node(3).terminate().unwrap();
    wait_for_leaders(&cli, "t", |leader| leader == 1 || leader == 2);
    cluster.node(3).restart().unwrap();
    cli.ok("cluster wait --brokers 3 --healthy");
    cli.ok("cluster elect-leaders");
    wait_for_leaders(&cli, "t", |leader| leader == 3);
    cli.ok("topic alter t -c preferred.leader.rack=rack-9");
    cli.shows("cluster doctor", "topics prefer a leader rack that has no broker: t (rack-9)");
}

#[test]
fn repair_mode_reorders_replicas_for_the_preferred_rack_and_moves_none() {
    let (_cluster, cli) = start_cluster(&["broker.rack=rack-{id}"]);
    cli.ok("topic create t -p 2 -r 2");
    cli.ok("cluster move t:0 --to 1,3");
    cli.ok("cluster move t:1 --to 1,2");
    cli.ok("topic alter t -c preferred.leader.rack=rack-3");
    cli.ok("cluster config set balancer.mode=repair");
    // Broker 3 may have led since the creation.
    wait_until("the order", || Ok((field(&cli, "t", "replicas")[0] == json!([3, 1])).then_some(()))).unwrap();
    wait_until("the leader", || Ok((field(&cli, "t", "leader")[0] == 3).then_some(()))).unwrap();
    assert_eq!(field(&cli, "t", "replicas")[1], json!([1, 2]));
    cli.shows("cluster doctor", "outside their topic's preferred.leader.rack: t-1 ");
}

#[test]
fn another_replica_in_the_preferred_rack_takes_over() {
    let (cluster, cli) = start_cluster(&["broker.rack=rack-{id}"]);
    let _added = cluster.start_controller(4, &["broker.rack=rack-1"]).unwrap();
    cli.ok("cluster wait --brokers 4");
    cli.ok("topic create t -r 3 -c preferred.leader.rack=rack-1 -c durability=fsync-majority");
    cli.ok("cluster move t --to 1,2,4");
    cli.ok("cluster elect-leaders");
    cli.ok("cluster maintenance 1");
    assert_eq!(field(&cli, "t", "leader"), [4]);
}
