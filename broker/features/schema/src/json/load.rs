//! Checks a schema and builds its [`Graph`].
//!
//! Confluent does not check a schema against its meta-schema. It checks the keywords that it reads, and how it groups
//! them into nodes decides verdicts. Both differ between the [`classic`] drafts and the [`modern`] ones. The root's
//! draft selects one of the two for all references.

mod classic;
mod keywords;
mod modern;

use super::model::{Combined, Combiner, Graph, Kind, Node, Shape, Typed};
use super::place::{Draft, Place};
use super::resolve::{Resolver, Sources, checked_uri};
use crate::InvalidSchema;
use crate::document::{Document, Numbers};
use crate::limits::MAX_STEPS;
use crate::memory;

/// Each target of a `$ref` is loaded on its own, so targets within targets multiply the work.
const MAX_LOADED_VALUES: usize = 2 * MAX_STEPS;
/// An estimate of what one value of a target adds to the graph.
const LOADED_VALUE_BYTES: usize = 160;

type Loaded<T> = Result<T, InvalidSchema>;

pub(super) fn load(sources: &Sources) -> Loaded<Graph> {
    let resolver = Resolver::new(sources);
    let root = resolver.root.clone();
    if let Some(uri) = root.get("$schema") {
        uri.string()?;
    }
    let mut loader = Loader { modern: root.draft == Draft::Modern, resolver };
    let root = match root.value {
        // Confluent takes these for the empty schema, and a migrated registry may hold them.
        Document::Number(_) | Document::String(_) | Document::Array(_) => Shape::Any.into(),
        _ => loader.node(&root)?,
    };
    let mut targets = Vec::new();
    let mut loaded = 0;
    while let Some(target) = loader.resolver.target(targets.len()) {
        let weight = target.value.weight();
        loaded += weight;
        if loaded > MAX_LOADED_VALUES {
            let reason = format!("the targets of $ref hold more than the limit of {MAX_LOADED_VALUES} values");
            return Err(target.error(format!("{reason}; do not nest them in each other")));
        }
        memory::reserve(weight * LOADED_VALUE_BYTES)?;
        targets.push(loader.node(&target)?);
    }
    Ok(Graph { root, targets })
}

struct Loader<'a> {
    resolver: Resolver<'a>,
    modern: bool,
}

impl<'a> Loader<'a> {
    /// Returns the draft whose keywords apply.
    fn draft(&self, place: &Place<'a>) -> Draft {
        if self.modern { Draft::Modern } else { place.draft.min(Draft::V7) }
    }

    fn node(&mut self, schema: &Place<'a>) -> Loaded<Node> {
        let shape = match schema.value {
            Document::Bool(true) => return Ok(Shape::Any.into()),
            Document::Bool(false) => return Ok(Shape::Nothing.into()),
            Document::Object(_) if self.modern => self.modern_shape(schema)?,
            Document::Object(_) => self.classic_shape(schema)?,
            _ => return Err(schema.expected("a schema, which is an object, true or false")),
        };
        self.check_annotations(schema)?;
        let default = schema.value.get("default").filter(|&value| !self.modern || *value != Document::Null);
        Ok(Node {
            has_default: default.is_some() && !matches!(shape, Shape::Ref(_)),
            connect_bytes: schema.value.get("connect.type").and_then(Document::as_str) == Some("bytes"),
            other_keywords: keywords::others(schema, self.draft(schema)),
            shape,
        })
    }

    fn nodes(&mut self, list: &Place<'a>) -> Loaded<Vec<Node>> {
        list.items()?.iter().map(|schema| self.node(schema)).collect()
    }

    /// Checks subschemas that have no effect on compatibility.
    fn check_subschemas(&mut self, schema: &Place<'a>, keywords: &[&str]) -> Loaded<()> {
        keywords.iter().filter_map(|keyword| schema.get(keyword)).try_for_each(|each| self.node(&each).map(drop))
    }

    fn check_annotations(&self, schema: &Place<'a>) -> Loaded<()> {
        let draft = self.draft(schema);
        for (keyword, value) in schema.members()? {
            match keyword {
                "title" | "description" => _ = value.string()?,
                "readOnly" | "writeOnly" if draft >= Draft::V7 => _ = value.boolean()?,
                "deprecated" if self.modern => _ = value.boolean()?,
                _ if keyword == draft.id_keyword() && (!self.modern || schema.id().is_some()) => {
                    checked_uri(&value)?;
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the unconstrained types that the value of `type` names.
fn declared_types(value: &Place<'_>) -> Loaded<Vec<Typed>> {
    let names = if value.value.as_array().is_some() { value.items()? } else { vec![value.clone()] };
    let mut types = Vec::new();
    for name in names {
        let (kind, integer) = match name.string()? {
            "null" => (Kind::Null, false),
            "boolean" => (Kind::Boolean, false),
            "integer" => (Kind::Number, true),
            "number" => (Kind::Number, false),
            "string" => (Kind::String, false),
            "array" => (Kind::Array, false),
            "object" => (Kind::Object, false),
            _ => return Err(name.error("unknown type; use object, array, string, number, integer, boolean or null")),
        };
        types.push(Typed { kind, integer, declared: true, ..Typed::default() });
    }
    Ok(types)
}

/// Returns the shape of the value of `type`, given its types.
fn type_shape(value: &Place<'_>, types: Vec<Typed>) -> Shape {
    let shapes = types.into_iter().map(Shape::from);
    let Some(names) = value.value.as_array() else { return all_of(shapes.collect()) };
    let list = Combined::new(Combiner::Any, shapes.map(Node::from).collect(), true);
    Shape::Combined(Combined { single: names.len() == 1, ..list })
}

fn enum_shape(values: &Place<'_>) -> Loaded<Shape> {
    Ok(Shape::Enum(values.items()?.iter().map(|value| normalized(value.value)).collect()))
}

fn normalized(value: &Document) -> String {
    value.sorted().print(Numbers::Decimal)
}

fn all_of(parts: Vec<Shape>) -> Shape {
    if parts.len() < 2 {
        return parts.into_iter().next().unwrap_or(Shape::Any);
    }
    Shape::Combined(Combined::new(Combiner::All, parts.into_iter().map(Node::from).collect(), true))
}
