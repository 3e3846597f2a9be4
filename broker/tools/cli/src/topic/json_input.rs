//! `goatq topic produce --from-json`: records as `consume --json` prints them.

use anyhow::{Context, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use goatq_admin::produce::{NewRecord, RecordInput};
use serde::Deserialize;
use serde_json::{Map, Value};

/// What `consume`, `queue receive` and the HTTP API give besides the record itself.
const IGNORED_FIELDS: [&str; 4] = ["topic", "offset", "delivery_count", "transaction"];
/// What `consume --decode`, `--key-type` and `--value-type` add.
const DECODED_FIELDS: [&str; 10] = [
    "key_schema_id",
    "key_json",
    "key_error",
    "value_schema_id",
    "value_json",
    "value_error",
    "key_type",
    "key_text",
    "value_type",
    "value_text",
];

#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields, expecting = r#"a key or value must be null, a string or {"base64": "..."}"#)]
enum Payload {
    Text(String),
    Binary { base64: String },
}

fn bytes(payload: Option<Payload>) -> anyhow::Result<Option<Bytes>> {
    Ok(match payload {
        None => None,
        Some(Payload::Text(text)) => Some(text.into()),
        Some(Payload::Binary { base64 }) => Some(BASE64.decode(base64).context("invalid base64")?.into()),
    })
}

/// Parses one line into its record and its decoded fields. A record without a timestamp gets `now_ms`.
pub(super) fn parse(line: &[u8], now_ms: i64) -> anyhow::Result<(NewRecord, Map<String, Value>)> {
    let mut fields: Map<String, Value> =
        serde_json::from_slice(line).context("expected one JSON object per line, as `consume --json` prints")?;
    fields.retain(|name, _| !IGNORED_FIELDS.contains(&name.as_str()));
    let decoded = DECODED_FIELDS.iter().filter_map(|name| fields.remove_entry(*name)).collect();
    // Other JSON would become a record without a value, which deletes its key from a compacted topic.
    ensure!(
        fields.contains_key("value"),
        "the object has no field \"value\"; leave out --from-json to write it as it is"
    );
    let RecordInput { partition, timestamp, key, value, headers } = serde_json::from_value(fields.into())?;
    let timestamp = match timestamp {
        None | Some(-1) => now_ms,
        Some(negative @ ..0) => bail!("timestamp {negative} is negative"),
        Some(timestamp) => timestamp,
    };
    let headers = headers.into_iter().map(|header| Ok((header.key, bytes(header.value)?)));
    let headers = headers.collect::<anyhow::Result<_>>()?;
    Ok((NewRecord { partition, timestamp, key: bytes(key)?, value: bytes(value)?, headers }, decoded))
}
