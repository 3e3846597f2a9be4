//! The keywords that constrain one kind of value.

use std::collections::BTreeMap;

use super::{Loaded, Loader, normalized};
use crate::document::Document;
use crate::json::model::{Additional, Kind, Node, Typed};
use crate::json::pattern;
use crate::json::place::{Draft, Place};

/// Returns the kind of value that a keyword constrains, if Confluent reads the keyword in this draft.
pub(super) fn kind_of(keyword: &str, draft: Draft) -> Option<Kind> {
    let modern = draft == Draft::Modern;
    Some(match keyword {
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => Kind::Number,
        "minLength" | "maxLength" | "pattern" | "format" => Kind::String,
        "items" | "minItems" | "maxItems" | "uniqueItems" => Kind::Array,
        "additionalItems" if !modern => Kind::Array,
        "prefixItems" if modern => Kind::Array,
        "contains" if draft >= Draft::V6 => Kind::Array,
        "properties" | "patternProperties" | "additionalProperties" | "required" => Kind::Object,
        "minProperties" | "maxProperties" => Kind::Object,
        "dependencies" if !modern => Kind::Object,
        "dependentRequired" | "dependentSchemas" if modern => Kind::Object,
        "propertyNames" if draft >= Draft::V6 => Kind::Object,
        _ => return None,
    })
}

/// Returns the text of the keywords that a shape omits and that make two schemas distinct for Confluent.
pub(super) fn others(schema: &Place<'_>, draft: Draft) -> String {
    let is_other = |keyword: &str| match keyword {
        "type" | "enum" | "const" | "not" | "allOf" | "anyOf" | "oneOf" | "$ref" | "$defs" | "definitions" => false,
        "format" => draft != Draft::Modern,
        "readOnly" | "writeOnly" | "deprecated" | "$id" | "$anchor" if draft == Draft::Modern => false,
        "contains" | "propertyNames" => true,
        _ => kind_of(keyword, draft).is_none(),
    };
    let members = schema.value.as_object().into_iter().flat_map(|object| object.iter());
    let mut others: Vec<_> = members
        .filter(|(keyword, _)| is_other(keyword))
        .map(|(keyword, value)| format!("{keyword}:{}", normalized(value)))
        .collect();
    others.sort();
    others.join(",")
}

impl<'a> Loader<'a> {
    /// Applies a keyword of `schema` for which [`kind_of`] gives the kind of `typed`.
    pub(super) fn constrain(
        &mut self,
        typed: &mut Typed,
        schema: &Place<'a>,
        keyword: &str,
        value: &Place<'a>,
    ) -> Loaded<()> {
        match keyword {
            "items" => self.items(typed, schema, value)?,
            "prefixItems" => typed.tuple = self.nodes(value)?,
            "additionalItems" | "additionalProperties" => {
                let additional = self.additional(value)?;
                let has_no_tuple = schema.value.get("items").is_some_and(|items| items.as_array().is_none());
                if !(keyword == "additionalItems" && has_no_tuple && additional == Additional::Forbidden) {
                    typed.additional = additional;
                }
            }
            "contains" | "propertyNames" => self.check_subschemas(schema, &[keyword])?,
            "properties" => self.properties(typed, value)?,
            "patternProperties" => {
                value.members()?.iter().try_for_each(|(pattern, schema)| pattern::check(pattern, schema))?;
                typed.pattern_properties = self.named_nodes(value)?;
            }
            "dependentSchemas" => typed.dependent_schemas = self.named_nodes(value)?,
            "dependencies" | "dependentRequired" => self.dependencies(typed, value)?,
            _ => constrain_plainly(typed, keyword, value, self.draft(schema))?,
        }
        Ok(())
    }

    pub(super) fn named_nodes(&mut self, map: &Place<'a>) -> Loaded<BTreeMap<String, Node>> {
        let mut nodes = BTreeMap::new();
        for (name, schema) in map.members()? {
            nodes.insert(name.to_owned(), self.node(&schema)?);
        }
        Ok(nodes)
    }

