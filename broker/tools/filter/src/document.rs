//! Turns a record into the JSON object that an expression sees.

use std::collections::{BTreeMap, BTreeSet};

use goatq_schema::View;
use serde_json::{Map, Value};

use super::syntax::{Expression, blank_strings};
use super::views::ChangedView;
use super::{Candidate, invalid};
use goatq_admin::Result;
use goatq_admin::schemas::codec::Part;

pub(super) const FIELDS: [&str; 6] = ["key", "value", "headers", "partition", "offset", "timestamp"];
const MAX_PART_BYTES: usize = 16 << 20;
/// Limits the values in a part, and the headers. A parsed value takes up to 700 bytes.
const MAX_VALUES: usize = 100_000;
const MAX_DEPTH: usize = 100;

/// Names the field with a part's whole text. The parser puts it where a filter uses the part as a string.
pub(super) fn text_field(part: Part) -> &'static str {
    if part == Part::Key { "KEY" } else { "VALUE" }
}

/// Leaves out what the expression does not read. Fails if a part that it reads has no JSON form within the limits.
pub(super) fn build(candidate: &Candidate, expression: &Expression) -> Result<Value> {
    let record = candidate.record;
    let content = |part: Part, as_text: bool| match part.of(record) {
        None => Ok(Value::Null),
        Some(_) if !as_text && !expression.reads_json(part) => Ok(Value::Bool(true)),
        Some(bytes) => content(candidate, part, bytes, &expression.paths, as_text).map_err(|error| error.about(part)),
    };
    let values = [
        content(Part::Key, false)?,
        content(Part::Value, false)?,
        if expression.reads_field("headers") { headers(candidate)? } else { Value::Null },
        record.partition.into(),
        record.offset.into(),
        record.timestamp.into(),
    ];
    let mut fields: Map<_, _> = FIELDS.into_iter().map(str::to_owned).zip(values).collect();
    for part in [Part::Key, Part::Value].into_iter().filter(|part| expression.reads_field(text_field(*part))) {
        fields.insert(text_field(part).to_owned(), content(part, true)?);
    }
    Ok(fields.into())
}

/// Identifies a value within a document.
pub(super) fn address(value: &Value) -> usize {
    std::ptr::from_ref(value).addr()
}

/// What a document does not show of its Protobuf and Avro values, by their addresses.
#[derive(Default)]
pub(super) struct Hidden {
    /// The fields that are not set.
    pub(super) defaults: BTreeSet<usize>,
    pub(super) enum_numbers: BTreeMap<usize, Value>,
    /// A part's whole text with its defaults, under each kind of name. The key ends with the pattern's index.
    pub(super) texts: BTreeMap<(usize, usize), Vec<String>>,
}

/// Returns only what the expression needs.
pub(super) fn hidden(candidate: &Candidate, expression: &Expression, document: &Value) -> Result<Hidden> {
    let paths = &expression.paths;
    let mut hidden = Hidden::default();
    for (part, encoded) in candidate.encoded.iter().filter(|(_, encoded)| encoded.has_enum_numbers()) {
        let bytes = part.of(candidate.record).unwrap_or_default();
        if expression.reads_json(*part) && paths.may_need_enum_numbers(document) {
            let numbered = content(candidate, *part, bytes, &ChangedView::EnumNumbers(paths), false)?;
            add_enum_numbers(&document[part.to_string()], &numbered, &mut hidden.enum_numbers);
        }
        // Beside a string such as '1', a part is its whole text, which may be an enum's name.
        if paths.compares_number
            && let Some(printed) = document.get(text_field(*part))
            && printed.as_str().is_some_and(starts_like_name)
            && let Ok(number) = encoded.json(Some(&ChangedView::EnumNumbers(paths)))?.parse::<i64>()
        {
            hidden.enum_numbers.insert(address(printed), number.into());
        }
        if !encoded.is_protobuf() {
            continue;
        }
        if expression.reads_json(*part) && paths.tests_presence {
            let set = content(candidate, *part, bytes, &ChangedView::NoDefaults(paths), false)?;
            add_surplus(&document[part.to_string()], Some(&set), &mut hidden.defaults);
        }
        let Some(printed) = document.get(text_field(*part)) else { continue };
        for (index, pattern) in expression.patterns.iter().enumerate() {
            let texts = hidden.texts.entry((address(printed), index)).or_default();
            for text in [encoded.json(Some(pattern))?, encoded.json(Some(&ChangedView::ProtoNames(pattern)))?] {
                check_length(&text)?;
                if text.starts_with('{') && printed.as_str() != Some(text.as_str()) && !texts.contains(&text) {
                    texts.push(text);
                }
            }
        }
    }
    Ok(hidden)
}

