//! A message as a record, and any record as a message. docs/reference/sqs.md has the table of headers.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use goatq_config::queue::headers::{self, QueueHeaders};
use goatq_protocol::record::{RecordHeader, RecordView};

use crate::error::{INVALID_PARAMETER, Result};
use crate::message_attributes::{self, Attribute, Attributes, BINARY, STRING};
use crate::queue::Queue;
use crate::text::as_text;

// No attribute can have these names, because of the colon.
pub(crate) const MESSAGE_ID: &str = headers::SQS_MESSAGE_ID;
pub(crate) const SENDER: &str = "sqs:sender";
pub(crate) const GROUP_ID: &str = "sqs:group-id";
pub(crate) const DEDUPLICATION_ID: &str = "sqs:deduplication-id";
pub(crate) const TRACE: &str = "sqs:trace";
const TYPES: &str = "sqs:types";

/// The attribute that marks a body in Base64.
const ENCODING: &str = "goatq.encoding";
pub(crate) const DEAD_LETTER_PREFIX: &str = "__dlq.errors.";
/// A Kafka record can have millions of headers.
const MAX_RECEIVED_ATTRIBUTES: usize = 100;
/// The limit on the headers that hold a message's own fields.
const MAX_FIELD_BYTES: usize = 8 << 10;

/// A record to append.
#[derive(Debug, Default)]
pub(crate) struct Outgoing {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Bytes,
    pub(crate) headers: Vec<RecordHeader>,
}

impl Outgoing {
    pub(crate) fn add(&mut self, name: &'static str, value: impl Into<Bytes>) {
        self.headers.push(RecordHeader { key: Bytes::from_static(name.as_bytes()), value: Some(value.into()) });
    }

    /// Keeps the record from the other queues on a shared topic.
    pub(crate) fn address_to(&mut self, queue: &Queue) {
        if queue.topic != queue.name {
            self.add(headers::GROUP, queue.name.as_bytes().clone());
        }
    }

    pub(crate) fn add_attributes(&mut self, attributes: Attributes, now_ms: i64) -> Result<()> {
        let mut types = BTreeMap::new();
        for (name, Attribute { data_type, value }) in attributes {
            check_header(&name, &value, now_ms)?;
            types.extend((data_type != STRING).then(|| (name.clone(), data_type)));
            self.headers.push(RecordHeader { key: name.into(), value: Some(value) });
        }
        if !types.is_empty() {
            self.add(TYPES, serde_json::json!(types).to_string());
        }
        Ok(())
    }
}

/// Returns whether a header belongs to the broker, and is therefore no attribute.
fn is_reserved(name: &str) -> bool {
    [headers::DELAY, headers::MESSAGE_ID, headers::GROUP, ENCODING].contains(&name)
        || name.starts_with(DEAD_LETTER_PREFIX)
}

/// Refuses for one message what the partition's leader would refuse for a whole batch.
fn check_header(name: &str, value: &[u8], now_ms: i64) -> Result<()> {
    let malformed = || QueueHeaders::parse([(name.as_bytes(), Some(value))].into_iter(), now_ms).malformed;
    let problem = is_reserved(name)
        .then(|| format!("The message attribute name '{name}' is reserved."))
        .or_else(|| headers::misspelled(name.as_bytes()))
        .or_else(|| malformed().map(|error| error.to_string()));
    problem.map_or(Ok(()), |problem| Err(INVALID_PARAMETER.because(problem)))
}

/// Returns a header that holds one of a message's own fields.
pub(crate) fn field<'a>(record: &'a RecordView, name: &str) -> Option<&'a str> {
    headers::last(record.headers(), name).filter(|value| (1..=MAX_FIELD_BYTES).contains(&value.len())).and_then(as_text)
}

/// Returns a record's body, and the attributes that are wanted or that the body needs.
pub(crate) fn content(record: &RecordView, is_wanted: impl Fn(&str) -> bool) -> (String, Attributes) {
    let types = field(record, TYPES).and_then(|json| serde_json::from_str::<BTreeMap<String, String>>(json).ok());
    let mut attributes = Attributes::new();
    for (name, value) in record.headers() {
        let (Ok(name), Some(value @ [_, ..])) = (str::from_utf8(name), value) else { continue };
        let has_room = attributes.len() < MAX_RECEIVED_ATTRIBUTES || attributes.contains_key(name);
        if has_room && message_attributes::is_name(name) && !is_reserved(name) && is_wanted(name) {
            let is_text = as_text(value).is_some();
            let fits = |it: &&str| message_attributes::base_type(it).is_some_and(|base| is_text || base == BINARY);
            let declared = types.as_ref().and_then(|types| types.get(name)).map(String::as_str).filter(fits);
            let data_type = declared.unwrap_or(if is_text { STRING } else { BINARY }).to_owned();
            attributes.insert(name.to_owned(), Attribute { data_type, value: Bytes::copy_from_slice(value) });
        }
    }
    let value = record.value.as_deref().unwrap_or_default();
    if let Some(text) = as_text(value) {
        return (text.to_owned(), attributes);
    }
    attributes.insert(ENCODING.to_owned(), Attribute { data_type: STRING.to_owned(), value: "base64".into() });
    (STANDARD.encode(value), attributes)
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, Limits, NewRecord};
    use serde_json::json;

    use super::*;

    fn stored(Outgoing { value, headers, .. }: &Outgoing) -> RecordView {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(NewRecord { timestamp: 0, key: None, value: Some(value), headers }).unwrap();
        builder.build_batch().unwrap().views(Limits::default(), usize::MAX).next().unwrap().unwrap()
    }

    fn attributes(json: serde_json::Value) -> Attributes {
        message_attributes::parse(serde_json::from_value(json).unwrap()).unwrap()
    }

    #[test]
    fn attributes_keep_their_types() {
        let sent = attributes(json!({
            "count": { "DataType": "Number.int", "StringValue": "7" },
            "plain": { "DataType": "String", "StringValue": "é" },
            "raw": { "DataType": "Binary", "BinaryValue": "dGV4dA==" },
        }));
        let mut record = Outgoing { value: "body".into(), ..Outgoing::default() };
        record.add_attributes(sent.clone(), 0).unwrap();
        record.add(headers::DELAY, "5");
        record.add(SENDER, "User:ada");
        assert_eq!(content(&stored(&record), |_| true), ("body".to_owned(), sent));
    }

    #[test]
    fn bytes_that_are_not_text_arrive_marked() {
        let mut record = Outgoing { value: Bytes::from_static(b"\0\x01"), ..Outgoing::default() };
        record.add("id", &b"\xff"[..]);
        record.add(TYPES, r#"{"id":"Number"}"#);
        record.add("empty", "");
        record.add("no name", "x");
        let marker = json!({ "DataType": "String", "StringValue": "base64" });
        let all = json!({ "id": { "DataType": "Binary", "BinaryValue": "/w==" }, ENCODING: marker });
        assert_eq!(content(&stored(&record), |_| true), ("AAE=".to_owned(), attributes(all)));
        assert_eq!(content(&stored(&record), |_| false).1, attributes(json!({ ENCODING: marker })));
    }

    #[test]
    fn an_attribute_cannot_pose_as_a_header_of_the_broker() {
        for name in ["goatq-group", "__dlq.errors.offset", "goatq-priorty", "goatq-priority"] {
            let sent = attributes(json!({ name: { "DataType": "String", "StringValue": "high" } }));
            assert_eq!(Outgoing::default().add_attributes(sent, 0).unwrap_err().kind, INVALID_PARAMETER, "{name}");
        }
    }
}
