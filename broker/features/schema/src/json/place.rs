//! A value within a schema document, with the draft and the base URI that apply to it.

use std::fmt::Display;
use std::rc::Rc;

use super::brief;
use crate::InvalidSchema;
use crate::document::{Document, Number};

/// Bounds the memory of nested `$id`s, each of which extends the one around it.
pub(super) const MAX_URI_BYTES: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    V4,
    V6,
    V7,
    /// Drafts 2019-09 and 2020-12, which Confluent reads alike.
    Modern,
}

impl Draft {
    pub(super) fn declared_in(document: &Document) -> Option<Self> {
        let uri = document.get("$schema")?.as_str()?;
        let uri = uri.strip_prefix("https://").or_else(|| uri.strip_prefix("http://"))?;
        match uri.strip_prefix("json-schema.org/")?.trim_end_matches('#') {
            "draft-04/schema" | "schema" => Some(Self::V4),
            "draft-06/schema" => Some(Self::V6),
            "draft-07/schema" => Some(Self::V7),
            "draft/2019-09/schema" | "draft/2020-12/schema" => Some(Self::Modern),
            _ => None,
        }
    }

    pub(super) fn id_keyword(self) -> &'static str {
        if self == Self::V4 { "id" } else { "$id" }
    }
}

#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) value: &'a Document,
    pub(super) draft: Draft,
    /// An absolute URI without a fragment.
    pub(super) base: Rc<str>,
    pub(super) document: &'a Document,
    /// The name of the reference that holds the document. Empty for the schema itself.
    pub(super) reference: &'a str,
}

impl<'a> Place<'a> {
    pub(super) fn root(document: &'a Document, reference: &'a str, draft: Draft, base: &str) -> Self {
        let draft = Draft::declared_in(document).unwrap_or(draft);
        Self { value: document, draft, base: base.into(), document, reference }.enter(document)
    }

    fn enter(&self, value: &'a Document) -> Self {
        let mut place = Self { value, ..self.clone() };
        if let Some(id) = place.id() {
            let base = join(&self.base, split_fragment(id).0);
            if base.len() <= MAX_URI_BYTES {
                place.base = base.into();
            }
        }
        place
    }

    pub(super) fn id(&self) -> Option<&'a str> {
        self.value.get(self.draft.id_keyword())?.as_str()
    }

    /// The empty name stands for `$recursiveAnchor`.
    pub(super) fn has_dynamic_anchor(&self, name: &str) -> bool {
        match name {
            "" => self.value.get("$recursiveAnchor") == Some(&Document::Bool(true)),
            _ => self.value.get("$dynamicAnchor").and_then(Document::as_str) == Some(name),
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<Self> {
        self.value.get(key).map(|value| self.enter(value))
    }

    /// Follows one segment of a JSON pointer.
    pub(super) fn step(&self, segment: &str) -> Option<Self> {
        match self.value {
            Document::Array(items) => items.get(segment.parse::<usize>().ok()?).map(|item| self.enter(item)),
            _ => self.get(segment),
        }
    }

    pub(super) fn items(&self) -> Result<Vec<Self>, InvalidSchema> {
        let items = self.value.as_array().ok_or_else(|| self.expected("an array"))?;
        Ok(items.iter().map(|item| self.enter(item)).collect())
    }

    pub(super) fn members(&self) -> Result<Vec<(&'a str, Self)>, InvalidSchema> {
        let object = self.value.as_object().ok_or_else(|| self.expected("an object"))?;
        Ok(object.iter().map(|(key, value)| (key, self.enter(value))).collect())
    }

    pub(super) fn string(&self) -> Result<&'a str, InvalidSchema> {
        self.value.as_str().ok_or_else(|| self.expected("a string"))
    }

    pub(super) fn strings(&self) -> Result<Vec<&'a str>, InvalidSchema> {
        self.items()?.iter().map(Self::string).collect()
    }

    pub(super) fn number(&self) -> Result<&'a Number, InvalidSchema> {
        self.value.as_number().ok_or_else(|| self.expected("a number"))
    }

    pub(super) fn boolean(&self) -> Result<bool, InvalidSchema> {
        self.value.as_bool().ok_or_else(|| self.expected("true or false"))
    }

    pub(super) fn expected(&self, what: &str) -> InvalidSchema {
        self.error(format!("expected {what}, but found {}", self.value.kind()))
    }

    pub(super) fn error(&self, reason: impl Display) -> InvalidSchema {
        let pointer = pointer_to(self.value, self.document).unwrap_or_default();
        InvalidSchema(format!("at {}#{pointer}: {reason}", self.reference))
    }
}

fn pointer_to(target: &Document, from: &Document) -> Option<String> {
    let through =
        |key: &dyn Display, child| pointer_to(target, child).map(|rest| format!("/{}{rest}", brief(&key.to_string())));
    match from {
        _ if std::ptr::eq(target, from) => Some(String::new()),
        Document::Array(items) => items.iter().enumerate().find_map(|(index, item)| through(&index, item)),
        Document::Object(object) => object.iter().find_map(|(key, value)| through(&key, value)),
        _ => None,
    }
}

pub(super) fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Resolves an address without a fragment. One that the base cannot resolve stays as it is.
pub(super) fn join(base: &str, address: &str) -> String {
    if address.is_empty() {
        return base.into();
    }
    let joined =
        jsonschema::uri::from_str(base).and_then(|base| jsonschema::uri::resolve_against(&base.borrow(), address));
    joined.map_or_else(|_| address.into(), |uri| uri.as_str().into())
}
