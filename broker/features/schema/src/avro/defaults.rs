//! Checks the defaults of fields.
//!
//! Java checks little: any string fits an enum or a fixed type, and a record's default may have unknown keys. It checks
//! twice: when it reads the field, and after it has found the types that are defined later.

use super::steps::{Steps, TooManySteps};
use super::types::{Id, Shape, Types};
use crate::InvalidSchema;
use crate::document::Document;

/// Checks the records from `start` on, after their forward references are gone.
pub(super) fn check_linked(types: &Types, start: Id, steps: &mut Steps) -> Result<(), InvalidSchema> {
    for owner in start..types.len() {
        let Shape::Record(record) = &types[owner].shape else { continue };
        for field in &record.fields {
            let Some(default) = &field.default else { continue };
            check(types, field.type_id, default, Some(owner), steps)
                .map_err(|reason| InvalidSchema(format!("field {} of {}: {reason}", field.name, types[owner])))?;
        }
    }
    Ok(())
}

/// Checks one default. `owner` is the field's record, if its definition has ended.
pub(super) fn check(
    types: &Types,
    id: Id,
    default: &Document,
    owner: Option<Id>,
    steps: &mut Steps,
) -> Result<(), String> {
    match (Checker { types, owner, steps }).fits(id, default) {
        Ok(true) => Ok(()),
        Ok(false) => {
            let kind = default.kind();
            let expected = &types[id];
            Err(format!("the default is {kind} that does not fit the field's {expected}; correct or remove it"))
        }
        Err(error) => Err(format!("{error}; simplify the default")),
    }
}

#[derive(Debug, thiserror::Error)]
enum Unchecked {
    #[error(transparent)]
    Steps(#[from] TooManySteps),
    #[error("the default holds a record that contains this field")]
    Recursive,
}

struct Checker<'a> {
    types: &'a Types,
    owner: Option<Id>,
    steps: &'a mut Steps,
}

impl Checker<'_> {
    fn fits(&mut self, id: Id, value: &Document) -> Result<bool, Unchecked> {
        self.steps.take(1)?;
        let types = self.types;
        Ok(match (&types[id].shape, value) {
            (Shape::Null, Document::Null)
            | (Shape::Boolean, Document::Bool(_))
            | (Shape::Float | Shape::Double, Document::Number(_))
            | (Shape::Bytes | Shape::String | Shape::Enum(_) | Shape::Fixed(_), Document::String(_))
            | (Shape::Forward(_), Document::Object(_)) => true,
            (Shape::Int, Document::Number(number)) => number.as_i64().is_some_and(|int| i32::try_from(int).is_ok()),
            (Shape::Long, Document::Number(number)) => number.as_i64().is_some(),
            (Shape::Array(item), Document::Array(items)) => self.all_fit(*item, items.iter())?,
            (Shape::Map(item), Document::Object(map)) => self.all_fit(*item, map.iter().map(|(_, value)| value))?,
            (Shape::Union(branches), _) => {
                for &branch in branches {
                    if self.fits(branch, value)? {
                        return Ok(true);
                    }
                }
                false
            }
            (Shape::Record(record), Document::Object(object)) => {
                if self.owner.is_some_and(|owner| (record.first_inner..=id).contains(&owner)) {
                    return Err(Unchecked::Recursive);
                }
                self.steps.take(record.fields.len())?;
                for field in &record.fields {
                    let fits = match object.get(&field.name) {
                        Some(value) => self.fits(field.type_id, value)?,
                        None => field.default.is_some(),
                    };
                    if !fits {
                        return Ok(false);
                    }
                }
                true
            }
            _ => false,
        })
    }

    fn all_fit<'v>(&mut self, id: Id, values: impl Iterator<Item = &'v Document>) -> Result<bool, Unchecked> {
        for value in values {
            if !self.fits(id, value)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Whether the value holds an integer beyond 64 bits. Java cannot copy such a value.
pub(super) fn has_huge_integer(value: &Document) -> bool {
    match value {
        Document::Number(number) => number.is_integer() && number.as_i64().is_none(),
        Document::Array(items) => items.iter().any(has_huge_integer),
        Document::Object(object) => object.iter().any(|(_, value)| has_huge_integer(value)),
        _ => false,
    }
}
