//! Encodes and produces records, and sends stored ones again.

use std::collections::BTreeMap;

use axum::Json;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use goatq_admin::produce::{Header, NewRecord, RecordInput};
use goatq_admin::resend::Resend;
use goatq_admin::schemas::codec::{Encoder, Part};
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_filter::data_type::DataType;
use serde::{Deserialize, Deserializer};
use serde_json::json;

use super::call::{Call, invalid, json};
use super::records::MAX_RECORDS;
use crate::server::http::error::{Result, status};

/// Bounds the keys and values of one call after encoding. A schema's defaults can make them larger than the request.
const MAX_ENCODED_BYTES: usize = 16 << 20;

#[derive(Deserialize)]
#[serde(
    untagged,
    expecting = r#"a key or value must be null, a string, {"base64": "..."}, {"json": "..."} or {text, type}"#
)]
enum Payload {
    Text(String),
    Binary { base64: String },
    Json(JsonPayload),
    Typed { text: String, r#type: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonPayload {
    json: String,
    subject: Option<String>,
    version: Option<i32>,
    id: Option<i32>,
    message: Option<String>,
}

/// What is absent stays as in the original.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResendRequest {
    from: Origin,
    #[serde(default, deserialize_with = "present")]
    key: Option<Option<Payload>>,
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<Payload>>,
    #[serde(default)]
    headers: Vec<Header<Payload>>,
    #[serde(default)]
    remove_headers: Vec<String>,
    partition: Option<i32>,
    #[serde(default)]
    keep_timestamp: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Origin {
    topic: String,
    partition: i32,
    offset: i64,
    /// Tells the shown record from one that has taken its offset, as in a new topic of the same name.
    timestamp: Option<i64>,
}

/// Tells a null field from an absent one.
fn present<'de, D: Deserializer<'de>>(field: D) -> std::result::Result<Option<Option<Payload>>, D::Error> {
    Option::deserialize(field).map(Some)
}

/// The subject, version and id that a payload asks for.
type Choice = (String, Option<i32>, Option<i32>);

/// Converts the records of one call.
struct Conversion<'a> {
    admin: &'a Admin,
    topic: &'a str,
    /// The latest schema of each part, which the next record probably uses too.
    encoders: BTreeMap<Part, (Choice, Encoder)>,
    encoded_bytes: usize,
}

