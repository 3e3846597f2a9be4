//! JSON as Confluent's clients write it: null for an absent field, and numbers and strings in place of each other.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use crate::outcome::{Code, Refusal};

pub(crate) fn encode(value: &impl Serialize) -> String {
    // Serialization fails only for a map whose keys are no strings, and this crate has none.
    serde_json::to_string(value).unwrap_or_default()
}

/// Reads a request's body. serde_json refuses values nested deeper than 128 levels.
pub(crate) fn body<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    let body = goatq_text::encoding::bytes_without_mark(body).trim_ascii();
    match body {
        b"" | b"null" => Err(Refusal::new(Code::NoBody, "The request has no body; send a JSON object")),
        [b'{', ..] => serde_json::from_slice(body).map_err(|error| bad_body(&error)),
        _ => Err(bad_body(&"it must be a JSON object")),
    }
}

pub(crate) fn bad_body(reason: &dyn Display) -> Refusal {
    Refusal::new(Code::BadRequest, format!("The request's body is invalid: {reason}"))
}

pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(input)?.unwrap_or_default())
}

/// Reads a number or a boolean, with or without quotes.
pub(crate) fn scalar<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(input: D) -> Result<Option<T>, D::Error> {
    let text = Option::deserialize(input)?.map(scalar_text::<D::Error>).transpose()?;
    text.map(|text| text.parse().map_err(D::Error::custom)).transpose()
}

pub(crate) fn text_map<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, String>, D::Error> {
    let values: BTreeMap<String, Value> = or_default(input)?;
    values.into_iter().map(|(key, value)| Ok((key, scalar_text::<D::Error>(value)?))).collect()
}

fn scalar_text<E: Error>(value: Value) -> Result<String, E> {
    match value {
        Value::String(text) => Ok(text),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(E::custom("expected a string, a number or a boolean")),
    }
}

/// Returns the name that an enum's variant has in JSON.
pub(crate) fn name_of(variant: &impl Serialize) -> String {
    encode(variant).trim_matches('"').to_owned()
}

/// Returns the variant with this name, in either case.
pub(crate) fn variant<T: DeserializeOwned>(name: &str) -> Option<T> {
    serde_json::from_value(name.to_ascii_uppercase().into()).ok()
}
