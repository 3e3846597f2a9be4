//! `goatq schema`, and records with schemas in `goatq topic produce` and `consume`.

use rdkafka::message::{Header, OwnedHeaders};
use serde_json::json;
use tempfile::TempDir;

use super::security::Secured;
use super::*;

pub(super) const REGISTRY: &str = "schema.registry.listener=127.0.0.1:0";

pub(super) const ORDER: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "sku", "type": "string"}, {"name": "count", "type": "long"}]}"#;
const MONEY_PROTO: &str = "syntax = \"proto3\";\nmessage Money { int32 cents = 1; }\n";
const PRICE_PROTO: &str = "syntax = \"proto3\";\nimport \"money.proto\";\nmessage Price { Money net = 1; }\n";
const SALE_PROTO: &str = "syntax = \"proto3\";\nimport \"price.proto\";\n\
                          message Refund { string reason = 1; }\nmessage Sale { Price price = 1; }\n";

pub(super) fn start_registry() -> (Node, Cli) {
    let node = Node::start(&[&SMALL[..], &[REGISTRY]].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    (node, cli)
}

/// Returns [`ORDER`] with a further field.
fn order_with(field: &str) -> String {
    ORDER.replace("]}", &format!(", {field}]}}"))
}

fn write(folder: &TempDir, name: &str, text: &str) -> String {
    let path = folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Runs a command that must end with `code`. Returns its standard output and error.
#[track_caller]
fn ends_with(cli: &Cli, code: i32, line: &str, input: &str) -> (String, String) {
    let output = cli.output(line, input.as_bytes());
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    (String::from_utf8_lossy(&output.stdout).into(), String::from_utf8_lossy(&output.stderr).into())
}

#[test]
fn schemas_are_registered_shown_checked_and_compared() {
    let ((_node, cli), folder) = (start_registry(), tempfile::tempdir().unwrap());
    let first = write(&folder, "order.avsc", &format!("\u{feff}{}", ORDER.replace('\n', "\r\n")));
    let second = write(&folder, "next.avsc", &order_with(r#"{"name": "note", "type": "string", "default": ""}"#));
    let breaking = write(&folder, "breaking.avsc", &order_with(r#"{"name": "price", "type": "int"}"#));
    cli.shows("schema list", "No subjects.");
    assert!(ends_with(&cli, 0, &format!("schema check a/b?c {first}"), "").1.contains("does not exist"));
    let register = format!("schema register a/b?c {first}");
    assert_eq!(cli.ok(&register), "Registered as version 1 of a/b?c, with id 1.\n");
    assert!(cli.ok(&register).starts_with("Nothing has changed. This is version 1 of a/b?c, with id 1,"));
    cli.fails("schema register other -", 2, "--type");
    cli.fails("schema register other - --type avro", 1, "goatq: ");
    assert_eq!(cli.json("schema list"), json!(["a/b?c"]));

    assert!(ends_with(&cli, 7, &format!("schema check a/b?c {breaking}"), "").0.contains("price"));
    cli.fails(&format!("schema register a/b?c {breaking}"), 1, "price");
    assert_eq!(cli.json(&format!("schema check a/b?c {second}")), json!({ "is_compatible": true, "reasons": [] }));
    cli.shows(&format!("schema diff a/b?c {first}"), "No differences");
    cli.fails("schema diff a/b?c", 5, "no version precedes");
    let against_file = cli.json(&format!("schema diff a/b?c {second}"));
    let guid = cli.json(&format!("schema register a/b?c {second}"))["guid"].clone();
    assert_eq!(cli.json("schema diff a/b?c")["hunks"], against_file["hunks"]);
    cli.shows("schema diff a/b?c", "--- a/b?c version 1 +++ a/b?c version 2 @@");
    cli.shows("schema diff a/b?c --from 2 --to 1", r#"- "name": "note","#);

    assert_eq!(column(&cli.json("schema list a/b?c"), "id"), json!([1, 2]));
    cli.shows("schema show a/b?c", "Subject a/b?c Version 2 Id 2");
    assert_eq!(cli.ok("schema show a/b?c --version 1 --raw").trim(), ORDER.replace([' ', '\n'], ""));
    let by_guid = cli.ok(&format!("schema show --id {} --raw", guid.as_str().unwrap()));
    assert_eq!(by_guid, cli.ok("schema show --id 2 --raw"));
    cli.fails("schema show --id 3", 5, "goatq: ");
}

#[test]
fn settings_change_and_deletions_ask_first() {
    let (_node, cli) = start_registry();
    assert_eq!(cli.ok("schema compatibility --set full-transitive"), "FULL_TRANSITIVE\n");
    assert_eq!(cli.json("schema compatibility s --set none"), json!({ "subject": "s", "compatibility": "NONE" }));
    cli.fails("schema compatibility s --set sideways", 1, "BACKWARD");
    for schema in [r#""int""#, r#""string""#, r#""bytes""#] {
        cli.pipe("schema register s - -t avro", schema);
    }
    for _ in 0..2 {
        assert_eq!(cli.ok("schema compatibility s --unset"), "FULL_TRANSITIVE\n");
    }
    assert_eq!(cli.ok("schema mode s --set readonly"), "READONLY\n");
    cli.fails("schema delete s -y", 1, "goatq: ");
    assert_eq!(cli.ok("schema mode s --unset"), "READWRITE\n");

    cli.fails("schema delete s", 2, "Delete subject s with 3 versions? Pass --yes");
    cli.ok("schema delete s --version 1 -y");
    cli.fails("schema delete s --version 1 -y", 5, "there is no version 1");
    assert_eq!(column(&cli.json("schema list s --deleted"), "deleted"), json!([true, false, false]));
    cli.fails("topic produce t --subject s --schema-version 1 --value 1", 5, "deleted");
    assert_eq!(cli.ok("schema show --id 1 --raw"), "\"int\"\n");
    for version in [1, 2] {
        cli.ok(&format!("schema delete s --version {version} --permanent -y"));
        cli.fails(&format!("schema show --id {version}"), 5, "goatq: ");
    }
    assert_eq!(cli.json("schema delete s -y")["versions"], json!([3]));
    assert_eq!((cli.json("schema list"), cli.json("schema list --deleted")), (json!([]), json!(["s"])));
    cli.ok("schema delete s --permanent -y");
    assert_eq!(cli.json("schema delete s --permanent --if-exists")["status"], "absent");
}

#[test]
fn records_of_each_type_are_encoded_and_decoded() {
    let (_node, cli) = start_registry();
    cli.pipe("schema register avro-value - -t avro", ORDER);
    cli.pipe("schema register avro-key - -t avro", r#""int""#);
    let order = r#"{"sku":"a","count":9007199254740993}"#;
    cli.pipe("topic produce avro --encode=key,value -K |", format!("\u{feff}7|{order}\r\n\r\n"));
    cli.pipe("topic produce avro -K | --tombstone --encode", "plain|\n");
    assert_eq!(cli.ok(r"topic consume avro -e --decode -f %k=%v\n"), format!("7={order}\nplain=\n"));
    assert_eq!(cli.ok("topic consume avro -n 1 -f %k"), "\0\0\0\0\x02\x0e");
    let (plain, decoded) =
        (cli.ok("topic consume avro -n 1 --json"), cli.ok("topic consume avro -n 1 --json --decode"));
    let fields = format!(r#","key_schema_id":2,"key_json":7,"value_schema_id":1,"value_json":{order}}}"#);
    assert_eq!(decoded, format!("{}{fields}\n", plain.strip_suffix("}\n").unwrap()));

    // The subjects are in a context, which also holds the references.
    cli.pipe("schema register :.shop:money - -t protobuf", MONEY_PROTO);
    cli.pipe("schema register :.shop:price - -t protobuf -r money.proto=money:1", PRICE_PROTO);
    cli.pipe("schema register :.shop:proto-value - -t protobuf -r price.proto=price:1", SALE_PROTO);
    let sales = "{\"price\":{\"net\":{\"cents\":5}}}\n";
    cli.pipe("topic produce proto --subject :.shop:proto-value --message Sale", sales);
    assert_eq!(cli.ok("topic consume proto -e --decode"), sales);

    cli.pipe("schema register json-value - -t json", r#"{"properties": {"z": {"type": "integer"}}}"#);
    cli.ok(r#"topic produce json --schema-id 3 --value {"z":1,"a":2}"#);
    assert_eq!(cli.ok("topic consume json -e --decode"), "{\"z\":1,\"a\":2}\n");
}

#[test]
fn a_copy_refuses_an_edit_that_it_would_lose() {
    let (_node, cli) = start_registry();
    cli.pipe("schema register t-value - -t avro", ORDER);
    cli.pipe("schema register t-key - -t avro", r#""int""#);
    cli.pipe("topic produce t --encode=key,value -K |", r#"7|{"sku":"a","count":9007199254740993}"#);
    let (line, original) = (cli.ok("topic consume t -e --decode --json"), cli.ok("topic consume t -e --json"));
    for (old, new, message) in [
        (r#""sku":"a""#, r#""sku":"b""#, "value_json differs"),
        (r#""key_json":7"#, r#""key_json":8"#, "key_json differs"),
        (r#""value_schema_id":1"#, r#""value_schema_id":2"#, "the value has schema 1"),
    ] {
        let output = cli.output("topic produce copy --from-json", line.replace(old, new).as_bytes());
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    }
    // Older versions of jq round the number.
    cli.pipe("topic produce copy --from-json", line.replace("740993", "740992"));
    assert_eq!(cli.ok("topic consume copy -e --json"), original);

    let mut edited: Value = serde_json::from_str(&line).unwrap();
    edited["value_json"]["sku"] = json!("b");
    let lines = format!("{edited}\n{}", json!({ "key": "k", "value": null }));
    cli.pipe("topic produce edited --from-json --subject t-value", &lines);
    assert_eq!(cli.json("topic consume edited -n 1 --decode")["value_json"], edited["value_json"]);
    assert_eq!(cli.json("topic consume edited -o 1 -e")["value"], Value::Null);
    let rounded = lines.replace("740993", "740992");
    let output = cli.output("topic produce edited --from-json --subject t-value", rounded.as_bytes());
    assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("jq 1.7"), "{output:?}");
    edited["value"] = json!(r#"{"sku":"c","count":1}"#);
    let output = cli.output("topic produce edited --from-json --subject t-value", edited.to_string().as_bytes());
    assert!(output.status.success() && !String::from_utf8_lossy(&output.stderr).contains("no effect"), "{output:?}");
    assert_eq!(cli.json("topic consume edited -o 2 -e --decode")["value_json"]["sku"], "c");

    let (_other, without_registry) = start();
    let output = without_registry.output("topic produce t --from-json", line.as_bytes());
    assert!(String::from_utf8_lossy(&output.stderr).contains("an edit of value_json has no effect"), "{output:?}");
    assert_eq!(without_registry.ok("topic consume t -e --json"), original);
}

#[test]
fn a_header_names_the_schema_by_its_guid() {
    let (node, cli) = start_registry();
    cli.ok("topic create t");
    cli.pipe("schema register :.shop:money - -t protobuf", MONEY_PROTO);
    cli.pipe("schema register :.shop:price - -t protobuf -r money.proto=money:1", PRICE_PROTO);
    let guid = cli.json("schema show :.shop:price")["guid"].clone();
    let digits = u128::from_str_radix(&guid.as_str().unwrap().replace('-', ""), 16).unwrap();
    // The last byte selects the first message.
    let id = [&[1][..], &digits.to_be_bytes(), &[0]].concat();
    let headers = OwnedHeaders::new().insert(Header { key: "__value_schema_id", value: Some(&id) });
    let producer: BaseProducer = client::config(&node).create().unwrap();
    producer.send(BaseRecord::<str, _>::to("t").payload(b"\x0a\x02\x08\x05").headers(headers)).unwrap();
    producer.flush(CLIENT_TIMEOUT).unwrap();
    let record = cli.json("topic consume t -e --decode");
    assert_eq!((&record["value_schema_id"], &record["value_json"]), (&guid, &json!({ "net": { "cents": 5 } })));
}

#[test]
fn bad_lines_and_records_are_named() {
    let (_node, cli) = start_registry();
    cli.fails("topic produce t --encode --value {}", 5, "cannot get the schema for values");
    cli.pipe("schema register t-value - -t avro", ORDER);
    let good = "{\"sku\":\"a\",\"count\":1}\n";
    let input = format!("{good}\n{{\"sku\":\"b\",\"count\":\"two\"}}\n{good}");
    let (output, error) = ends_with(&cli, 1, "topic produce t --encode", &input);
    assert_eq!(output, "Produced 1 record to t.\n");
    assert!(error.contains("line 3: cannot encode the value: schema 1: field count"), "{error}");

    let bad = "text\n\0\0\0\0\x09unknown\n\0\0\0\0\x01\x02a\n";
    cli.pipe("topic produce t --raw", bad);
    cli.pipe("topic produce t --encode", good);
    let (output, errors) = ends_with(&cli, 1, "topic consume t -e --decode", "");
    assert_eq!(output, format!("{good}{bad}{good}"));
    let reports = ["offset 1, value: it has no schema id", "offset 2, value: schema 9", "schema 1: field count"];
    assert!(reports.iter().chain(&["3 records did not decode"]).all(|text| errors.contains(text)), "{errors}");
    let (output, _) = ends_with(&cli, 1, "topic consume t -o 2 -n 1 --decode --json", "");
    assert_eq!(serde_json::from_str::<Value>(&output).unwrap()["value_error"]["kind"], "not_found");

    cli.ok("topic alter t -c value.schema.validation=payload -y");
    let (_, error) = ends_with(&cli, 1, "topic produce t --raw", "\0\0\0\0\x01\x02a\x02\n\0\0\0\0\x01\x02a\n");
    assert!(error.contains("the broker refused line 2") && error.contains("field count"), "{error}");
}

#[test]
fn commands_say_when_the_registry_is_off() {
    let (_node, cli) = start();
    cli.fails("schema list", 1, "schema.registry.listener");
    cli.pipe("topic produce t --raw", "\0\0\0\0\x01a");
    cli.fails("topic consume t -e --decode -g g", 1, "schema.registry.listener");
    assert_eq!(cli.ok("topic consume t -e -g g"), "\0\0\0\0\x01a\n");
}

#[test]
fn acls_on_subjects_decide_who_registers_and_decodes() {
    let secured = Secured::start_with(&[REGISTRY]);
    let (root, app) = (secured.login("root", "secret"), secured.login("app", "secret"));
    root.pipe("user create app --password-file -", "secret");
    root.pipe("schema register t-value - -t avro", r#""int""#);
    root.ok("topic produce t --encode --value 5");
    root.ok("acl create --allow-principal app --consumer --topic t");
    app.fails("topic consume t -e --decode", 4, "1 record did not decode");
    root.ok("acl create --allow-principal app --consumer --subject t-value");
    assert_eq!(app.ok("topic consume t -e --decode"), "5\n");

    ends_with(&app, 4, "schema register app.x - -t avro", ORDER);
    root.ok("acl create --allow-principal app --producer --subject app. --resource-pattern-type prefixed");
    app.pipe("schema register app.x - -t avro", ORDER);
    app.fails("schema delete app.x -y", 4, "goatq: ");
    let created = root.json("acl create --allow-principal app --operation delete --subject *");
    assert_eq!((&created[0]["resource_name"], &created[0]["pattern_type"]), (&json!("/subjects/"), &json!("prefixed")));
    app.ok("schema delete app.x -y");
    assert_eq!(root.json("acl delete --subject * -y"), created);
    assert_eq!(column(&root.json("acl list --subject app."), "operation"), json!(["read", "write"]));
    root.fails("acl create --allow-principal app --operation create --subject s", 2, "subjects have no operation");
}

#[test]
fn schemas_and_records_stay_within_their_memory() {
    let limits = "memory.limits=schemas:64KiB,validation:16MiB";
    let node = Node::start(&[&SMALL[..], &[REGISTRY, limits]].concat()).unwrap();
    let cli = Cli::of(&node);
    cli.ok("cluster wait");
    let register = |code, subject: &str| {
        let schema = json!({ "title": subject, "description": "x".repeat(30_000) }).to_string();
        ends_with(&cli, code, &format!("schema register {subject} - --type json"), &schema).1
    };
    register(0, "readings-value");
    assert!(register(1, "other").contains("raise schemas in memory.limits"));
    register(0, "readings-value");

    cli.ok("topic create readings -c value.schema.validation=payload");
    let record = |objects| format!("\0\0\0\0\x01[{}0]\n", r#"{"v":1},"#.repeat(objects));
    ends_with(&cli, 0, "topic produce readings", &record(10_000));
    let (_, error) = ends_with(&cli, 1, "topic produce readings", &record(50_000));
    assert!(error.contains("raise validation in memory.limits"), "{error}");
}