impl Conversion<'_> {
    async fn record(&mut self, input: RecordInput<Payload>, now_ms: i64) -> goatq_admin::Result<NewRecord> {
        let timestamp = input.timestamp.unwrap_or(now_ms);
        if timestamp < 0 {
            return Err(refusal(format!("timestamp {timestamp} is negative")));
        }
        let key = self.bytes(input.key, Some(Part::Key)).await?;
        let value = self.bytes(input.value, Some(Part::Value)).await?;
        let headers = self.headers(input.headers).await?;
        Ok(NewRecord { partition: input.partition, timestamp, key, value, headers })
    }

    async fn headers(&mut self, inputs: Vec<Header<Payload>>) -> goatq_admin::Result<Vec<(String, Option<Bytes>)>> {
        let mut headers = Vec::new();
        for header in inputs {
            headers.push((header.key, self.bytes(header.value, None).await?));
        }
        Ok(headers)
    }

    /// JSON that selects no schema gets that of the original.
    async fn replace(
        &mut self,
        resend: &mut Resend<'_>,
        part: Part,
        payload: Option<Payload>,
    ) -> goatq_admin::Result<()> {
        match payload {
            Some(Payload::Json(JsonPayload { json, subject: None, version: None, id: None, message: None }))
                if part.framed(&resend.original).is_some() =>
            {
                resend.set_json(part, &json).await?
            }
            Some(Payload::Json(payload)) => resend.set_with_schema_id(part, self.encode(payload, part).await?),
            payload => resend.set(part, self.bytes(payload, Some(part)).await?),
        }
        Ok(())
    }

    /// `part` is `None` for a header's value.
    async fn bytes(&mut self, payload: Option<Payload>, part: Option<Part>) -> goatq_admin::Result<Option<Bytes>> {
        let bytes = match (payload, part) {
            (None, _) => return Ok(None),
            (Some(Payload::Text(text)), _) => text.into(),
            (Some(Payload::Binary { base64 }), _) => {
                BASE64.decode(base64).map_err(|error| refusal(format!("invalid base64: {error}")))?.into()
            }
            (Some(Payload::Typed { text, r#type }), _) => r#type.parse::<DataType>().map_err(refusal)?.encode(&text)?,
            (Some(Payload::Json(payload)), Some(part)) => {
                let encoded = self.encode(payload, part).await;
                encoded.map_err(|error| error.about(format_args!("cannot encode the {part}")))?
            }
            (Some(Payload::Json(_)), None) => return Err(refusal("headers have no schemas; send text or base64")),
        };
        Ok(Some(bytes))
    }

    async fn encode(&mut self, payload: JsonPayload, part: Part) -> goatq_admin::Result<Bytes> {
        let JsonPayload { json, subject, version, id, message } = payload;
        let choice = (subject.unwrap_or_else(|| part.subject(self.topic)), version, id);
        let encoder = match self.encoders.remove(&part) {
            Some((latest, encoder)) if latest == choice => encoder,
            _ => Encoder::fetch(self.admin, choice.0.clone(), version, id).await?,
        };
        let bytes = encoder.encode(&json, message.as_deref())?;
        self.encoders.insert(part, (choice, encoder));
        self.encoded_bytes += bytes.len();
        if self.encoded_bytes > MAX_ENCODED_BYTES {
            return Err(refusal(format!("the encoded records exceed {MAX_ENCODED_BYTES} bytes; send fewer at a time")));
        }
        Ok(bytes)
    }
}

fn refusal(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}

pub(super) async fn produce(call: &Call) -> Result<Response> {
    let (inputs, topic): (Vec<RecordInput<Payload>>, _) = (call.body()?, call.parameter("topic")?);
    let count = inputs.len();
    if count > MAX_RECORDS {
        return Err(invalid(format!("the request has {count} records; the limit is {MAX_RECORDS}")));
    }
    let blame = |error: AdminError, index: Option<usize>| match index {
        Some(index) if count > 1 => error.about(format_args!("record {} of {count}", index + 1)),
        _ => error,
    };
    let now_ms = call.user.node.clock.wall_ms();
    let mut conversion = Conversion { admin: &call.admin, topic, encoders: BTreeMap::new(), encoded_bytes: 0 };
    let mut records = Vec::new();
    for (index, input) in inputs.into_iter().enumerate() {
        records.push(conversion.record(input, now_ms).await.map_err(|error| blame(error, Some(index)))?);
    }
    let mut producer = call.admin.producer(topic, false).await?;
    let error = match producer.send(&records).await {
        Ok(produced) => return json(Ok(produced)),
        Err(error) => error,
    };
    let index = producer.refused_record(&error);
    let mut error = blame(error, index);
    let stored = producer.written().iter().flatten().count();
    if stored > 0 {
        error = error.about(format_args!("stored {stored} of {count} records, but not the others"));
    }
    Ok((status(error.kind), Json(json!({ "error": error, "written": producer.written() }))).into_response())
}

/// Reads the original as the user, so a record of any size needs only a small request.
pub(super) async fn resend(call: &Call) -> Result<Response> {
    let ResendRequest { from, key, value, headers, remove_headers, partition, keep_timestamp } = call.body()?;
    let topic = call.parameter("topic")?;
    let mut resend = call.admin.begin_resend(&from.topic, from.partition, from.offset).await?;
    if from.timestamp.is_some_and(|timestamp| timestamp != resend.original.timestamp) {
        let message = format!("offset {} holds another record now; read the topic again", from.offset);
        return Err(AdminError::new(ErrorKind::Conflict, message).into());
    }
    let mut conversion = Conversion { admin: &call.admin, topic, encoders: BTreeMap::new(), encoded_bytes: 0 };
    for (part, payload) in [(Part::Key, key), (Part::Value, value)] {
        if let Some(payload) = payload {
            conversion.replace(&mut resend, part, payload).await?;
        }
    }
    resend.edit_headers(&remove_headers, conversion.headers(headers).await?)?;
    let timestamp = if keep_timestamp { resend.original.timestamp } else { call.user.node.clock.wall_ms() };
    let caution = resend.caution();
    let mut resent = resend.send(topic, partition, timestamp).await?;
    resent.warning = caution.into_iter().chain(resent.warning).reduce(|first, second| format!("{first}; {second}"));
    json(Ok(resent))
}
