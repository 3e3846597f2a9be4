//! Connects names with their definitions.

use std::collections::BTreeSet;
use std::mem::discriminant;

use super::{Parsed, Parser};
use crate::InvalidSchema;
use crate::avro::types::{Field, Id, Shape, Type, Types};
use crate::document::{Document, Object};

impl Parser {
    /// Makes a named type known. A text may repeat a definition.
    pub(super) fn define(&mut self, id: Id) -> Parsed<()> {
        let name = self.types[id].name().to_owned();
        let first = *self.types.by_name.entry(name).or_insert(id);
        if first == id || same_definition(&self.types, &self.types[first], &self.types[id]) {
            return Ok(());
        }
        let name = self.types[id].name();
        Err(self.invalid(format!("{name} has two different definitions; define it once and then use its name")))
    }

    /// Replaces the forward references in the types from `start` on, and returns the definition of `root`.
    pub(super) fn link(&mut self, start: Id, root: Id) -> Parsed<Id> {
        let targets = (start..self.types.len()).map(|id| self.target(id)).collect::<Parsed<Vec<_>>>()?;
        let redirect = |id: &mut Id| *id = id.checked_sub(start).map_or(*id, |offset| targets[offset]);
        for each in &mut self.types.all[start..] {
            match &mut each.shape {
                Shape::Array(inner) | Shape::Map(inner) => redirect(inner),
                Shape::Union(branches) => branches.iter_mut().for_each(redirect),
                Shape::Record(record) => record.fields.iter_mut().for_each(|field| redirect(&mut field.type_id)),
                _ => {}
            }
        }
        for each in &self.types.all[start..] {
            if let Shape::Union(branches) = &each.shape {
                check_union(&self.types, branches)?;
            }
        }
        let first = self.types[root].named.as_ref().and_then(|named| self.types.by_name.get(named.name.full()));
        Ok(first.copied().unwrap_or(root))
    }

    fn target(&self, id: Id) -> Parsed<Id> {
        let Shape::Forward(name) = &self.types[id].shape else { return Ok(id) };
        self.types.by_name.get(name).copied().ok_or_else(|| {
            InvalidSchema(format!("the type {name:?} is unknown; define it, or add a reference to its subject"))
        })
    }
}

fn check_union(types: &Types, branches: &[Id]) -> Parsed<()> {
    let mut names = BTreeSet::new();
    for &branch in branches {
        let name = types[branch].name();
        if matches!(types[branch].shape, Shape::Union(_)) {
            return Err(InvalidSchema("a union is directly within another; merge the two".into()));
        } else if !names.insert(name) {
            return Err(InvalidSchema(format!("a union has two branches of type {name}; remove one")));
        }
    }
    Ok(())
}

/// Docs, aliases and the defaults of enums may differ.
fn same_definition(types: &Types, left: &Type, right: &Type) -> bool {
    let same_shape = match (&left.shape, &right.shape) {
        (Shape::Array(left), Shape::Array(right)) | (Shape::Map(left), Shape::Map(right)) => {
            same_type(types, *left, *right)
        }
        (Shape::Union(left), Shape::Union(right)) => pairwise(left, right, |a, b| same_type(types, *a, *b)),
        (Shape::Record(left), Shape::Record(right)) => {
            pairwise(&left.fields, &right.fields, |a, b| same_field(types, a, b))
        }
        (Shape::Enum(left), Shape::Enum(right)) => left.symbols == right.symbols,
        (Shape::Fixed(left), Shape::Fixed(right)) => left == right,
        (Shape::Forward(_), _) => false,
        (left, right) => discriminant(left) == discriminant(right),
    };
    same_shape && same_object(&left.properties, &right.properties)
}

fn same_type(types: &Types, left: Id, right: Id) -> bool {
    match (&types[left].named, &types[right].named) {
        // `define` has compared them.
        (Some(left), Some(right)) => left.name == right.name,
        _ => same_definition(types, &types[left], &types[right]),
    }
}

fn same_field(types: &Types, left: &Field, right: &Field) -> bool {
    (&left.name, left.order) == (&right.name, right.order)
        && pairwise(left.default.as_slice(), right.default.as_slice(), same_value)
        && same_object(&left.properties, &right.properties)
        && same_type(types, left.type_id, right.type_id)
}

/// `1.0` equals `1.00`, but not `1`.
fn same_value(left: &Document, right: &Document) -> bool {
    match (left, right) {
        (Document::Number(left), Document::Number(right)) if !left.is_integer() && !right.is_integer() => {
            left.as_f64().to_bits() == right.as_f64().to_bits()
        }
        (Document::Array(left), Document::Array(right)) => pairwise(left, right, same_value),
        (Document::Object(left), Document::Object(right)) => same_object(left, right),
        _ => left == right,
    }
}

fn same_object(left: &Object, right: &Object) -> bool {
    left.len() == right.len()
        && left.iter().all(|(key, value)| right.get(key).is_some_and(|other| same_value(value, other)))
}

fn pairwise<T>(left: &[T], right: &[T], same: impl Fn(&T, &T) -> bool) -> bool {
    left.len() == right.len() && left.iter().zip(right).all(|(left, right)| same(left, right))
}
