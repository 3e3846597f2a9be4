//! The state that records lead to: after compaction, and when other registries wrote them.

use goatq_registry::{BadRecord, Counts};
use goatq_schema::framing::{Guid, SchemaId};
use serde_json::{Value, json};

use crate::{Server, avro, record, with};

fn schema_key(subject: &str, version: i32) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#)
}

fn schema(name: &str) -> Value {
    avro(name, "id", "int", &[])
}

#[test]
fn no_id_is_used_twice_after_hard_deletion_and_compaction() {
    for subject in ["orders", ":.team:orders"] {
        let mut server = Server::default();
        let removals = [format!("/subjects/{subject}"), format!("/subjects/{subject}/versions/1")];
        for (id, removal) in (1..).zip(&removals) {
            assert_eq!(server.register(subject, &schema(&format!("R{id}")))["id"], id);
            server.delete(removal);
            server.delete(&format!("{removal}?permanent=true"));
            server.delete("/contexts/team");
            server.compact();
        }
        assert_eq!(server.register(subject, &schema("R3"))["id"], 3);
        server.delete(&removals[0]);
        server.ok("PUT", "/mode", &json!({ "mode": "IMPORT" }));
        server.delete("/mode");
        server.compact();
        assert_eq!(server.register(subject, &schema("R4"))["id"], 4);
    }
}

#[test]
fn compaction_does_not_restore_a_soft_deleted_version() {
    let mut server = Server::default();
    server.ok("PUT", "/mode", &json!({ "mode": "IMPORT" }));
    for number in [2, 1] {
        server.register("orders", &with(with(schema(&format!("R{number}")), "id", number), "version", number));
        server.delete("/subjects/orders");
    }
    server.compact();
    assert_eq!((server.get("/subjects"), server.registry.counts()), (json!([]), Counts::default()));
}

