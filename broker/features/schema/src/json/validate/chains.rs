//! Bounds chains of subschemas that apply to the same value.
//!
//! The `jsonschema` crate follows such a chain on the stack when it compiles `unevaluatedProperties` or
//! `unevaluatedItems`, where no guard can stop it.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::bundle::DEFINITION_PREFIX;
use crate::InvalidSchema;

/// Counts a bundle's subschemas. One `$ref` of the user's becomes three or four.
const MAX_CHAIN: usize = 32;

pub(super) fn check(definitions: &Map<String, Value>) -> Result<(), InvalidSchema> {
    let mut chains = Chains { definitions, lengths: BTreeMap::new() };
    if definitions.values().all(|definition| chains.length(definition, MAX_CHAIN).is_some()) {
        return Ok(());
    }
    let reason = "$ref, allOf, anyOf and oneOf nest too deeply for unevaluatedProperties or unevaluatedItems";
    Err(InvalidSchema(format!("{reason}; use additionalProperties or items")))
}

struct Chains<'a> {
    definitions: &'a Map<String, Value>,
    lengths: BTreeMap<*const Value, usize>,
}

impl Chains<'_> {
    /// Returns the length of the longest chain that starts here, or `None` if it is above the limit.
    fn length(&mut self, schema: &Value, limit: usize) -> Option<usize> {
        if let Some(&length) = self.lengths.get(&std::ptr::from_ref(schema)) {
            return (length <= limit).then_some(length);
        }
        let rest = limit.checked_sub(1)?;
        let definitions = self.definitions;
        let target = schema["$ref"].as_str().and_then(|uri| definitions.get(uri.strip_prefix(DEFINITION_PREFIX)?));
        let single = ["if", "then", "else", "not"].map(|keyword| schema.get(keyword)).into_iter().flatten();
        let listed = ["allOf", "anyOf", "oneOf"].map(|keyword| schema[keyword].as_array()).into_iter().flatten();
        let named =
            ["dependentSchemas", "dependencies"].map(|keyword| schema[keyword].as_object()).into_iter().flatten();
        let mut length = 1;
        for next in single.chain(target).chain(listed.flatten()).chain(named.flat_map(Map::values)) {
            length = length.max(1 + self.length(next, rest)?);
        }
        self.lengths.insert(schema, length);
        Some(length)
    }
}
