//! Compares objects and arrays. A tuple's items follow the same rules as an object's properties.

use std::collections::BTreeSet;

use super::Segment::{Index, Key};
use super::{Check, Checked};
use crate::json::model::{Additional, Kind, Node, Shape, Typed};
use crate::json::pattern::for_validator;
use crate::json::{brief, validate};
use crate::limits::MAX_STEPS;

/// One check compiles at most this many of the regular expressions in `patternProperties`.
const MAX_PATTERNS: usize = 200;

/// What an object or a tuple says about one property or item.
#[derive(Clone, Copy)]
enum Slot<'a> {
    Declared(&'a Node),
    /// A pattern or the schema for additional members applies.
    Covered(&'a Node),
    Open,
    /// For Confluent, an object with patterns is closed to the names that match none of them.
    Closed,
}

impl<'a> Slot<'a> {
    fn undeclared(typed: &'a Typed) -> Self {
        match &typed.additional {
            Additional::Matching(schema) => Self::Covered(schema),
            Additional::Allowed if typed.pattern_properties.is_empty() => Self::Open,
            _ => Self::Closed,
        }
    }
}

impl<'a> Check<'a> {
    pub(super) fn compare_objects(&mut self, writer: &'a Typed, reader: &'a Typed) -> Checked {
        let added = reader.properties.keys().filter(|&name| !writer.properties.contains_key(name));
        for name in writer.properties.keys().chain(added) {
            self.spend_on([name])?;
            let old = self.property(writer, name)?;
            let new = self.property(reader, name)?;
            self.within(&[Key("properties"), Key(name)], |check| {
                let needs_value = matches!(new, Slot::Declared(schema) if !schema.has_default);
                let was_required = matches!(old, Slot::Declared(_)) && writer.required.contains(name);
                if needs_value && reader.required.contains(name) && !was_required && !matches!(old, Slot::Open) {
                    check.report(|| NEWLY_REQUIRED.into());
                }
                check.compare_slots(old, new, Kind::Object)
            })?;
        }
        self.compare_dependencies(writer, reader)?;
        self.compare_additional("additionalProperties", writer, reader)
    }

    pub(super) fn compare_arrays(&mut self, writer: &'a Typed, reader: &'a Typed) -> Checked {
        self.within(&[Key("items")], |check| check.compare_optional(writer.items.as_ref(), reader.items.as_ref()))?;
        for index in 0..writer.tuple.len().max(reader.tuple.len()) {
            self.spend(1)?;
            let slot = |typed: &'a Typed| typed.tuple.get(index).map_or(Slot::undeclared(typed), Slot::Declared);
            self.within(&[Key("items"), Index(index)], |check| {
                check.compare_slots(slot(writer), slot(reader), Kind::Array)
            })?;
        }
        self.compare_additional("additionalItems", writer, reader)
    }

    fn property(&mut self, object: &'a Typed, name: &String) -> Checked<Slot<'a>> {
        if let Some(schema) = object.properties.get(name) {
            return Ok(Slot::Declared(schema));
        }
        for (pattern, schema) in &object.pattern_properties {
            self.spend_on([name, pattern])?;
            if self.matches(pattern, name)? {
                return Ok(Slot::Covered(schema));
            }
        }
        Ok(Slot::undeclared(object))
    }

    fn matches(&mut self, pattern: &'a str, name: &str) -> Checked<bool> {
        let failed = || format!("the compatibility check cannot evaluate the pattern {}", brief(pattern));
        if !self.patterns.contains_key(pattern) {
            self.spend(MAX_STEPS / MAX_PATTERNS)?;
            let compiled = validate::compile_pattern(&for_validator(pattern)?, MAX_PATTERNS);
            self.patterns.insert(pattern, compiled.ok_or_else(failed)?);
        }
        match self.patterns[pattern].validate(&name.into()) {
            Ok(()) => Ok(true),
            Err(error) if matches!(error.kind(), jsonschema::error::ValidationErrorKind::Pattern { .. }) => Ok(false),
            Err(_) => Err(failed()),
        }
    }

    fn compare_slots(&mut self, writer: Slot<'a>, reader: Slot<'a>, kind: Kind) -> Checked {
        let [added, removed] = if kind == Kind::Object { PROPERTY_PROBLEMS } else { ITEM_PROBLEMS };
        match (writer, reader) {
            (Slot::Declared(old) | Slot::Covered(old), Slot::Declared(new) | Slot::Covered(new)) => {
                self.compare(old, new)?;
            }
            (Slot::Open, Slot::Declared(new)) if new.shape != Shape::Any => self.report(|| added.into()),
            (Slot::Declared(old), Slot::Closed) if old.shape != Shape::Nothing => self.report(|| removed.into()),
            _ => {}
        }
        Ok(())
    }

    fn compare_additional(&mut self, keyword: &'a str, writer: &'a Typed, reader: &'a Typed) -> Checked {
        self.within(&[Key(keyword)], |check| match (&writer.additional, &reader.additional) {
            (Additional::Forbidden, _) | (_, Additional::Allowed) => Ok(()),
            (Additional::Matching(old), Additional::Matching(new)) => check.compare(old, new),
            (Additional::Allowed, Additional::Matching(new)) => check.compare_optional(None, Some(new)),
            (_, Additional::Forbidden) => {
                check.report(|| "the reader forbids them, and the writer allows them".into());
                Ok(())
            }
        })
    }

    /// Compares the schemas of a keyword that either side may lack.
    fn compare_optional(&mut self, writer: Option<&'a Node>, reader: Option<&'a Node>) -> Checked {
        match (writer, reader) {
            (Some(writer), Some(reader)) => self.compare(writer, reader)?,
            (None, Some(_)) => self.report(|| "the reader has a schema here, and the writer has none".into()),
            (_, None) => {}
        }
        Ok(())
    }

    fn compare_dependencies(&mut self, writer: &'a Typed, reader: &'a Typed) -> Checked {
        let none = BTreeSet::new();
        for (name, required) in &reader.dependent_required {
            self.spend_on(required.iter().chain([name]))?;
            self.within(&[Key("dependencies"), Key(name)], |check| {
                let old = writer.dependent_required.get(name).unwrap_or(&none);
                for other in required.iter().filter(|&other| !old.contains(other)) {
                    check.report(|| format!("only the reader requires {:?} with this property", brief(other)));
                }
                Ok(())
            })?;
        }
        for (name, schema) in &reader.dependent_schemas {
            self.spend_on([name])?;
            self.within(&[Key("dependencies"), Key(name)], |check| {
                check.compare_optional(writer.dependent_schemas.get(name), Some(schema))
            })?;
        }
        Ok(())
    }
}

const NEWLY_REQUIRED: &str =
    "the reader requires this property, and the writer may omit it; give it a default, or do not require it";

/// The problems of a member that only the reader declares, and of one that only the writer declares.
const PROPERTY_PROBLEMS: [&str; 2] = [
    "only the reader declares this property, and the writer's object is open, so its values may hold anything under \
     this name; optional properties can be added to an object that has \"additionalProperties\": false. To add that, \
     register one version with the compatibility level NONE",
    "only the writer declares this property, and the reader's object is closed to it; keep it as an optional property",
];
const ITEM_PROBLEMS: [&str; 2] = [
    "only the reader declares this item, and the writer's tuple is open, so its values may hold anything here",
    "only the writer declares this item, and the reader's tuple is closed to it",
];
