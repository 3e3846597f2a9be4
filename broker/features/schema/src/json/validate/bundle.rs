//! Rewrites a schema and its references as one schema of draft 2020-12, in which each `$ref` is `#/$defs/NUMBER`.
//!
//! The validator thus resolves no URI of the user's. The bundle keeps only assertions. `format` is none, since most
//! serializers do not check it.

use std::collections::BTreeSet;

use jsonschema::paths::Location;
use jsonschema::{Keyword, ValidationError};
use serde_json::{Map, Value, json};

use super::definitions::{Definitions, Scope};
use super::{budget, chains};
use crate::document::Document;
use crate::json::pattern;
use crate::json::place::{Draft, Place, split_fragment};
use crate::json::resolve::{Resolver, Sources};
use crate::{InvalidSchema, memory};

pub(super) const DEFINITION_PREFIX: &str = "#/$defs/";

/// Refuses every value. Its own value is the reason.
pub(super) const REFUSE_KEYWORD: &str = "goatq:refuse";

/// A deeper subschema becomes a definition. This bounds the stack of compiling, and the stack between two guards.
const MAX_INLINE_DEPTH: usize = 6;
/// An estimate of one subschema, in the bundle and compiled.
const SUBSCHEMA_BYTES: usize = 2 << 10;

type Bundled<T = Value> = Result<T, InvalidSchema>;

pub(super) struct Bundle {
    pub(super) schema: Value,
    /// The regular expressions, in the validator's syntax.
    pub(super) patterns: BTreeSet<String>,
}

pub(super) fn bundle(sources: &Sources) -> Bundled<Bundle> {
    let resolver = Resolver::new(sources);
    let root = resolver.root.clone();
    let mut bundler = Bundler {
        definitions: Definitions::new(&resolver),
        scope: Scope::default(),
        resolver,
        patterns: BTreeSet::new(),
        has_unevaluated: false,
    };
    let root = bundler.define(&root)?;
    let mut definitions = Map::new();
    while let Some((target, scope)) = bundler.definitions.get(definitions.len()) {
        bundler.scope = scope;
        let guard = json!({ budget::KEYWORD: target.value.weight() });
        let guarded = object([("if", guard), ("then", bundler.schema(&target, 0)?), ("else", false.into())]);
        definitions.insert(definitions.len().to_string(), guarded);
    }
    if bundler.has_unevaluated {
        chains::check(&definitions)?;
    }
    let schema = object([("allOf", vec![root].into()), ("$defs", definitions.into())]);
    Ok(Bundle { schema, patterns: bundler.patterns })
}

fn object<const N: usize>(members: [(&str, Value); N]) -> Value {
    members.into_iter().collect()
}

fn reference(number: usize) -> Value {
    json!({ "$ref": format!("{DEFINITION_PREFIX}{number}") })
}

/// Returns a keyword's name in draft 2020-12, or `None` if it has no effect in this schema.
fn current_name<'a>(keyword: &'a str, schema: &Place<'_>) -> Option<&'a str> {
    let is_set = |flag| schema.value.get(flag) == Some(&Document::Bool(true));
    let has_tuple = schema.value.get("items").and_then(Document::as_array).is_some();
    let first_draft = match keyword {
        "minimum" if is_set("exclusiveMinimum") => return Some("exclusiveMinimum"),
        "maximum" if is_set("exclusiveMaximum") => return Some("exclusiveMaximum"),
        "exclusiveMinimum" | "exclusiveMaximum" => return schema.value.get(keyword)?.as_number().map(|_| keyword),
        "items" if has_tuple => return Some("prefixItems"),
        "additionalItems" => return has_tuple.then_some("items"),
        "const" | "contains" | "propertyNames" => Draft::V6,
        "if" | "then" | "else" => Draft::V7,
        "prefixItems" | "minContains" | "maxContains" | "dependentRequired" | "dependentSchemas" => Draft::Modern,
        "unevaluatedItems" | "unevaluatedProperties" | "$dynamicRef" | "$recursiveRef" => Draft::Modern,
        _ => Draft::V4,
    };
    (schema.draft >= first_draft).then_some(keyword)
}

struct Bundler<'a> {
    resolver: Resolver<'a>,
    definitions: Definitions<'a>,
    /// That of the schema which is being rewritten.
    scope: Scope,
    patterns: BTreeSet<String>,
    has_unevaluated: bool,
}

impl<'a> Bundler<'a> {
    /// Makes a schema a definition, and returns a `$ref` to it.
    fn define(&mut self, schema: &Place<'a>) -> Bundled {
        self.definitions.number(self.scope, schema).map(reference)
    }

    fn static_reference(&mut self, uri: &Place<'a>) -> Bundled {
        self.define(&self.resolver.find(uri)?)
    }

    /// The scope replaces only a target that has the dynamic anchor itself.
    fn dynamic_reference(&mut self, uri: &Place<'a>) -> Bundled {
        let target = self.resolver.find(uri)?;
        let name = split_fragment(uri.string()?).1;
        let outermost = self.definitions.anchor(self.scope, name).filter(|_| target.has_dynamic_anchor(name));
        self.define(&outermost.unwrap_or(target))
    }

    fn schema(&mut self, schema: &Place<'a>, depth: usize) -> Bundled {
        let outer = self.scope;
        self.scope = self.definitions.enter(outer, schema)?;
        let bundled = self.schema_in_scope(schema, depth);
        self.scope = outer;
        bundled
    }

