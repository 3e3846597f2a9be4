//! A JSON value that keeps the order of keys and the text of numbers, and prints as Jackson does.
//!
//! `serde_json` keeps both only with features that would change every crate of the workspace.

mod number;
mod parse;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt::{self, Write};

pub(crate) use number::{Number, Numbers};
pub(crate) use parse::Syntax;

/// A JSON value. `Display` prints it on one line, with numbers as they were written.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Document {
    Null,
    Bool(bool),
    Number(Number),
    String(String),
    Array(Vec<Document>),
    Object(Object),
}

impl Document {
    /// Returns the member of an object, or `None` if this is no object.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.as_object()?.get(key)
    }

    pub(crate) fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    pub(crate) fn as_number(&self) -> Option<&Number> {
        if let Self::Number(number) = self { Some(number) } else { None }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(crate) fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub(crate) fn as_object(&self) -> Option<&Object> {
        if let Self::Object(object) = self { Some(object) } else { None }
    }

    /// Returns the kind of value for a message, such as "an array".
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::String(_) => "a string",
            Self::Array(_) => "an array",
            Self::Object(_) => "an object",
        }
    }

    /// Returns a copy in which every object has its keys in the order of Java's strings.
    pub(crate) fn sorted(&self) -> Self {
        match self {
            Self::Array(items) => Self::Array(items.iter().map(Self::sorted).collect()),
            Self::Object(object) => {
                let mut members: Vec<_> = object.iter().collect();
                members.sort_by(|(left, _), (right, _)| left.encode_utf16().cmp(right.encode_utf16()));
                Self::Object(members.into_iter().map(|(key, value)| (key, value.sorted())).collect())
            }
            scalar => scalar.clone(),
        }
    }

    /// Returns a measure of the work of reading the value: one for each value in it, and more for long text.
    pub(crate) fn weight(&self) -> usize {
        const BYTES_PER_UNIT: usize = 64;
        1 + match self {
            Self::String(text) => text.len() / BYTES_PER_UNIT,
            Self::Array(items) => items.iter().map(Self::weight).sum(),
            Self::Object(object) => object.iter().map(|(key, value)| key.len() / BYTES_PER_UNIT + value.weight()).sum(),
            _ => 0,
        }
    }

    /// Prints the value without white space.
    pub(crate) fn print(&self, numbers: Numbers) -> String {
        Printed(self, numbers).to_string()
    }
}

impl From<&str> for Document {
    fn from(text: &str) -> Self {
        Self::String(text.into())
    }
}

impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Printed(self, Numbers::AsWritten).fmt(f)
    }
}

/// The members of an object, in the order in which their keys first appeared. Equality ignores that order.
#[derive(Debug, Clone, Default)]
pub(crate) struct Object {
    members: Vec<(String, Document)>,
    positions: BTreeMap<String, usize>,
}

impl Object {
    pub(crate) fn get(&self, key: &str) -> Option<&Document> {
        self.positions.get(key).map(|&position| &self.members[position].1)
    }

    /// Adds a member. A repeated key keeps its first position and takes the last value, as in Jackson.
    pub(crate) fn insert(&mut self, key: impl Into<String>, value: Document) {
        let key = key.into();
        if let Some(&position) = self.positions.get(&key) {
            self.members[position].1 = value;
        } else {
            self.positions.insert(key.clone(), self.members.len());
            self.members.push((key, value));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Document)> {
        self.members.iter().map(|(key, value)| (key.as_str(), value))
    }

    pub(crate) fn len(&self) -> usize {
        self.members.len()
    }
}

impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|(key, value)| other.get(key) == Some(value))
    }
}

impl<K: Into<String>> FromIterator<(K, Document)> for Object {
    fn from_iter<I: IntoIterator<Item = (K, Document)>>(members: I) -> Self {
        let mut object = Self::default();
        for (key, value) in members {
            object.insert(key, value);
        }
        object
    }
}

struct Printed<'a>(&'a Document, Numbers);

impl fmt::Display for Printed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(document, numbers) = *self;
        let separator = |index| if index == 0 { "" } else { "," };
        match document {
            Document::Null => f.write_str("null"),
            Document::Bool(value) => write!(f, "{value}"),
            Document::Number(number) => f.write_str(&number.print(numbers)),
            Document::String(text) => Quoted(text).fmt(f),
            Document::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{}", separator(index), Self(item, numbers))?;
                }
                f.write_char(']')
            }
            Document::Object(object) => {
                f.write_char('{')?;
                for (index, (key, value)) in object.iter().enumerate() {
                    write!(f, "{}{}:{}", separator(index), Quoted(key), Self(value, numbers))?;
                }
                f.write_char('}')
            }
        }
    }
}

/// Displays text as a JSON string with Jackson's escapes.
pub(crate) struct Quoted<'a>(pub(crate) &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        for character in self.0.chars() {
            match character {
                '"' => f.write_str("\\\"")?,
                '\\' => f.write_str("\\\\")?,
                '\u{8}' => f.write_str("\\b")?,
                '\u{c}' => f.write_str("\\f")?,
                '\n' => f.write_str("\\n")?,
                '\r' => f.write_str("\\r")?,
                '\t' => f.write_str("\\t")?,
                ..' ' => write!(f, "\\u{:04X}", u32::from(character))?,
                _ => f.write_char(character)?,
            }
        }
        f.write_char('"')
    }
}