    fn properties(&mut self, typed: &mut Typed, properties: &Place<'a>) -> Loaded<()> {
        for (name, schema) in properties.members()? {
            let is_id = !self.modern && name == schema.draft.id_keyword() && schema.value.as_object().is_none();
            if !is_id {
                typed.properties.insert(name.into(), self.node(&schema)?);
            }
        }
        Ok(())
    }

    fn items(&mut self, typed: &mut Typed, schema: &Place<'a>, items: &Place<'a>) -> Loaded<()> {
        let has_tuple = schema.value.get("prefixItems").and_then(Document::as_array).is_some_and(|it| !it.is_empty());
        match (items.value, self.draft(schema)) {
            (Document::Array(_), Draft::Modern) if !has_tuple && self.is_draft_2019(schema) => {
                typed.tuple = self.nodes(items)?;
                if let Some(rest) = schema.get("additionalItems") {
                    typed.additional = self.additional(&rest)?;
                }
            }
            (Document::Array(_), Draft::Modern) => {
                return Err(items.error("expected a schema; write a tuple with prefixItems and draft 2020-12"));
            }
            (Document::Array(_), _) => typed.tuple = self.nodes(items)?,
            (Document::Bool(_), Draft::V4) => return Err(items.expected("an object or an array")),
            (value, Draft::Modern) if has_tuple || value.as_bool().is_some() => {
                typed.additional = self.additional(items)?;
            }
            _ => typed.items = Some(self.node(items)?),
        }
        Ok(())
    }

    fn is_draft_2019(&self, schema: &Place<'a>) -> bool {
        let uri = schema.document.get("$schema").or(self.resolver.root.value.get("$schema"));
        uri.and_then(Document::as_str).is_some_and(|uri| uri.contains("/draft/2019-09/"))
    }

    fn additional(&mut self, value: &Place<'a>) -> Loaded<Additional> {
        Ok(match value.value {
            Document::Bool(true) => Additional::Allowed,
            Document::Bool(false) => Additional::Forbidden,
            _ => Additional::Matching(self.node(value)?),
        })
    }

    fn dependencies(&mut self, typed: &mut Typed, dependencies: &Place<'a>) -> Loaded<()> {
        for (name, value) in dependencies.members()? {
            if self.modern || value.value.as_array().is_some() {
                for required in value.strings()? {
                    typed.dependent_required.entry(name.into()).or_default().insert(required.into());
                }
            } else if value.draft == Draft::V4 && value.value.as_bool().is_some() {
                return Err(value.expected("an object or an array"));
            } else {
                typed.dependent_schemas.insert(name.into(), self.node(&value)?);
            }
        }
        Ok(())
    }
}

/// Applies a keyword that has no subschema.
fn constrain_plainly(typed: &mut Typed, keyword: &str, value: &Place<'_>, draft: Draft) -> Loaded<()> {
    match keyword {
        "required" => typed.required.extend(value.strings()?.into_iter().map(str::to_owned)),
        "uniqueItems" => typed.unique = value.boolean()?,
        "format" => {
            value.string()?;
        }
        "pattern" => {
            pattern::check(value.string()?, value)?;
            typed.pattern = Some(value.string()?.into());
        }
        "multipleOf" if draft != Draft::Modern && value.number()?.as_f64() == 0.0 => {
            return Err(value.error("expected a number above 0"));
        }
        "multipleOf" => typed.multiple_of = Some(value.number()?.clone()),
        "exclusiveMinimum" | "exclusiveMaximum" if draft == Draft::V4 => {
            value.boolean()?;
        }
        _ => {
            let bound = value.number()?;
            let is_count = bound.as_i64().is_some_and(|count| i32::try_from(count).is_ok());
            if typed.kind != Kind::Number && draft != Draft::Modern && !is_count {
                return Err(value.error(format!("expected an integer of at most {}", i32::MAX)));
            }
            typed.bounds.insert(keyword.into(), bound.clone());
        }
    }
    Ok(())
}
