//! Validates values with the `jsonschema` crate.
//!
//! [`budget`] bounds the stack and the `$ref`s that one value visits. It does not bound the work between two `$ref`s,
//! which can reach the size of the schema times the size of the value. Regular expressions with look-around or
//! back-references have a limit for each string, and none for the value as a whole.

mod budget;
mod bundle;
mod chains;
mod definitions;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Registry, ValidationError, ValidationOptions};
use serde_json::{Value, json};

use super::resolve::Sources;
use super::{brief, invalid_value};
use crate::limits::{MAX_DEPTH, MAX_VALUE_MEMORY};
use crate::memory;
use crate::{InvalidSchema, InvalidValue};

/// The compiled regular expressions of one schema together, and each one alone.
const MAX_PATTERNS_BYTES: usize = 256 << 20;
const MAX_PATTERN_BYTES: usize = 16 << 20;
/// The first size limit with which a pattern is compiled.
const MIN_PATTERN_BYTES: usize = 8 << 10;
const MAX_BACKTRACKS: usize = 100_000;

const BUNDLE_URI: &str = "urn:goatq:bundle";

/// Returns the size limit of each regular expression in a schema that has this many.
fn pattern_limit(patterns: usize) -> usize {
    (MAX_PATTERNS_BYTES / patterns.max(1)).min(MAX_PATTERN_BYTES)
}

/// Compiles one of `patterns` regular expressions, and reserves its memory. The engine reports no size, so this tries
/// growing limits.
pub(super) fn compile_pattern(pattern: &str, patterns: usize) -> Option<jsonschema::Validator> {
    let schema = json!({ "pattern": pattern });
    // The limit applies to each automaton. There is one per direction, and each look-around has its own.
    let look_arounds: usize = ["(?=", "(?!", "(?<=", "(?<!"].iter().map(|it| pattern.matches(it).count()).sum();
    let automata = 2 * (1 + look_arounds);
    let mut limit = 0;
    while limit < pattern_limit(patterns) {
        let next = (2 * limit).max(MIN_PATTERN_BYTES).min(pattern_limit(patterns));
        memory::reserve(automata * (next - limit)).ok()?;
        limit = next;
        if let Ok(validator) = options(limit).build(&schema) {
            return Some(validator);
        }
    }
    None
}

fn unusable_pattern(pattern: &Value) -> InvalidSchema {
    let pattern = brief(&pattern.to_string());
    InvalidSchema(format!("the pattern {pattern} is too large, or needs more than the syntax of ECMA-262"))
}

fn options<'a>(bytes: usize) -> ValidationOptions<'a> {
    let limits = PatternOptions::fancy_regex().backtrack_limit(MAX_BACKTRACKS).size_limit(bytes);
    jsonschema::options().offline().with_pattern_options(limits)
}

pub(super) struct Validator(jsonschema::Validator);

impl Validator {
    pub(super) fn new(sources: &Sources) -> Result<Self, InvalidSchema> {
        let bundle = bundle::bundle(sources)?;
        for pattern in &bundle.patterns {
            compile_pattern(pattern, bundle.patterns.len()).ok_or_else(|| unusable_pattern(&json!(pattern)))?;
        }
        // The crate checks only the root against a meta-schema, which is stricter than a registry.
        let registry = Registry::new().add(BUNDLE_URI, bundle.schema).and_then(|registry| registry.prepare());
        let registry = registry.map_err(|error| InvalidSchema(brief(&error.to_string())))?;
        let options = options(pattern_limit(bundle.patterns.len()))
            .with_registry(&registry)
            .with_keyword(budget::KEYWORD, budget::keyword)
            .with_keyword(bundle::REFUSE_KEYWORD, bundle::refuse_keyword);
        let validator = budget::run(0, || options.build(&json!({ "$ref": BUNDLE_URI }))).map_err(InvalidSchema)?;
        validator.map(Self).map_err(|error| match error.kind() {
            ValidationErrorKind::Format { .. } => unusable_pattern(error.instance()),
            _ => InvalidSchema(brief(&error.to_string())),
        })
    }

    pub(super) fn validate(&self, text: &str) -> Result<(), InvalidValue> {
        let bytes = memory::json_bytes(text.as_bytes());
        if bytes > MAX_VALUE_MEMORY {
            return Err(invalid_value(format!(
                "checking the value would take {bytes} bytes of memory, and the limit is {MAX_VALUE_MEMORY}; split it \
                 into smaller records"
            )));
        }
        memory::reserve(bytes)?;
        let value = serde_json::from_str(text).map_err(|error| invalid_value(format!("invalid JSON: {error}")))?;
        if depth(&value) > MAX_DEPTH {
            return Err(invalid_value(format!("arrays and objects nest deeper than the limit of {MAX_DEPTH} levels")));
        }
        let outcome = budget::run(text.len(), || self.0.validate(&value)).map_err(invalid_value)?;
        outcome.map_err(|error| describe(&error, &value))
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn describe(error: &ValidationError<'_>, value: &Value) -> InvalidValue {
    let (property, reason) = match error.kind() {
        ValidationErrorKind::Required { property } => (property.as_str(), "the required property is missing".into()),
        ValidationErrorKind::AdditionalProperties { unexpected }
        | ValidationErrorKind::UnevaluatedProperties { unexpected } => {
            (unexpected.first().map(String::as_str), "the schema does not allow this property".into())
        }
        ValidationErrorKind::UnevaluatedItems { .. } => (None, "the array has items that the schema lacks".into()),
        ValidationErrorKind::FalseSchema => (None, "the schema allows no value here".into()),
        ValidationErrorKind::Not { .. } => (None, "the schema excludes this value".into()),
        ValidationErrorKind::PropertyNames { .. } => (None, "a property's name does not fit propertyNames".into()),
        _ => (None, brief(&error.masked_with("the value").to_string())),
    };
    let pointer = error.instance_path().as_str().split('/').skip(1);
    let segments = pointer.map(|segment| segment.replace("~1", "/").replace("~0", "~"));
    let mut field = String::new();
    let mut parent = value;
    for segment in segments.chain(property.map(str::to_owned)) {
        if let (Value::Array(_), Ok(index)) = (parent, segment.parse::<usize>()) {
            field.push_str(&format!("[{index}]"));
            parent = &parent[index];
        } else {
            field.push_str(&format!("{}{}", if field.is_empty() { "" } else { "." }, segment.escape_debug()));
            parent = &parent[&segment];
        }
    }
    InvalidValue { field: brief(&field), reason }
}
