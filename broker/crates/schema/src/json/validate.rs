//! Validates values with the `jsonschema` crate.
//!
//! [`budget`] bounds the stack and the `$ref`s that one value visits. It does not bound the work between two `$ref`s,
//! which can reach the size of the schema times the size of the value. Regular expressions with look-around or
//! back-references have a limit for each string, and none for the value as a whole.

mod budget;
mod bundle;
mod chains;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Registry, ValidationError, ValidationOptions};
use serde_json::{Value, json};

use super::resolve::Sources;
use super::{brief, invalid_value};
use crate::limits::MAX_DEPTH;
use crate::{InvalidSchema, InvalidValue};

/// The compiled regular expressions of one schema together, and each one alone.
const MAX_PATTERNS_BYTES: usize = 256 << 20;
const MAX_PATTERN_BYTES: usize = 16 << 20;
const MAX_BACKTRACKS: usize = 100_000;

const BUNDLE_URI: &str = "urn:goatq:bundle";

/// Returns the options for a schema that has this many regular expressions.
pub(super) fn options<'a>(patterns: usize) -> ValidationOptions<'a> {
    let bytes = (MAX_PATTERNS_BYTES / patterns.max(1)).min(MAX_PATTERN_BYTES);
    let limits = PatternOptions::fancy_regex().backtrack_limit(MAX_BACKTRACKS).size_limit(bytes);
    jsonschema::options().offline().with_pattern_options(limits)
}

pub(super) struct Validator(jsonschema::Validator);

impl Validator {
    pub(super) fn new(sources: &Sources) -> Result<Self, InvalidSchema> {
        let bundle = bundle::bundle(sources)?;
        // The crate checks only the root against a meta-schema, which is stricter than a registry.
        let registry = Registry::new().add(BUNDLE_URI, bundle.schema).and_then(|registry| registry.prepare());
        let registry = registry.map_err(|error| InvalidSchema(brief(&error.to_string())))?;
        let options = options(bundle.patterns)
            .with_registry(&registry)
            .with_keyword(budget::KEYWORD, budget::keyword)
            .with_keyword(bundle::REFUSE_KEYWORD, bundle::refuse_keyword);
        let validator = budget::run(0, || options.build(&json!({ "$ref": BUNDLE_URI }))).map_err(InvalidSchema)?;
        validator.map(Self).map_err(|error| match error.kind() {
            ValidationErrorKind::Format { .. } => InvalidSchema(format!(
                "the pattern {} is too large, or needs more than the syntax of ECMA-262",
                brief(&error.instance().to_string())
            )),
            _ => InvalidSchema(brief(&error.to_string())),
        })
    }

    pub(super) fn validate(&self, text: &str) -> Result<(), InvalidValue> {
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
    let (mut field, mut parent) = (String::new(), value);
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
