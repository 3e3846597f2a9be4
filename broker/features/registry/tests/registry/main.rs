//! Tests of the registry through its interface.

#![allow(clippy::unwrap_used, reason = "tests")]

mod limits;
mod recorded;
mod records;
mod rights;

use std::collections::BTreeMap;

use goatq_registry::{Access, Cache, Context, Operation, Outcome, Record, Registry, Request};
use serde_json::{Value, json};

struct Admin;

impl Access for Admin {
    fn allows(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }
}

/// A registry with its topic.
#[derive(Default)]
struct Server {
    registry: Registry,
    log: Vec<Record>,
    cache: Cache,
}

impl Server {
    fn append(&mut self, record: Record) {
        self.registry.apply(&record.key, record.value.as_deref(), self.log.len() as i64, 0).unwrap();
        self.log.push(record);
    }

    fn run(&self, registry: &Registry, access: &dyn Access, method: &str, target: &str, body: &str) -> Outcome {
        match Request::parse(method, target, body.to_owned().into()) {
            Ok(request) => registry.handle(&request, &Context { access, cache: &self.cache, cluster_id: "cluster" }),
            Err(response) => response.into(),
        }
    }

    fn send_as(&mut self, access: &dyn Access, method: &str, target: &str, body: &str) -> Outcome {
        let outcome = self.run(&self.registry, access, method, target, body);
        assert_eq!(outcome.records.is_empty(), outcome.change.is_none(), "{method} {target}");
        outcome.records.iter().for_each(|record| self.append(record.clone()));
        outcome
    }

    fn send(&mut self, method: &str, target: &str, body: &Value) -> Value {
        body_of(&self.send_as(&Admin, method, target, &body.to_string()))
    }

    fn ok(&mut self, method: &str, target: &str, body: &Value) -> Value {
        let response = self.send(method, target, body);
        assert!(response.get("error_code").is_none(), "{method} {target}: {response}");
        response
    }

    fn get(&mut self, target: &str) -> Value {
        self.ok("GET", target, &Value::Null)
    }

    fn delete(&mut self, target: &str) {
        self.ok("DELETE", target, &Value::Null);
    }

    fn register(&mut self, subject: &str, body: &Value) -> Value {
        self.ok("POST", &format!("/subjects/{subject}/versions"), body)
    }

    /// Restarts on a topic that has only the last record of each key, and no tombstone.
    fn compact(&mut self) {
        self.log = compacted(&self.log);
        self.registry = load(&self.log);
    }
}

fn compacted(log: &[Record]) -> Vec<Record> {
    let last: BTreeMap<_, _> = log.iter().enumerate().map(|(offset, record)| (&record.key, offset)).collect();
    let kept = log.iter().enumerate().filter(|(offset, record)| last[&record.key] == *offset && record.value.is_some());
    kept.map(|(_, record)| record.clone()).collect()
}

fn load(log: &[Record]) -> Registry {
    let mut registry = Registry::default();
    for (offset, record) in (0..).zip(log) {
        registry.apply(&record.key, record.value.as_deref(), offset, 0).unwrap();
    }
    registry
}

fn record(key: &str, value: Option<&str>) -> Record {
    Record { key: key.to_owned().into(), value: value.map(|value| value.to_owned().into()) }
}

/// Returns the response's JSON, or its text if it is no JSON.
fn body_of(outcome: &Outcome) -> Value {
    let body = &outcome.response.body;
    serde_json::from_slice(body).unwrap_or_else(|_| String::from_utf8_lossy(body).into())
}

/// Returns a request for an Avro record with one field. Each of `uses` is a subject that holds a record of that name.
fn avro(name: &str, field: &str, field_type: &str, uses: &[&str]) -> Value {
    let schema = json!({ "type": "record", "name": name, "fields": [{ "name": field, "type": field_type }] });
    let references: Vec<_> = uses.iter().map(|used| json!({ "name": used, "subject": used, "version": 1 })).collect();
    json!({ "schema": schema.to_string(), "references": references })
}

fn with(mut body: Value, field: &str, value: impl Into<Value>) -> Value {
    body[field] = value.into();
    body
}
