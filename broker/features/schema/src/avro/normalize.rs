//! What `normalize=true` does to properties and defaults.

use super::decimal::Decimal;
use super::defaults::has_huge_integer;
use super::types::{Field, Id, Shape, Type, Types};
use crate::InvalidSchema;
use crate::document::{Document, Number, Object};

/// Java ignores the logical type of a type that selects a class.
const JAVA_CLASS_KEYS: [&str; 4] = ["avro.java.string", "java-class", "java-key-class", "java-element-class"];

/// Returns the properties that precede the sorted ones: those of a valid logical type.
pub(super) fn leading_keys(of: &Type) -> &'static [&'static str] {
    let text = |key| of.properties.get(key).and_then(Document::as_str);
    if JAVA_CLASS_KEYS.into_iter().any(|key| text(key).is_some()) {
        return &[];
    } else if let Some(decimal) = Decimal::of(of) {
        return if decimal.scale == 0 { &["logicalType", "precision"] } else { &["logicalType", "precision", "scale"] };
    }
    let logical = text("logicalType").unwrap_or("");
    let is_valid = match of.shape {
        Shape::Int => matches!(logical, "date" | "time-millis"),
        Shape::Long => {
            let instant = logical.strip_prefix("local-").unwrap_or(logical);
            logical == "time-micros" || matches!(instant, "timestamp-millis" | "timestamp-micros" | "timestamp-nanos")
        }
        Shape::Bytes => logical == "big-decimal",
        Shape::String | Shape::Fixed(16) => logical == "uuid",
        Shape::Fixed(12) => logical == "duration",
        _ => false,
    };
    if is_valid { &["logicalType"] } else { &[] }
}

pub(super) fn properties(properties: &Object, leading: &[&str]) -> Result<Object, InvalidSchema> {
    for (key, value) in properties.iter() {
        if has_huge_integer(value) {
            return Err(InvalidSchema(format!("property {key:?} has an integer beyond 64 bits; write it as a string")));
        } else if key.contains(|character| matches!(character, '"' | '\\' | ..' ')) {
            return Err(InvalidSchema(format!("the name of property {key:?} needs an escape in JSON; rename it")));
        }
    }
    let sorted = Document::Object(properties.clone()).sorted();
    let first = leading.iter().filter_map(|&key| Some((key, properties.get(key)?)));
    let all = first.chain(sorted.as_object().into_iter().flat_map(Object::iter));
    Ok(all.map(|(key, value)| (key, value.clone())).collect())
}

/// Returns the default as a value of the field's type. A union counts as its first branch, so a string or number that
/// belongs to a later branch is dropped.
pub(super) fn default(types: &Types, field: &Field) -> Result<Option<Document>, InvalidSchema> {
    let converted = match &field.default {
        Some(default) => convert(types, field.type_id, default),
        None if matches!(&types[field.type_id].shape, Shape::Union(branches) if branches.is_empty()) => {
            return Err(InvalidSchema(format!("the union of field {} is empty; add a branch", field.name)));
        }
        None => return Ok(None),
    };
    match converted {
        Ok(default) => Ok(Some(default.sorted())),
        Err(Misfit::Scalar) => Ok(None),
        Err(Misfit::Content) => Err(InvalidSchema(format!(
            "the default of field {} does not fit its type; in a union, put the default's branch first",
            field.name
        ))),
    }
}

enum Misfit {
    /// The value is a string or number of another type.
    Scalar,
    /// Something within the value does not fit.
    Content,
}

fn convert(types: &Types, id: Id, value: &Document) -> Result<Document, Misfit> {
    let inner = |id, value| convert(types, id, value).map_err(|_| Misfit::Content);
    match (&types[id].shape, value) {
        (Shape::Union(branches), _) => convert(types, *branches.first().ok_or(Misfit::Content)?, value),
        (_, Document::Null | Document::Bool(_)) | (Shape::String | Shape::Enum(_), Document::String(_)) => {
            Ok(value.clone())
        }
        (Shape::Bytes | Shape::Fixed(_), Document::String(text)) => {
            Ok(Document::String(text.replace(|character| character > '\u{ff}', "?")))
        }
        (_, Document::String(_)) => Err(Misfit::Scalar),
        (shape, Document::Number(number)) if !has_huge_integer(value) => convert_number(shape, number),
        (_, Document::Number(_)) => Err(Misfit::Scalar),
        (Shape::Array(item), Document::Array(items)) => {
            items.iter().map(|value| inner(*item, value)).collect::<Result<_, _>>().map(Document::Array)
        }
        (Shape::Map(item), Document::Object(map)) => {
            let entries = map.iter().map(|(key, value)| Ok((key, inner(*item, value)?)));
            entries.collect::<Result<_, _>>().map(Document::Object)
        }
        (Shape::Record(record), Document::Object(object)) => {
            let type_of = |key| record.field(key).map(|field| field.type_id).ok_or(Misfit::Content);
            let entries = object.iter().map(|(key, value)| Ok((key, inner(type_of(key)?, value)?)));
            entries.collect::<Result<_, _>>().map(Document::Object)
        }
        (_, Document::Array(items)) if items.is_empty() => Ok(value.clone()),
        (_, Document::Object(_)) if !has_huge_integer(value) => Ok(value.clone()),
        _ => Err(Misfit::Content),
    }
}

fn convert_number(shape: &Shape, number: &Number) -> Result<Document, Misfit> {
    let double = number.as_i64().map_or(number.as_f64(), |integer| integer as f64);
    Ok(Document::Number(match shape {
        Shape::Int | Shape::Long if number.is_integer() => number.clone(),
        Shape::Float => (double as f32).into(),
        Shape::Double => double.into(),
        _ => return Err(Misfit::Scalar),
    }))
}
