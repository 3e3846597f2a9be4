//! Applies or refuses an edit of the decoded fields in a line of `produce --from-json`.
//!
//! With `--encode`, `produce` writes `value_json` in place of the encoded bytes. Otherwise it writes those bytes, and
//! would lose an edit of `value_json`. Nothing shows which of two fields that disagree was edited, so it refuses them.
//! `--value-type` and `value_text` work alike.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};
use goatq_admin::Admin;
use goatq_admin::consume::ConsumedRecord;
use goatq_admin::produce::NewRecord;
use goatq_admin::schemas::codec::{Decoded, Decoder, Part};
use goatq_filter::data_type::{DataType, DataTypes};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value};

use crate::table::escape;

pub(super) struct EditCheck<'a> {
    decoder: Decoder<'a>,
    /// The parts that the command encodes.
    encoded: Vec<Part>,
    types: DataTypes,
    /// The parts that have had their warning.
    unchecked: Vec<Part>,
}

impl<'a> EditCheck<'a> {
    pub(super) fn new(admin: &'a Admin, topic: &str, encoded: Vec<Part>, types: DataTypes) -> Self {
        Self { decoder: Decoder::new(admin, topic), encoded, types, unchecked: Vec::new() }
    }

    /// `fields` are those that `consume --decode` has added to the record in `line`.
    pub(super) async fn apply(
        &mut self,
        new: &mut NewRecord,
        fields: &Map<String, Value>,
        line: &[u8],
    ) -> anyhow::Result<()> {
        if fields.is_empty() {
            return Ok(());
        }
        let key = new.key.clone();
        let value = new.value.clone();
        let headers = new.headers.clone();
        let record = ConsumedRecord { partition: 0, offset: 0, timestamp: 0, key, value, headers, transaction: None };
        for part in [Part::Key, Part::Value] {
            self.apply_text(new, part, fields)?;
            let id = fields.get(&format!("{part}_schema_id")).filter(|id| !id.is_null());
            let was_decoded = id.is_some() && !fields.contains_key(&format!("{part}_error"));
            // `jq '{value, value_json}'` makes a null of a missing field.
            let json = fields.get(&format!("{part}_json")).filter(|json| was_decoded || !json.is_null());
            if let Some(json) = json.filter(|_| self.encoded.contains(&part)) {
                if is_encoded(&record, part) {
                    self.check_rounding(&record, part, json).await?;
                    take_json(new, part, line)?;
                    continue;
                }
                // The user has replaced the encoded bytes with the JSON to write.
                if was_decoded && part.framed(&record).is_none() {
                    continue;
                }
            }
            if let (Some(id), Some(framed)) = (id, part.framed(&record)) {
                ensure!(
                    id.as_str().map_or_else(|| id.to_string(), str::to_owned) == framed.id.to_string(),
                    "{part}_schema_id is {id}, but the {part} has schema {}; delete the field, or {}",
                    framed.id,
                    remedy(&record, part)
                );
            }
            if let Some(json) = json {
                self.check_json(&record, part, json, was_decoded).await?;
            }
        }
        Ok(())
    }

    /// Puts the part's text in its place if the command has a type for it. Otherwise the two must agree.
    fn apply_text(&self, new: &mut NewRecord, part: Part, fields: &Map<String, Value>) -> anyhow::Result<()> {
        let field = |name: &str| fields.get(&format!("{part}_{name}")).filter(|field| !field.is_null());
        // A null part stays null: the user has made a tombstone of the record.
        let Some((text, bytes)) = field("text").zip(new.part_mut(part).as_mut()) else { return Ok(()) };
        let text = text.as_str().map_or_else(|| text.to_string(), str::to_owned);
        let named = field("type").map(|name| serde_json::from_value::<DataType>(name.clone())).transpose()?;
        let data_type = named.or(self.types.of(part));
        let data_type = data_type.with_context(|| format!("the line has {part}_text, but no {part}_type"))?;
        let original = data_type.decode(bytes);
        let original = original.with_context(|| format!("to write a {part} of another type, delete {part}_text"))?;
        if self.types.of(part).is_some() {
            *bytes = text.into();
        } else if original != text {
            bail!("{part}_text differs from {part}; delete {part}_text, or write it with --{part}-type {data_type}");
        }
        Ok(())
    }

    async fn check_json(
        &mut self,
        record: &ConsumedRecord,
        part: Part,
        json: &Value,
        was_decoded: bool,
    ) -> anyhow::Result<()> {
        let is_same = |text: &[u8]| serde_json::from_slice(text).is_ok_and(|original| is_unedited(&original, json));
        let Some(bytes) = part.of(record) else {
            // The user has made a tombstone of the record.
            ensure!(was_decoded, "the line has {part}_json, but its {part} is null; {}", remedy(record, part));
            return Ok(());
        };
        if is_same(bytes) {
            return Ok(());
        }
        let obstacle = match self.decoder.decode(record, part).await {
            Some(Decoded { json: Some(original), .. }) if is_same(original.as_bytes()) => return Ok(()),
            Some(Decoded { error: Some(error), .. }) if was_decoded => error.message,
            None if was_decoded => "it has no schema id".to_owned(),
            _ => bail!(
                "{part}_json differs from {part}; to write {part}, delete {part}_json; to write {part}_json, {}",
                remedy(record, part)
            ),
        };
        self.warn(part, &obstacle, &format!("an edit of {part}_json has no effect on it"));
        Ok(())
    }

