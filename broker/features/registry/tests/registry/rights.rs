//! What each right allows, and what a user without it may learn.

use goatq_registry::Access;
use goatq_registry::Operation::{self, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
use serde_json::{Value, json};

use crate::{Server, avro, body_of, with};

const OPERATIONS: [Operation; 6] = [Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs];

/// Has exactly these rights. The empty subject is the whole registry.
struct User<'a>(&'a [(Operation, &'a str)]);

impl Access for User<'_> {
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool {
        self.0.contains(&(operation, subject.unwrap_or_default()))
    }
}

/// Ids: 1 in `orders` and `hidden`, 2 in `Hidden`, 3 in `user` (which refers to `Hidden`), and 1 in `:.hidden:only`.
fn server() -> Server {
    let mut server = Server::default();
    server.register("orders", &order());
    server.register("hidden", &order());
    server.register("Hidden", &avro("Hidden", "hidden_field", "int", &[]));
    server.register("user", &avro("User", "part", "Hidden", &["Hidden"]));
    server.register(":.hidden:only", &avro("Only", "hidden_field", "int", &[]));
    server.ok("PUT", "/config/alias", &json!({ "alias": "hidden" }));
    server
}

fn order() -> Value {
    avro("Order", "id", "int", &[])
}

/// Returns the response, which must not reveal anything that is called "hidden".
fn send(server: &mut Server, rights: &[(Operation, &str)], method: &str, target: &str, body: &Value) -> Value {
    let response = body_of(&server.send_as(&User(rights), method, target, &body.to_string()));
    assert!(!response.to_string().contains("hidden"), "{method} {target}: {response}");
    response
}

#[test]
fn each_route_needs_its_right() {
    let server = server();
    let guid = body_of(&server.run(&server.registry, &crate::Admin, "GET", "/schemas/ids/1", ""))["guid"].take();
    let by_guid = format!("/schemas/guids/{}", guid.as_str().unwrap());
    let routes: &[(&str, &str, &str, &[Operation])] = &[
        ("POST", "/subjects/orders/versions", "orders", &[Write]),
        ("POST", "/contexts/team/subjects/orders/versions", ":.team:orders", &[Write]),
        ("POST", "/subjects/:.:orders", "orders", &[Read, Write]),
        ("POST", "/compatibility/subjects/orders/versions", "orders", &[Read, Write]),
        ("GET", "/subjects/orders/versions", "orders", &[Describe]),
        ("GET", "/subjects/orders/versions/1", "orders", &[Read]),
        ("GET", "/subjects/missing/versions/1/schema", "missing", &[Read]),
        ("GET", "/subjects/orders/versions/latest", "orders", &[Read, Write]),
        ("GET", "/subjects/orders/versions/1/referencedby", "orders", &[Describe]),
        ("GET", "/subjects/orders/metadata", "orders", &[Read, Write]),
        ("GET", "/schemas/ids/1", "orders", &[Read, Write]),
        ("GET", "/schemas/ids/1/subjects", "orders", &[Read, Write]),
        ("GET", &by_guid, "orders", &[Read, Write]),
        ("DELETE", "/subjects/orders", "orders", &[Delete]),
        ("DELETE", "/subjects/orders/versions/1", "orders", &[Delete]),
        ("DELETE", "/contexts/team", "", &[AlterConfigs]),
        ("GET", "/config/orders?defaultToGlobal=true", "orders", &[DescribeConfigs, Read, Write, Delete]),
        ("GET", "/mode/orders", "orders", &[DescribeConfigs, Read, Write, Delete]),
        ("GET", "/config", "", &[DescribeConfigs]),
        ("GET", "/mode/:.team:", "", &[DescribeConfigs]),
        ("PUT", "/config/orders", "orders", &[AlterConfigs]),
        ("PUT", "/contexts/team/config", "", &[AlterConfigs]),
        ("PUT", "/mode/orders", "orders", &[AlterConfigs]),
        ("DELETE", "/config/orders", "orders", &[AlterConfigs]),
        ("DELETE", "/mode", "", &[AlterConfigs]),
    ];
    for &(method, target, subject, sufficient) in routes {
        for operation in OPERATIONS {
            let user = User(&[(operation, subject)]);
            let outcome = server.run(&server.registry, &user, method, target, &order().to_string());
            let case = format!("{method} {target} with {operation:?}: {}", body_of(&outcome));
            assert_eq!(outcome.denied.is_none(), sufficient.contains(&operation), "{case}");
            if let Some((missing, _)) = outcome.denied {
                assert_eq!(
                    (outcome.response.status, missing, outcome.records.len()),
                    (403, sufficient[0], 0),
                    "{case}"
                );
                assert!(case.contains(&format!("lacks the right {missing:?}")) && !case.contains("hidden"), "{case}");
            }
        }
    }
}

#[test]
fn lists_have_only_what_the_user_may_see() {
    let mut server = server();
    let rights = [(Describe, "orders"), (Read, "orders"), (Describe, "Hidden")];
    let mut get = |target| send(&mut server, &rights, "GET", target, &Value::Null);
    assert_eq!(get("/subjects"), json!(["Hidden", "orders"]));
    assert_eq!(get("/subjects?offset=1&limit=1"), json!(["orders"]));
    assert_eq!(get("/contexts"), json!(["."]));
    assert_eq!(get("/schemas?subjectPrefix=:*:&aliases=true").as_array().unwrap().len(), 1);
    assert_eq!(get("/schemas/ids/1/versions"), json!([{ "subject": "orders", "version": 1 }]));
    assert_eq!(get("/schemas/ids/1?subject=alias")["subject"], "orders");
    assert_eq!(get("/subjects/Hidden/versions/1/referencedby"), json!([]));
}

#[test]
fn a_read_does_not_fall_back_to_a_context_without_the_right() {
    let mut server = server();
    let rights = [(Read, "only"), (Read, "orders")];
    assert_eq!(send(&mut server, &rights, "GET", "/subjects/only/versions/1", &Value::Null)["error_code"], 40401);
    assert_eq!(send(&mut server, &rights, "GET", "/schemas/ids/1?subject=only", &Value::Null)["error_code"], 40301);
    let schema = avro("Only", "hidden_field", "int", &[]);
    assert_eq!(send(&mut server, &rights, "POST", "/subjects/only", &schema)["error_code"], 40401);
}

#[test]
fn an_alias_needs_rights_on_its_target() {
    let mut server = server();
    let rights = [(Read, "alias"), (Write, "alias"), (Delete, "alias"), (AlterConfigs, "alias")];
    for (method, target) in [("GET", "/versions/1"), ("POST", "/versions"), ("DELETE", "")] {
        assert_eq!(
            send(&mut server, &rights, method, &format!("/subjects/alias{target}"), &order())["error_code"],
            40301
        );
    }
    assert_eq!(send(&mut server, &rights, "PUT", "/config/alias", &json!({ "alias": "orders" }))["error_code"], 40301);
    let both = User(&[(Read, "alias"), (Read, "hidden")]);
    assert_eq!(server.send_as(&both, "GET", "/subjects/alias/versions/1", "").response.status, 200);
}

#[test]
fn a_referenced_schema_needs_read() {
    let mut server = server();
    let rights = [(Read, "user"), (Write, "user"), (Write, "new"), (Delete, "Hidden")];
    let mut send = |method, target, body: &Value| send(&mut server, &rights, method, target, body);
    for uses in ["Hidden", "user", "Missing"] {
        assert_eq!(send("POST", "/subjects/new/versions", &avro("New", "id", "int", &[uses]))["error_code"], 40301);
    }
    assert_eq!(send("GET", "/schemas/ids/3?format=resolved", &Value::Null)["error_code"], 40301);
    assert_eq!(send("GET", "/schemas/ids/3", &Value::Null)["subject"], "user");

    let inner = json!({ "type": "record", "name": "Hidden", "fields": [{ "name": "other", "type": "int" }] });
    let outer = json!({ "type": "record", "name": "User", "fields": [{ "name": "part", "type": inner }] });
    let refusal = send("POST", "/subjects/user/versions", &json!({ "schema": outer.to_string() }));
    assert!(refusal["message"].as_str().unwrap().contains("the reasons need the right Read"), "{refusal}");
    let refusal = send("DELETE", "/subjects/Hidden", &Value::Null);
    assert!(refusal["error_code"] == 42206 && !refusal.to_string().contains("user"), "{refusal}");
}

#[test]
fn import_mode_removes_soft_deleted_versions_only_with_delete() {
    let mut server = server();
    server.delete("/subjects/:.hidden:only");
    let import = json!({ "mode": "IMPORT" }).to_string();
    let outcome = server.send_as(&User(&[(AlterConfigs, "")]), "PUT", "/mode/:.hidden:", &import);
    assert_eq!(outcome.denied, Some((Delete, Some(":.hidden:only".to_owned()))));
    server.get("/contexts/hidden/schemas/ids/1");
}

#[test]
fn an_import_overwrites_nothing() {
    let mut server = server();
    server.ok("PUT", "/mode/orders?force=true", &json!({ "mode": "IMPORT" }));
    for (id, version) in [(2, 2), (9, 1)] {
        let import = with(with(avro("Other", "id", "int", &[]), "id", id), "version", version);
        let refusal =
            send(&mut server, &[(Write, "orders"), (AlterConfigs, "")], "POST", "/subjects/orders/versions", &import);
        assert_eq!(refusal["error_code"], 42205);
    }
}

#[test]
fn importing_a_new_id_needs_a_right_on_the_whole_registry() {
    let mut server = server();
    server.ok("PUT", "/mode/own", &json!({ "mode": "IMPORT" }));
    let import = json!({ "schema": "\"long\"", "id": i32::MAX, "version": 1 });
    let mut send = |rights| send(&mut server, rights, "POST", "/subjects/own/versions", &import);
    assert_eq!(send(&[(Write, "own"), (AlterConfigs, "own")])["error_code"], 40301);
    assert_eq!(send(&[(Write, "own"), (AlterConfigs, "")])["id"], i32::MAX);
}