#[test]
fn records_of_karapace_and_of_old_releases_load_and_stay_deleted() {
    let mut server = Server::default();
    let text = r#"{"fields": [{"name": "id", "type": "int"}], "name": "Order", "type": "record"}"#;
    let value = json!({ "deleted": false, "id": 7, "references": null, "schema": text, "subject": "a", "version": 1 });
    server.append(record(r#"{"keytype":"SCHEMA","magic":1,"subject":"a","version":1}"#, Some(&value.to_string())));
    let old = r#"{"subject":"b","version":1,"id":8,"schema":"\"int\""}"#;
    server.append(record(r#"{"subject":"b","version":1,"magic":0,"keytype":"SCHEMA"}"#, Some(old)));
    server.append(record(r#"{"subject":null,"magic":0,"keytype":"CONFIG"}"#, Some(r#"{"compatibilityLevel":"FULL"}"#)));
    server.append(record(r#"{"keytype":"NOOP","magic":0}"#, None));
    server.append(record(r#"{"keytype":"ASSOC","magic":0}"#, Some("anything")));
    assert_eq!(server.registry.counts(), Counts { subjects: 2, versions: 2 });
    assert_eq!(server.ok("POST", "/subjects/a", &schema("Order"))["id"], 7);
    assert_eq!(server.register("a", &schema("Order"))["version"], 1);
    assert_eq!(server.get("/config")["compatibilityLevel"], "FULL");

    for target in ["/subjects/a/versions/1", "/subjects/a?permanent=true", "/config"] {
        server.delete(target);
    }
    server.compact();
    assert_eq!(server.get("/subjects?deleted=true"), json!(["b"]));
    assert_eq!(server.get("/config")["compatibilityLevel"], "BACKWARD");
}

#[test]
fn records_of_redpanda_count_as_they_do_there() {
    let mut server = Server::default();
    let key = |keytype, subject, seq| {
        json!({ "keytype": keytype, "subject": subject, "version": 1, "magic": 1, "seq": seq, "node": 0 }).to_string()
    };
    let value = |id: i32, schema: &str| json!({ "id": id, "schema": schema }).to_string();
    for (key, value) in [
        (key("SCHEMA", "a", 0), value(1, r#""int""#)),
        // Another node has lost the race for offset 0, and writes again.
        (key("SCHEMA", "a", 0), value(2, r#""long""#)),
        (key("SCHEMA", "b", 2), value(2, r#""string""#)),
        (key("CONFIG", "a", 2), r#"{"compatibilityLevel":"NONE"}"#.to_owned()),
        (key("SCHEMA", "deleted", 4), value(3, r#""bytes""#)),
        (key("DELETE_SUBJECT", "deleted", 5), r#"{"subject":"deleted"}"#.to_owned()),
        // A copy without the gaps of compaction.
        (key("SCHEMA", "moved", 9), value(4, r#""float""#)),
    ] {
        server.append(record(&key, Some(&value)));
    }
    assert_eq!(server.get("/subjects"), json!(["a", "b", "moved"]));
    assert_eq!(server.get("/subjects/a/versions/1")["id"], 1);
    assert_eq!(server.get("/schemas/ids/2")["schema"], r#""string""#);
    assert_eq!(server.get("/config/a?defaultToGlobal=true")["compatibilityLevel"], "BACKWARD");
    server.append(record(&key("SCHEMA", "deleted", 4), None));
    assert_eq!(server.get("/subjects?deleted=true"), json!(["a", "b", "moved"]));
}

#[test]
fn a_bad_record_is_skipped_and_its_id_is_not_used() {
    let mut server = Server::default();
    server.register("orders", &schema("Order"));
    let mut apply = |key: &str, value: &str| server.registry.apply(key.as_bytes(), Some(value.as_bytes()), 5, 0);
    let conflict = BadRecord::IdConflict { offset: 5, id: 1, subject: "a".to_owned() };
    assert_eq!(apply(&schema_key("a", 1), r#"{"id":1,"schema":"\"int\""}"#), Err(conflict));
    for (key, value) in [("secret", "{}"), (&schema_key("b", 1), r#"{"id":9,"schemaType":"secret","schema":""}"#)] {
        let error = apply(key, value).unwrap_err().to_string();
        assert!(error.contains("offset 5 is unreadable") && !error.contains("secret"), "{error}");
    }
    assert_eq!(server.get("/subjects"), json!(["orders"]));
    assert_eq!(server.register("next", &schema("Next"))["id"], 10);
}

#[test]
fn a_reference_counts_until_its_last_holder_is_deleted() {
    let mut server = Server::default();
    server.register("Part", &schema("Part"));
    for subject in ["a", "b"] {
        server.register(subject, &avro("User", "part", "Part", &["Part"]));
    }
    server.delete("/subjects/a");
    assert_eq!(server.send("DELETE", "/subjects/Part", &Value::Null)["error_code"], 42206);
    server.delete("/subjects/b");
    server.delete("/subjects/Part");
}

#[test]
fn rules_are_stored_inherited_and_part_of_the_id() {
    let mut server = Server::default();
    let rule = |name| json!({ "name": name, "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "disabled": false });
    let rules = json!({ "domainRules": [rule("own")] });
    server.register("orders", &schema("Order"));
    assert_eq!(server.register("orders", &with(schema("Order"), "ruleSet", rules.clone()))["id"], 2);
    server.ok("PUT", "/config/orders", &json!({ "overrideRuleSet": { "domainRules": [rule("forced")] } }));
    server.register("orders", &avro("Order", "id", "long", &[]));
    server.compact();
    assert_eq!(server.get("/schemas/ids/2")["ruleSet"], rules);
    assert_eq!(server.get("/schemas/ids/3")["ruleSet"], json!({ "domainRules": [rule("own"), rule("forced")] }));
    assert_eq!(server.get("/schemas?ruleType=CEL").as_array().unwrap().len(), 2);
    let twice = with(schema("Order"), "ruleSet", json!({ "domainRules": [rule("own"), rule("own")] }));
    assert_eq!(server.send("POST", "/subjects/orders/versions", &twice)["error_code"], 42210);
}

#[test]
fn validation_finds_schemas_by_context_alias_and_guid() {
    let mut server = Server::default();
    server.register("orders", &schema("Order"));
    server.register(":.team:Part", &schema("Part"));
    let guid = server.register(":.team:user", &avro("User", "part", "Part", &["Part"]))["guid"].take();
    server.ok("PUT", "/config/alias", &json!({ "alias": ":.team:user" }));
    let before = server.registry.clone();
    server.delete("/subjects/:.team:user");

    assert!(before.find(SchemaId::Number(2), "orders").is_none());
    let user = before.find(SchemaId::Guid(Guid::parse(guid.as_str().unwrap()).unwrap()), "alias").unwrap();
    assert_eq!(user.id(), 2);
    assert_eq!(["alias", ":.team:user", ":.team:Part"].map(|it| before.has_version(it, &user)), [true, true, false]);
    assert!(!server.registry.has_version("alias", &user));
    assert_eq!(server.registry.parse(&user, &server.cache).unwrap().decode(&[2]).unwrap(), r#"{"part":{"id":1}}"#);
}

#[test]
fn a_version_stays_while_a_soft_deleted_schema_refers_to_it() {
    let (mut server, base) = (Server::default(), avro("Base", "id", "int", &[]));
    server.register("Base", &base);
    server.register("user", &avro("User", "part", "Base", &["Base"]));
    server.delete("/subjects/user");
    server.delete("/subjects/Base/versions/1");
    assert_eq!(server.send("DELETE", "/subjects/Base?permanent=true", &Value::Null)["error_code"], 42206);
    assert_eq!(server.register("Base", &base)["version"], 2);
    server.compact();
    assert_eq!(server.get("/subjects/Base/versions?deleted=true"), json!([1, 2]));
    server.get("/schemas/ids/2?format=resolved");
}

#[test]
fn a_skipped_schema_does_not_get_its_id_after_deletion_and_compaction() {
    let respelled = r#"{"keytype":"SCHEMA","magic":1,"subject":"other","version":1}"#.to_owned();
    let soft = ["/subjects/orders/versions/1"];
    let permanent = ["/subjects/orders", "/subjects/orders?permanent=true"];
    for key in [schema_key("skipped", 1), schema_key("orders", 1), schema_key("other", 1), respelled] {
        for deletions in [&soft[..], &permanent] {
            let mut server = Server::default();
            server.register("orders", &schema("Order"));
            server.register("other", &schema("Other"));
            let skipped = record(&key, Some(r#"{"id":1,"schema":"\"int\""}"#));
            server.registry.apply(&skipped.key, skipped.value.as_deref(), 2, 0).unwrap_err();
            server.log.push(skipped);
            for target in deletions {
                server.delete(target);
            }
            let before = server.send("GET", "/schemas/ids/1", &Value::Null);
            server.compact();
            assert_eq!(server.send("GET", "/schemas/ids/1", &Value::Null), before, "{key}");
            assert_eq!(server.get("/subjects"), json!(["other"]));
        }
    }
}

#[test]
fn a_failed_look_up_has_confluents_message() {
    let mut server = Server::default();
    server.register("orders", &schema("Order"));
    assert_eq!(server.send("POST", "/subjects/orders", &schema("Other"))["message"], "Schema not found");
}