fn starts_like_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_alphabetic() || first == '_')
}

fn add_enum_numbers(named: &Value, numbered: &Value, numbers: &mut BTreeMap<usize, Value>) {
    if named.is_string() && numbered.is_number() {
        numbers.insert(address(named), numbered.clone());
    }
    for (name, value) in named.as_object().into_iter().flatten() {
        add_enum_numbers(value, &numbered[name], numbers);
    }
    for (index, value) in named.as_array().into_iter().flatten().enumerate() {
        add_enum_numbers(value, &numbered[index], numbers);
    }
}

/// Adds the address of each value in `all` that `set` lacks.
fn add_surplus(all: &Value, set: Option<&Value>, surplus: &mut BTreeSet<usize>) {
    let Some(set) = set else {
        surplus.insert(address(all));
        return;
    };
    for (name, value) in all.as_object().into_iter().flatten() {
        add_surplus(value, set.get(name), surplus);
    }
    for (index, value) in all.as_array().into_iter().flatten().enumerate() {
        add_surplus(value, set.get(index), surplus);
    }
}

/// The last header of a name counts.
fn headers(Candidate { record, .. }: &Candidate) -> Result<Value> {
    if record.headers.len() > MAX_VALUES {
        return Err(invalid(format!("it has more than {MAX_VALUES} headers")));
    }
    let mut headers = Map::new();
    for (name, value) in &record.headers {
        headers.insert(name.clone(), value.as_deref().map(String::from_utf8_lossy).into());
    }
    Ok(headers.into())
}

fn content(candidate: &Candidate, part: Part, bytes: &[u8], view: &dyn View, as_text: bool) -> Result<Value> {
    let data_type = candidate.types.of(part);
    let typed = data_type.map(|data_type| data_type.decode(bytes)).transpose()?;
    if let Some(data_type) = data_type
        && let Some(fields) = data_type.fields(bytes)?
    {
        return Ok(if as_text { typed.into() } else { fields });
    }
    // The whole text is the one that the user sees.
    let view = if as_text { None } else { Some(view) };
    let json = candidate.part(part).map(|encoded| encoded.json(view)).transpose()?;
    let json = json.as_deref();
    let text = json.or(typed.as_deref()).or_else(|| str::from_utf8(bytes).ok().filter(|text| !text.starts_with('\0')));
    let text =
        text.ok_or_else(|| invalid("it is binary, and names no schema of this cluster's registry; name its type"))?;
    check_length(text)?;
    let trimmed = goatq_text::encoding::without_mark(text).trim_start();
    // A key such as 123 stays text, which a filter can compare both with '123' and with 123.
    if json.is_none() && !trimmed.starts_with(['{', '[', '"']) {
        return Ok(text.into());
    }
    if as_text && !trimmed.starts_with('"') && json != Some("null") {
        return Ok(text.into());
    }
    check_size(trimmed)?;
    let is_object = trimmed.strip_prefix('{').is_some_and(|rest| rest.trim_start().starts_with('"'));
    match serde_json::from_str(trimmed) {
        Ok(value) => Ok(value),
        Err(error) if is_object || json.is_some() => Err(invalid(format!("invalid JSON: {error}"))),
        Err(_) => Ok(text.into()),
    }
}

fn check_length(text: &str) -> Result<()> {
    if text.len() > MAX_PART_BYTES {
        return Err(invalid(format!("it has {} bytes; a filter reads up to {MAX_PART_BYTES}", text.len())));
    }
    Ok(())
}

fn check_size(json: &str) -> Result<()> {
    let mut values = 0;
    let mut depth = 0_usize;
    for byte in blank_strings(json, b"\"") {
        match byte {
            b',' => values += 1,
            b'[' | b'{' => (values, depth) = (values + 1, depth + 1),
            b']' | b'}' => depth = depth.saturating_sub(1),
            _ => continue,
        }
        if values > MAX_VALUES || depth > MAX_DEPTH {
            return Err(invalid(format!("a filter reads JSON of up to {MAX_VALUES} values and {MAX_DEPTH} levels")));
        }
    }
    Ok(())
}
