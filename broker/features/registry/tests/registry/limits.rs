//! Hostile and oversized requests.

use goatq_schema::framing::SchemaId;
use serde_json::{Value, json};

use crate::{Admin, Server, avro, body_of, record, with};

fn schema() -> Value {
    avro("Order", "id", "int", &[])
}

/// Adds a version without any check, as another registry could.
fn plant(server: &mut Server, id: i32, uses: &str) {
    let key = json!({ "keytype": "SCHEMA", "subject": format!("R{id}"), "version": 1, "magic": 1 });
    let value = with(avro(&format!("R{id}"), "id", "int", &[uses]), "id", id);
    server.append(record(&key.to_string(), Some(&value.to_string())));
}

#[test]
fn bad_subjects_are_refused() {
    let mut server = Server::default();
    for subject in [&"a".repeat(1025), "a%0Ab", "a%00", ":.team:", ":.team", ":*:a", ":.:"] {
        let response = server.send("POST", &format!("/subjects/{subject}/versions"), &schema());
        assert_eq!(response["error_code"], 42208, "{subject}");
    }
    assert_eq!(server.send("GET", "/subjects/%FF/versions", &Value::Null)["error_code"], 400);
    assert!(server.log.is_empty());
}

#[test]
fn deep_bodies_are_refused_and_a_byte_order_mark_is_not() {
    let mut server = Server::default();
    let deep = format!(r#"{{"metadata":{{"properties":{{"a":{}"#, "[".repeat(100_000));
    for (method, target) in [("POST", "/subjects/a/versions"), ("PUT", "/config"), ("PUT", "/mode")] {
        assert_eq!(server.send_as(&Admin, method, target, &deep).response.status, 400);
    }
    let marked = format!("\u{feff}{}\r\n", schema());
    assert_eq!(body_of(&server.send_as(&Admin, "POST", "/subjects/a/versions", &marked))["id"], 1);
}

#[test]
fn long_chains_and_cycles_of_references_end() {
    let mut server = Server::default();
    for id in 1..=2000 {
        plant(&mut server, id, &format!("R{}", id + 1));
    }
    let refusal = server.send("POST", "/subjects/a/versions", &avro("A", "id", "int", &["R1"]));
    assert!(refusal["message"].as_str().unwrap().contains("over 1024 references"), "{refusal}");

    plant(&mut server, 2001, "R2000");
    assert_eq!(server.register("a", &avro("A", "part", "R2000", &["R2000"]))["id"], 2002);
    let user = server.registry.find(SchemaId::Number(2002), "a").unwrap();
    assert!(server.registry.parse(&user, &server.cache).is_ok());
}

#[test]
fn an_oversized_write_is_refused() {
    let mut server = Server::default();
    let large = with(schema(), "metadata", json!({ "properties": { "a": "x".repeat(3 << 20) } }));
    assert_eq!(server.send("POST", "/subjects/a/versions", &large)["error_code"], 42209);
    assert!(server.log.is_empty());
}

#[test]
fn ids_and_versions_do_not_overflow() {
    let mut server = Server::default();
    server.ok("PUT", "/mode", &json!({ "mode": "IMPORT" }));
    server.register("a", &with(with(schema(), "id", i32::MAX), "version", i32::MAX));
    server.delete("/mode");
    for target in ["/subjects/a/versions", "/subjects/b/versions"] {
        assert_eq!(server.send("POST", target, &avro("Order", "id", "long", &[]))["error_code"], 42205);
    }
}

#[test]
fn schemas_with_one_guid_do_not_share_an_id() {
    let mut server = Server::default();
    server.register("a", &with(schema(), "metadata", json!({ "properties": { "ab": "c" } })));
    let twin = with(schema(), "metadata", json!({ "properties": { "a": "bc" } }));
    assert_eq!(server.send("POST", "/subjects/b/versions", &twin)["error_code"], 42205);
}
