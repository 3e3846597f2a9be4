//! Replays request sequences that `integration/suites/schemas/oracle/record_sequences.py` recorded from Confluent's
//! registry.

use std::io::{BufRead, BufReader};

use flate2::read::GzDecoder;
use goatq_registry::{Kind, Outcome, Record, Registry, Request, Response};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{Admin, Server, body_of, compacted, load, record};

const SEQUENCES: &[u8] = include_bytes!("../../testdata/sequences.jsonl.gz");

#[derive(Deserialize)]
struct Sequence {
    number: usize,
    /// Of the default context, before the first step.
    highest_id: i32,
    steps: Vec<Step>,
    records: Vec<(String, Option<String>)>,
}

#[derive(Deserialize)]
struct Step {
    method: String,
    path: String,
    #[serde(default)]
    request: String,
    status: u16,
    response: Value,
    /// Fields that depend on which of the schema's versions a registry finds first.
    #[serde(default)]
    arbitrary: Vec<String>,
}

impl Step {
    fn kind(&self) -> Option<Kind> {
        Request::parse(&self.method, &self.path, Default::default()).ok().map(|request| request.kind())
    }

    /// Removes what the registries do differently on purpose.
    fn comparable(&self, status: u16, mut body: Value) -> (u16, Value) {
        if self.status == 500 && status >= 400 {
            return (500, "Confluent's registry throws, and ours names the client's mistake".into());
        }
        if status >= 400 {
            return (status, body["error_code"].take());
        }
        if let Some(messages) = body.get_mut("messages").filter(|messages| messages.is_array()) {
            *messages = (*messages != json!([])).into();
        }
        if let Some(fields) = body.as_object_mut() {
            fields.retain(|name, _| !self.arbitrary.contains(name));
        }
        if let Some(holders) = body.as_array_mut().filter(|_| self.path.contains("/schemas/ids/")) {
            holders.sort_by_key(Value::to_string);
        }
        (status, body)
    }

    fn check(&self, outcome: &Outcome) -> Result<(), String> {
        let ours = self.comparable(outcome.response.status, body_of(outcome));
        let theirs = self.comparable(self.status, self.response.clone());
        if ours == theirs && (outcome.records.is_empty() || self.kind() == Some(Kind::Write)) {
            return Ok(());
        }
        let Self { method, path, request, response, .. } = self;
        Err(format!("{method} {path} {request}\n  Confluent: {response}\n  goatQ:     {}", body_of(outcome)))
    }
}

impl Sequence {
    fn replay(&self) -> Result<(), String> {
        let mut server = Server::default();
        let mark = r#"{"keytype":"NOOP","goatq":"highestId","context":".","magic":0}"#;
        server.append(record(mark, Some(&json!({ "id": self.highest_id }).to_string())));
        let mut theirs = server.log.clone();
        theirs.extend(self.records.iter().map(|(key, value)| record(key, value.as_deref())));

        for (index, step) in self.steps.iter().enumerate() {
            let outcome = server.send_as(&Admin, &step.method, &step.path, &step.request);
            step.check(&outcome).map_err(|difference| format!("step {index}: {difference}"))?;
        }
        compare_records(&server.log, &theirs)?;
        let expected = self.responses(&server, &server.registry);
        for (name, log) in [("our", &server.log), ("our compacted", &compacted(&server.log)), ("Confluent's", &theirs)]
        {
            let registry = load(log);
            if self.responses(&server, &registry) != expected || registry.counts() != server.registry.counts() {
                return Err(format!("{name} records load to another state"));
            }
        }
        Ok(())
    }

    /// Sends each request again, without applying its records.
    fn responses(&self, server: &Server, registry: &Registry) -> Vec<Response> {
        let everything =
            server.run(registry, &Admin, "GET", "/schemas?subjectPrefix=:*:&deleted=true&aliases=true", "");
        let again = self.steps.iter().map(|step| server.run(registry, &Admin, &step.method, &step.path, &step.request));
        again.chain([everything]).map(|outcome| outcome.response).collect()
    }
}

/// Keys must be equal byte for byte, and values as JSON.
fn compare_records(ours: &[Record], theirs: &[Record]) -> Result<(), String> {
    let comparable = |log: &[Record]| -> Vec<(String, Value)> {
        let entries = log.iter().map(|Record { key, value }| {
            let key = String::from_utf8(key.to_vec()).unwrap();
            let mut value: Value = value.as_ref().map_or(Value::Null, |value| serde_json::from_slice(value).unwrap());
            if key.contains("DELETE_SUBJECT") {
                // Ours also covers versions that were deleted before. The loaded states show that both mean the same.
                value["version"].take();
            }
            (key, value)
        });
        entries.filter(|(key, _)| !key.contains("NOOP")).collect()
    };
    let (ours, theirs) = (comparable(ours), comparable(theirs));
    match (0..ours.len().max(theirs.len())).find(|&index| ours.get(index) != theirs.get(index)) {
        Some(index) => {
            let show = |entry: Option<&(String, Value)>| entry.map(|(key, value)| format!("{key} {value}"));
            let [theirs, ours] = [&theirs, &ours].map(|log| show(log.get(index)).unwrap_or_default());
            Err(format!("record {index}\n  Confluent: {theirs}\n  goatQ:     {ours}"))
        }
        None => Ok(()),
    }
}

#[test]
fn responses_and_records_equal_those_of_confluents_registry() {
    let lines = BufReader::new(GzDecoder::new(SEQUENCES)).lines();
    let sequences: Vec<Sequence> = lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
    let failure = |sequence: &Sequence| Some(format!("sequence {}, {}", sequence.number, sequence.replay().err()?));
    let failures: Vec<_> = sequences.iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "{}\n{} sequences differ", failures.join("\n"), failures.len());
    assert!(sequences.len() >= 300);
}