    /// Fails if a tool has rounded a 64-bit number on its way.
    async fn check_rounding(&mut self, record: &ConsumedRecord, part: Part, json: &Value) -> anyhow::Result<()> {
        let given = large_numbers(json);
        if !given.iter().copied().any(is_double) {
            return Ok(());
        }
        let decoded = self.decoder.decode(record, part).await;
        let Some(original) = decoded.as_ref().and_then(|decoded| decoded.json.as_deref()) else {
            let obstacle = decoded.and_then(|it| it.error).map_or("it has no schema id".to_owned(), |it| it.message);
            self.warn(part, &obstacle, "its 64-bit numbers are unchecked; jq before 1.7 rounds them");
            return Ok(());
        };
        let original: Value = serde_json::from_str(original)?;
        for lost in large_numbers(&original).into_iter().filter(|number| number.as_i128().is_some()) {
            if let Some(rounded) = given.iter().find(|number| lost.as_f64() == number.as_f64() && is_double(number)) {
                ensure!(
                    given.contains(&lost),
                    "{part}_json has {rounded} for {lost}; edit with a tool that keeps 64-bit numbers, such as jq 1.7"
                );
            }
        }
        Ok(())
    }

    fn warn(&mut self, part: Part, obstacle: &str, consequence: &str) {
        if !self.unchecked.contains(&part) {
            self.unchecked.push(part);
            eprintln!("warning: cannot decode a {part} ({}), so {consequence}", escape(obstacle));
        }
    }
}

/// Whether the part has bytes other than JSON text.
fn is_encoded(record: &ConsumedRecord, part: Part) -> bool {
    part.of(record).is_some_and(|bytes| serde_json::from_slice::<&RawValue>(bytes).is_err())
}

/// Replaces the part with its decoded field. It copies the text, because parsing would reorder and round.
fn take_json(record: &mut NewRecord, part: Part, line: &[u8]) -> anyhow::Result<()> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(line)?;
    let json = fields.get(&format!("{part}_json")).map(|json| json.get().to_owned().into());
    *record.part_mut(part) = json;
    // The header would hide the schema id that the encoder writes.
    record.headers.retain(|(name, _)| name != part.schema_header());
    Ok(())
}

fn remedy(record: &ConsumedRecord, part: Part) -> String {
    match is_encoded(record, part) {
        true => format!("pass --encode={part}"),
        false => format!("put the text of {part}_json into {part}, and pass --encode={part}"),
    }
}

/// Returns the numbers that are too large for a double to tell them from their neighbors.
fn large_numbers(json: &Value) -> Vec<&Number> {
    const MIN: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
    match json {
        Value::Number(number) if number.as_f64().is_some_and(|number| number.abs() >= MIN) => vec![number],
        Value::Array(values) => values.iter().flat_map(large_numbers).collect(),
        Value::Object(fields) => fields.values().flat_map(large_numbers).collect(),
        _ => Vec::new(),
    }
}

/// Compares JSON that may have passed through a tool that reorders fields and reads numbers as doubles.
fn is_unedited(original: &Value, given: &Value) -> bool {
    match (original, given) {
        (Value::Number(original), Value::Number(given)) => {
            original == given || (original.as_f64() == given.as_f64() && is_double(given))
        }
        (Value::Array(original), Value::Array(given)) => {
            original.len() == given.len() && original.iter().zip(given).all(|(one, other)| is_unedited(one, other))
        }
        (Value::Object(original), Value::Object(given)) => {
            original.len() == given.len()
                && original.iter().all(|(name, one)| given.get(name).is_some_and(|other| is_unedited(one, other)))
        }
        _ => original == given,
    }
}

/// Returns whether a tool could print a double as this number.
fn is_double(number: &Number) -> bool {
    let Some((integer, double)) = number.as_i128().zip(number.as_f64()) else { return true };
    double as i128 == integer || double.to_string() == integer.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_and_reordering_are_no_edits() {
        for (original, given, expected) in [
            (r#"{"a":1.0,"b":[2]}"#, r#"{"b":[2.0],"a":1}"#, true),
            ("1234567890123456789", "1234567890123456800", true),
            ("1234567890123456789", "1234567890123456790", false),
            (r#"{"a":1,"b":null}"#, r#"{"a":1}"#, false),
            (r#"{"a":1}"#, r#"{"a":1,"b":2}"#, false),
            ("[1,2]", "[1]", false),
            ("1", r#""1""#, false),
        ] {
            let parse = |text| serde_json::from_str::<Value>(text).unwrap();
            assert_eq!(is_unedited(&parse(original), &parse(given)), expected, "{original} {given}");
        }
    }
}
