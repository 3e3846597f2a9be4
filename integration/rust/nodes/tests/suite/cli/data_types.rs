//! `--key-type`, `--value-type` and `goatq topic resend`.

use serde_json::json;

use super::schemas::start_registry;
use super::*;

const TYPES: &str = "--key-type windowed --value-type long";

/// Returns the key, value and headers of a record.
fn stored(cli: &Cli, topic: &str, partition: i32, offset: i64) -> Value {
    let record = cli.json(&format!("topic consume {topic} -p {partition} -o {offset} -n 1 --exit"));
    json!([record["key"], record["value"], record["headers"]])
}

#[test]
fn counts_of_windows_are_produced_shown_filtered_and_edited() {
    let (_node, cli) = start();
    cli.ok("topic create counts");
    let lines = "a@2020-01-01T00:00:00Z=7\nb@2020-01-01T00:01:00Z=20000000\n";
    cli.pipe(&format!("topic produce counts -K = {TYPES}"), lines);
    let bytes = cli.output("topic consume counts -n 1 -f %k%v", b"").stdout;
    assert_eq!(bytes, [&b"a"[..], &1_577_836_800_000_i64.to_be_bytes(), &7_i64.to_be_bytes()].concat());
    let consume = |flags: &str| cli.ok(&format!("topic consume counts --exit {TYPES} {flags}"));
    assert_eq!(consume(r"-f %k=%v\n"), lines);
    assert_eq!(consume("--contains a@2020-01-01T00:00:00Z"), "7\n");
    assert_eq!(consume("--where @.key.key=='b'&&@.value>9"), "20000000\n");
    cli.fails("topic consume counts --exit --value-type integer", 1, "has 4; it may need --value-type long");
    cli.fails("topic produce counts --value-type long --value 1.5", 1, "cannot read `1.5` as long");
    cli.fails("topic produce counts --value-type long --value=", 1, "cannot read `` as long");

    let line = consume("-n 1 --json");
    cli.pipe("topic produce counts --from-json", &line);
    assert_eq!(stored(&cli, "counts", 0, 2), stored(&cli, "counts", 0, 0));
    let edited = line.trim().replace(r#""value_text":"7""#, r#""value_text":8"#);
    cli.fails(&format!("topic produce counts --from-json --value {edited}"), 1, "write it with --value-type long");
    cli.pipe("topic produce counts --from-json --value-type long", edited);
    cli.fails("topic resend counts -p 0 -o 0 --value 9", 2, "such as --value-type long");
    cli.ok("topic resend counts -p 0 -o 0 --value -9 --value-type long");
    assert_eq!(consume("--contains a@"), "7\n7\n8\n-9\n");
    cli.pipe("topic produce counts --key-type integer --key -1 --value-type long", "\n1\n");
    assert_eq!(cli.ok("topic consume counts -o 5 --exit --key-type integer -f %k"), "-1");
}

#[test]
fn resend_fails_if_a_queue_drops_the_copy() {
    let (_node, cli) = start();
    cli.ok("topic create jobs -c queue.enable=true");
    cli.ok("topic produce jobs --value a -H goatq-message-id=1");
    cli.fails("topic resend jobs -p 0 -o 0 --value b", 1, "dropped the copy as a duplicate");
    assert_eq!(cli.json("topic resend jobs -p 0 -o 0 --value c -H goatq-message-id=2")["warning"], Value::Null);
    cli.ok("topic resend jobs -p 0 -o 0 --remove-header goatq-message-id");
    assert_eq!(cli.ok("topic consume jobs --exit"), "a\nc\na\n");
}

#[test]
fn resend_keeps_what_is_not_edited() {
    let (_node, cli) = start();
    cli.ok("topic create first second --partitions 2");
    let headers =
        json!([{"key": "a", "value": null}, {"key": "b", "value": {"base64": "/w=="}}, {"key": "a", "value": ""}]);
    // The record fits its topic only when it is compressed.
    let record = json!({"key": {"base64": "/wA="}, "value": "x".repeat(1_100_000), "headers": headers});
    for partition in 0..2 {
        cli.pipe(&format!("topic produce first --from-json -z lz4 -p {partition}"), record.to_string());
        cli.ok(&format!("topic resend first -p {partition} -o 0"));
        assert!(stored(&cli, "first", partition, 1) == json!([record["key"], record["value"], headers]));
    }
    cli.ok("topic resend first -p 0 -o 0 --to second --to-partition 1 -Z -H a=1 --remove-header b --keep-timestamp");
    assert_eq!(stored(&cli, "second", 1, 0), json!([record["key"], null, [{"key": "a", "value": "1"}]]));
    assert_eq!(cli.ok("topic consume second -n 1 -f %d"), cli.ok("topic consume first -p 0 -n 1 -f %d"));
    cli.ok("topic trim first --before 1 --yes");
    for offset in [0, 2] {
        cli.fails(&format!("topic resend first -p 0 -o {offset}"), 5, "has no record at offset");
    }
}

#[test]
fn an_edit_keeps_the_schema_message_and_framing() {
    let (_node, cli) = start_registry();
    let schema = "syntax = \"proto3\"; message First { int32 n = 1; } message Second { int32 n = 2; }";
    cli.pipe("schema register any - --type protobuf --wait 1m", schema);
    cli.ok("topic create t");
    let id = "\0\0\0\0\x01\x02\x02";
    for (offset, prefix, headers) in [(0, id, json!([])), (2, "", json!([{"key": "__value_schema_id", "value": id}]))] {
        cli.pipe(
            "topic produce t --from-json",
            json!({"value": format!("{prefix}\x10\x01"), "headers": headers}).to_string(),
        );
        cli.ok(&format!(r#"topic resend t -p 0 -o {offset} --value {{"n":5}}"#));
        assert_eq!(stored(&cli, "t", 0, offset + 1), json!([null, format!("{prefix}\x10\x05"), headers]));
    }
}