    fn schema_in_scope(&mut self, schema: &Place<'a>, depth: usize) -> Bundled {
        memory::reserve(SUBSCHEMA_BYTES)?;
        if schema.value.as_object().is_none() {
            return Ok(schema.value.as_bool().unwrap_or(true).into());
        }
        if depth == MAX_INLINE_DEPTH {
            return self.define(schema);
        }
        if let Some(uri) = schema.get("$ref").filter(|_| schema.draft != Draft::Modern) {
            return self.static_reference(&uri);
        }
        let mut keywords = Map::new();
        let mut all_of = Vec::new();
        for (keyword, value) in schema.members()? {
            match current_name(keyword, schema) {
                Some("$ref") => all_of.push(self.static_reference(&value)?),
                Some("$dynamicRef" | "$recursiveRef") => all_of.push(self.dynamic_reference(&value)?),
                Some("allOf") => all_of.extend(self.schemas(&value, depth + 1)?),
                Some(name @ ("anyOf" | "oneOf")) => all_of.push(self.union(name, &value, depth + 1)?),
                Some(name) => keywords.extend(self.keyword(name, &value, depth + 1)?.map(|value| (name.into(), value))),
                None => {}
            }
        }
        if !all_of.is_empty() {
            keywords.insert("allOf".into(), all_of.into());
        }
        Ok(keywords.into())
    }

    fn schemas(&mut self, list: &Place<'a>, depth: usize) -> Bundled<Vec<Value>> {
        list.items()?.iter().map(|schema| self.schema(schema, depth)).collect()
    }

    fn keyword(&mut self, name: &str, value: &Place<'a>, depth: usize) -> Bundled<Option<Value>> {
        Ok(Some(match name {
            "items" | "contains" | "not" | "if" | "then" | "else" => self.schema(value, depth)?,
            "additionalProperties" | "propertyNames" => self.schema(value, depth)?,
            "unevaluatedItems" | "unevaluatedProperties" => {
                self.has_unevaluated = true;
                self.schema(value, depth)?
            }
            "prefixItems" => self.schemas(value, depth)?.into(),
            "properties" | "patternProperties" | "dependentSchemas" | "dependencies" => {
                let mut members = Map::new();
                for (key, member) in value.members()? {
                    let key = if name == "patternProperties" { self.pattern(key, &member)? } else { key.into() };
                    let is_list = name == "dependencies" && member.value.as_array().is_some();
                    members.insert(key, if is_list { copy(&member)? } else { self.schema(&member, depth)? });
                }
                members.into()
            }
            "pattern" => self.pattern(value.string()?, value)?.into(),
            // The crate panics on 0.
            "multipleOf" if value.number()?.as_f64() <= 0.0 => return Err(value.error("expected a number above 0")),
            "type" | "enum" | "const" | "required" | "dependentRequired" | "uniqueItems" | "multipleOf" => copy(value)?,
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "minLength" | "maxLength" => copy(value)?,
            "minItems" | "maxItems" | "minContains" | "maxContains" | "minProperties" | "maxProperties" => copy(value)?,
            _ => return Ok(None),
        }))
    }

    fn pattern(&mut self, pattern: &'a str, place: &Place<'a>) -> Bundled<String> {
        let pattern = pattern::for_validator(pattern).map_err(|reason| place.error(reason))?;
        self.patterns.insert(pattern.clone());
        Ok(pattern)
    }

    /// The crate's error for a union holds a copy of the value for each member. Under `if` it builds no such error.
    fn union(&mut self, keyword: &str, list: &Place<'a>, depth: usize) -> Bundled {
        let members = list.items()?;
        if let [first, second] = members.as_slice()
            && (allows_only_null(first) || allows_only_null(second))
        {
            // Errors of an optional value then name the field within it.
            let other = self.define(if allows_only_null(first) { second } else { first })?;
            let for_null = if keyword == "oneOf" { json!({ "not": other }) } else { true.into() };
            return Ok(json!({ "if": { "type": "null" }, "then": for_null, "else": other }));
        }
        let amount = if keyword == "oneOf" { "exactly" } else { "at least" };
        let refusal = json!({ REFUSE_KEYWORD: format!("the value must fit {amount} one member of {keyword}") });
        if members.is_empty() {
            return Ok(refusal);
        }
        Ok(object([("if", object([(keyword, self.schemas(list, depth)?.into())])), ("else", refusal)]))
    }
}

fn allows_only_null(schema: &Place<'_>) -> bool {
    let is_harmless = |(keyword, _)| matches!(keyword, "type" | "title" | "description");
    schema.value.get("type").and_then(Document::as_str) == Some("null")
        && schema.value.as_object().is_some_and(|keywords| keywords.iter().all(is_harmless))
}

fn copy(value: &Place<'_>) -> Bundled {
    let text = value.value.to_string();
    // The validator makes a copy too.
    memory::reserve(2 * memory::json_bytes(text.as_bytes()))?;
    serde_json::from_str(&text).map_err(|_| value.error("a number is too large for a double"))
}

pub(super) fn refuse_keyword<'a>(
    _schema: &'a Map<String, Value>,
    reason: &'a Value,
    _location: Location,
) -> Result<Box<dyn for<'i> Keyword<'i>>, ValidationError<'a>> {
    Ok(Box::new(Refusal(reason.as_str().unwrap_or_default().into())))
}

struct Refusal(String);

impl<'i> Keyword<'i> for Refusal {
    fn validate(&self, _value: &'i Value) -> Result<(), ValidationError<'i>> {
        Err(ValidationError::custom(&self.0))
    }

    fn is_valid(&self, _value: &'i Value) -> bool {
        false
    }
}
