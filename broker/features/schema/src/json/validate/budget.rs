//! Bounds the steps and the stack of one validation.
//!
//! The `jsonschema` crate has no such limits, so the bundle guards each `$ref` with a keyword that fails once the
//! budget is spent. The crate passes no state to a keyword, so the budget is local to the thread.

use std::cell::Cell;

use jsonschema::paths::Location;
use jsonschema::{Keyword, ValidationError};
use serde_json::{Map, Value};

use crate::limits::MAX_STEPS;

/// Its value is the weight of the schema that it guards.
pub(super) const KEYWORD: &str = "goatq:budget";

/// Half of a thread's stack.
const MAX_STACK_BYTES: usize = 1 << 20;
/// A visit costs one step, and one more for this much weight of the schema and length of the value.
const SIZE_PER_STEP: usize = 256;

/// [`run`] replaces this message.
const SPENT: &str = "the budget is spent";

#[derive(Clone, Copy)]
enum Budget {
    Left { steps: usize, stack_start: usize },
    OutOfSteps,
    OutOfStack,
}

thread_local! {
    static BUDGET: Cell<Budget> = const { Cell::new(Budget::OutOfSteps) };
}

/// Compiles a validator, or validates a value of this many bytes. The error says which limit it reached.
pub(super) fn run<T>(bytes: usize, work: impl FnOnce() -> T) -> Result<T, String> {
    let steps = MAX_STEPS + bytes;
    BUDGET.set(Budget::Left { steps, stack_start: stack_position() });
    let outcome = work();
    match BUDGET.get() {
        Budget::Left { .. } => Ok(outcome),
        Budget::OutOfSteps => {
            Err(format!("validation needs more than the limit of {steps} steps; simplify the schema"))
        }
        Budget::OutOfStack => Err("the schema's $refs nest too deeply; shorten their chains".into()),
    }
}

/// Returns whether the work may go on.
fn spend(cost: usize) -> bool {
    let Budget::Left { steps, stack_start } = BUDGET.get() else { return false };
    let budget = match steps.checked_sub(cost) {
        _ if stack_start.abs_diff(stack_position()) > MAX_STACK_BYTES => Budget::OutOfStack,
        Some(steps) => Budget::Left { steps, stack_start },
        None => Budget::OutOfSteps,
    };
    BUDGET.set(budget);
    matches!(budget, Budget::Left { .. })
}

fn stack_position() -> usize {
    let marker = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&marker)).addr()
}

pub(super) fn keyword<'a>(
    _schema: &'a Map<String, Value>,
    weight: &'a Value,
    _location: Location,
) -> Result<Box<dyn for<'i> Keyword<'i>>, ValidationError<'a>> {
    // Compiling recurses too.
    if !spend(0) {
        return Err(ValidationError::schema(SPENT));
    }
    Ok(Box::new(Guard { weight: weight.as_u64().unwrap_or(0) as usize }))
}

struct Guard {
    weight: usize,
}

impl<'i> Keyword<'i> for Guard {
    fn validate(&self, value: &'i Value) -> Result<(), ValidationError<'i>> {
        if self.is_valid(value) { Ok(()) } else { Err(ValidationError::custom(SPENT)) }
    }

    fn is_valid(&self, value: &'i Value) -> bool {
        let length = match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.len(),
            Value::Object(members) => members.len(),
            _ => 0,
        };
        spend(1 + (self.weight + length) / SIZE_PER_STEP)
    }
}
