//! Reads single keys of the objects in a schema.

use std::collections::BTreeSet;
use std::fmt::Display;

use super::{Parsed, Parser};
use crate::document::{Document, Object};

/// Avro reserves these keys in every type, and drops those that the type does not use.
pub(super) const TYPE_KEYS: [&str; 10] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "type", "values"];
pub(super) const FIELD_KEYS: [&str; 6] = ["aliases", "default", "doc", "name", "order", "type"];

impl Parser {
    pub(super) fn required<'a>(&self, object: &'a Object, key: &str, owner: &str) -> Parsed<&'a Document> {
        object.get(key).ok_or_else(|| self.invalid(format!("{owner} needs {key:?}")))
    }

    pub(super) fn required_text<'a>(&self, object: &'a Object, key: &str, owner: impl Display) -> Parsed<&'a str> {
        text(object, key).ok_or_else(|| self.invalid(format!("{owner} needs {key:?}, a string")))
    }

    pub(super) fn required_array<'a>(&self, object: &'a Object, key: &str, owner: &str) -> Parsed<&'a [Document]> {
        object
            .get(key)
            .and_then(Document::as_array)
            .ok_or_else(|| self.invalid(format!("{owner} needs {key:?}, an array")))
    }

    pub(super) fn aliases<'a>(&self, object: &'a Object) -> Parsed<Vec<&'a str>> {
        let Some(aliases) = object.get("aliases") else { return Ok(Vec::new()) };
        let aliases = aliases.as_array().and_then(|aliases| aliases.iter().map(Document::as_str).collect());
        aliases.ok_or_else(|| self.invalid("\"aliases\" must be an array of strings"))
    }

    pub(super) fn order(&self, field: &Object) -> Parsed<Option<&'static str>> {
        let Some(order) = field.get("order") else { return Ok(None) };
        match order.as_str().map(str::to_ascii_lowercase).as_deref() {
            Some("ascending") => Ok(None),
            Some("descending") => Ok(Some("descending")),
            Some("ignore") => Ok(Some("ignore")),
            _ => Err(self.invalid("\"order\" must be \"ascending\", \"descending\" or \"ignore\"")),
        }
    }
}

/// A value that is no string counts as absent.
pub(super) fn text<'a>(object: &'a Object, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str()
}

pub(super) fn properties(object: &Object, is_reserved: impl Fn(&str) -> bool) -> Object {
    object.iter().filter(|(key, _)| !is_reserved(key)).map(|(key, value)| (key, value.clone())).collect()
}

/// Keeps the first of equal items.
pub(super) fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}

/// Reads the decimal forms of Java's `Double.parseDouble`.
pub(super) fn java_double(text: &str) -> Option<f64> {
    let text = text.trim_matches(|character| character <= ' ');
    if matches!(text.trim_start_matches(['+', '-']), "NaN" | "Infinity") {
        return text.parse().ok();
    }
    let number = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    number.parse().ok().filter(|_| number.contains(|character: char| character.is_ascii_digit()))
}
