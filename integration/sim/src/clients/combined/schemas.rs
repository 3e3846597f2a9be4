//! Registers and deletes schemas through all nodes at once, while `_schemas` is compacted.
//!
//! No id is ever given to two schemas, and every broker ends with each acknowledged schema that was not deleted.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::wire::Message;
use goatq_traffic::client::Client;
use goatq_traffic::random_sleep;
use rand::RngExt;
use serde_json::{Value as Json, json};

use super::{Ledger, configs};

const VERSION: i16 = 10_030;
/// How long a broker may lack a schema after the faults. The wait for one broker does not count against another.
const CATCH_UP: Duration = Duration::from_secs(30);
/// Makes the cleaner drop deleted schemas, so that a restarted broker does not see their ids.
const COMPACT_SOON: configs::Change =
    &[("segment.ms", Some("300")), ("delete.retention.ms", Some("500")), ("min.cleanable.dirty.ratio", Some("0.01"))];

#[derive(Message)]
#[message(key = Envelope, versions = "10030", flexible = "10030+")]
struct SchemaRegistryRequest {
    method: ByteString,
    target: ByteString,
    body: Bytes,
}

#[derive(Message)]
#[message(key = Envelope, versions = "10030", flexible = "10030+")]
struct SchemaRegistryResponse {
    error_code: i16,
    status: i16,
    body: Bytes,
}

/// The acknowledged schemas by id, each with whether it must remain.
type Registered = RefCell<BTreeMap<i64, (String, bool)>>;

pub(crate) async fn run(ledger: &Ledger) {
    let registered = Registered::default();
    tokio::join!(write(ledger, &registered, 10), write(ledger, &registered, 11), write(ledger, &registered, 12));
    let mut client = ledger.client(13).await;
    for (id, (schema, _)) in registered.take().into_iter().filter(|(_, (_, remains))| *remains) {
        for node in ledger.shared.config.nodes.clone() {
            let target = format!("/schemas/ids/{id}");
            let deadline = ledger.shared.now() + CATCH_UP;
            while call(&mut client, node, "GET", &target, &Json::Null).await.is_none_or(|it| it["schema"] != *schema) {
                if ledger.shared.now() > deadline {
                    return violation(ledger, format!("node {node} lacks the acknowledged schema {id}: {schema}"));
                }
                random_sleep(&mut client.rng, 200).await;
            }
        }
    }
}

async fn write(ledger: &Ledger, registered: &Registered, writer: u64) {
    let mut client = ledger.client(writer).await;
    for number in (0..).take_while(|_| !ledger.shared.draining() || registered.borrow().is_empty()) {
        random_sleep(&mut client.rng, 700).await;
        let (node, remains) = (client.random_node(), client.rng.random_bool(0.6));
        // All writers add compatible versions to one subject.
        let subject = if remains { "/subjects/shared".to_owned() } else { format!("/subjects/s-{writer}-{number}") };
        let schema = format!(r#"{{"type":"record","name":"R","doc":"{writer}-{number}","fields":[]}}"#);
        let (target, body) = (format!("{subject}/versions"), json!({ "schema": schema }));
        let Some(id) = call(&mut client, node, "POST", &target, &body).await.and_then(|it| it["id"].as_i64()) else {
            continue;
        };
        ledger.note(format_args!("schema {writer}-{number} has id {id}"));
        if let Some((other, _)) = registered.borrow_mut().insert(id, (schema.clone(), remains)) {
            violation(ledger, format!("id {id} was given to {other} and to {schema}"));
        }
        if !remains {
            for target in [subject.clone(), format!("{subject}?permanent=true")] {
                call(&mut client, node, "DELETE", &target, &Json::Null).await;
            }
            let _ = client.request(node, &configs::request("_schemas", COMPACT_SOON), 1).await;
        }
    }
}

/// Returns the result of a call that succeeds.
pub(crate) async fn call(client: &mut Client, node: i32, method: &str, target: &str, body: &Json) -> Option<Json> {
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let request = SchemaRegistryRequest { method: method.into(), target: target.into(), body };
    let response: SchemaRegistryResponse = client.request(node, &request, VERSION).await.ok()?;
    serde_json::from_slice(&response.body).ok().filter(|_| (response.error_code, response.status) == (0, 200))
}

fn violation(ledger: &Ledger, message: String) {
    ledger.shared.history.borrow_mut().violation(ledger.shared.now(), message);
}
