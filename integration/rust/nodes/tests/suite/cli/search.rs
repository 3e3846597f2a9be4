//! `goatq topic consume --contains` and `--where`, and `goatq topic list --records`.

use serde_json::json;

use super::schemas::{ORDER, REGISTRY, start_registry};
use super::security::Secured;
use super::*;

/// Creates the topic `orders` with two Avro records, whose counts are 5 and 4711.
fn create_orders(cli: &Cli) {
    cli.pipe("schema register orders-value - --type avro --wait 1m", ORDER);
    cli.ok("topic create orders");
    cli.pipe("topic produce orders --encode", "{\"sku\":\"a\",\"count\":5}\n{\"sku\":\"b\",\"count\":4711}\n");
}

#[test]
fn consume_selects_by_text_key_header_and_field() {
    let (_node, cli) = start();
    cli.ok("topic create people");
    cli.pipe(
        "topic produce people --key-separator = -H source=app",
        "1={\"name\":\"M\\u00fcller\"}\n2={\"name\":\"Li\"}\n",
    );
    cli.pipe("topic produce people --key-separator = -H source=web", "3={\"name\":\"Müller\"}\n4=plain\n");
    for (flags, keys) in [
        ("--contains müller", "13"),
        ("--where @.value.name=='Müller'&&@.headers.source=='web'", "3"),
        ("--where @.key>1 --contains name", "23"),
        ("--where @.key=='5'", ""),
    ] {
        assert_eq!(cli.ok(&format!("topic consume people --exit -f %k {flags}")), keys, "{flags}");
    }
    let output = cli.output("topic consume people --exit --where @.value.nmae=='Li'||@.value.name=='Wu'", b"");
    let notice = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && notice.contains("no record had the field @.value.nmae (4 records"), "{notice}");
    assert!(!notice.contains("@.value.name"), "{notice}");
    cli.fails("topic consume people --where @.name=='Li'", 2, "write @.value.name. An example");
}

#[test]
fn count_counts_matches_and_a_group_commits_up_to_the_last() {
    let (_node, cli) = start();
    cli.ok("topic create numbers");
    cli.pipe("topic produce numbers", numbers(0..1000));
    for group in ["--group alone", "--group member --join"] {
        let consume = |flags: &str| cli.ok(&format!("topic consume numbers {group} {flags}"));
        assert_eq!(consume("--contains 99 --count 2"), "99\n199\n");
        assert_eq!(consume("--count 1"), "200\n");
    }
    assert_eq!(cli.ok("topic consume numbers --group alone --where @.value==300 --exit"), "300\n");
    assert_eq!(cli.ok("topic consume numbers --group alone --exit"), "");
}

#[test]
fn a_group_stops_before_an_unchecked_record() {
    let (_node, cli) = start();
    cli.pipe("topic produce t", b"1\n\xff\n2\n");
    let line = "topic consume t --group g --exit --where @.value>0";
    assert_eq!(cli.output(line, b"").stdout, b"1\n");
    cli.fails(line, 1, "`goatq group reset-offsets g --topic t:0 --to 2`");
    cli.ok("group reset-offsets g --topic t:0 --to 2 --yes");
    assert_eq!(cli.ok(line), "2\n");
}

#[test]
fn the_idle_timeout_counts_matches_once_the_backlog_is_read() {
    let (_node, cli) = start();
    cli.pipe("topic produce t", format!("{}\n", "x".repeat(100_000)).repeat(100) + "wanted\n");
    assert_eq!(cli.ok("topic consume t --contains wanted -n 1 --idle-timeout 1ms"), "wanted\n");
    let mut consumer = cli.spawn("topic consume t -o end --contains wanted -n 1 --idle-timeout 2s", &[]);
    wait_until("the consumer gives up", || {
        cli.ok("topic produce t --value noise");
        Ok(consumer.process.try_wait()?)
    })
    .unwrap();
    assert!(consumer.ends_with(1).contains("timed out after 0 of 1"));
}

#[test]
fn a_filter_reads_decoded_fields_and_reports_unchecked_records() {
    let (_node, cli) = start_registry();
    create_orders(&cli);
    assert_eq!(cli.ok("topic consume orders --exit -f %o --contains 4711"), "1");
    assert_eq!(cli.ok("topic consume orders --exit --decode --where @.value.count<6"), "{\"sku\":\"a\",\"count\":5}\n");
    cli.pipe("topic produce orders", b"\xff\n".repeat(12));
    let output = cli.output("topic consume orders --exit -f %o --where @.value.count>5", b"");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b"1"[..]), "{errors}");
    assert!(errors.contains("orders-0 at offset 2: value: it is binary"), "{errors}");
    assert!(errors.contains("could not check 12 records") && errors.lines().count() == 11, "{errors}");
}

#[test]
fn a_restricted_user_counts_and_filters_with_their_own_rights() {
    let secured = Secured::start_with(&[REGISTRY]);
    let (root, guest) = (secured.login("root", "secret"), secured.add_user("guest"));
    create_orders(&root);
    root.ok("topic create hidden");
    root.ok("acl create --allow-principal guest --operation read --topic orders");
    assert_eq!(column(&guest.json("topic list --records"), "records"), json!([2]));
    guest.fails("topic consume hidden --exit --contains a", 4, "permission denied");
    assert_eq!(guest.ok("topic consume orders --exit -f %o --where @.offset==1"), "1");
    let output = guest.output("topic consume orders --exit --where @.value.count==4711", b"");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(errors.contains("could not check 2 records"), "{errors}");
}

#[test]
fn the_list_counts_records_only_on_request() {
    let (_node, cli) = start();
    cli.ok("topic create numbers --partitions 3");
    cli.pipe("topic produce numbers --partition 1", numbers(0..10));
    cli.pipe("topic produce numbers --partition 2", numbers(0..5));
    cli.ok("topic trim numbers --before 2 --yes");
    assert_eq!(column(&cli.json("topic list --records"), "records"), json!([11]));
    cli.shows("topic list --records", "ok 11");
    assert!(!cli.ok("topic list").contains("RECORDS") && !cli.ok("topic list --json").contains("records"));
}
