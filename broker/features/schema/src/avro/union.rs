//! How JSON selects the branch of a union.
//!
//! A plain value selects the first branch that it fits, except that text prefers a string or an enum. An object whose
//! only key is the name of a branch selects that branch, as in Avro's JSON encoding: `{"long": 5}`.

use super::decimal::Decimal;
use super::steps::{Steps, TooManySteps};
use super::types::{Id, Shape, Type, Types};
use crate::document::Document;

/// Looking at this many branches counts as one step.
const BRANCHES_PER_STEP: usize = 16;

pub(super) fn count_steps(steps: &mut Steps, branches: &[Id]) -> Result<(), TooManySteps> {
    steps.take(branches.len() / BRANCHES_PER_STEP)
}

pub(super) fn position_of(types: &Types, branches: &[Id], name: &str) -> Option<usize> {
    branches.iter().position(|&branch| types[branch].name() == name)
}

/// Whether the value may be of this type. It does not look into arrays and objects.
pub(super) fn may_hold(branch: &Type, value: &Document) -> bool {
    match (&branch.shape, value) {
        (Shape::Null, Document::Null)
        | (Shape::Boolean, Document::Bool(_))
        | (Shape::Float | Shape::Double, Document::Number(_))
        | (Shape::String | Shape::Bytes | Shape::Fixed(_), Document::String(_))
        | (Shape::Array(_), Document::Array(_))
        | (Shape::Map(_) | Shape::Record(_), Document::Object(_)) => true,
        (Shape::Int | Shape::Long, Document::Number(number)) => number.is_integer(),
        (Shape::Bytes | Shape::Fixed(_), Document::Number(_)) => Decimal::of(branch).is_some(),
        (Shape::Float | Shape::Double, Document::String(text)) => non_finite(text).is_some(),
        (Shape::Enum(enumeration), Document::String(symbol)) => enumeration.positions.contains_key(symbol),
        _ => false,
    }
}

/// Reads the strings for the numbers that JSON lacks.
pub(super) fn non_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}
