//! The functions that expressions call. The library's own `match` and `search` compile their pattern for every call,
//! and its comparisons round 64-bit numbers.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::sync::Arc;

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};
use serde_json::{Number, Value};
use serde_json_path::JsonPath;
use serde_json_path::functions::{LogicalType, ValueType};

use super::invalid;
use crate::Result;

/// Limits a compiled pattern. A class such as `\w` takes about 50 KB for each repetition.
const MAX_PATTERN_BYTES: usize = 4 << 20;
const MAX_CACHE_BYTES: usize = 1 << 20;
/// The work that patterns may do on one record. At worst, a pattern takes a step per byte and position.
const MAX_STEPS: usize = 32 << 20;

pub(super) struct Pattern {
    source: String,
    /// Whether the pattern must match the whole text.
    is_whole: bool,
    regex: Regex,
    positions: usize,
}

impl Pattern {
    pub(super) fn new(source: String, is_whole: bool) -> Result<Self, String> {
        let syntax = regex_syntax::parse(&source).map_err(|error| match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            error => error.to_string(),
        })?;
        let mut builder = RegexBuilder::new(&if is_whole { format!("^(?:{source})$") } else { source.clone() });
        let built = builder.size_limit(MAX_PATTERN_BYTES).dfa_size_limit(MAX_CACHE_BYTES).build();
        let regex = built.map_err(|error| error.to_string().trim_end_matches('.').to_owned())?;
        Ok(Self { regex, positions: positions(&syntax), source, is_whole })
    }
}

/// Counts the characters and classes of a pattern, with its repetitions written out.
fn positions(pattern: &Hir) -> usize {
    let inner = pattern.kind().subs().iter().map(positions).fold(0, usize::saturating_add).max(1);
    match pattern.kind() {
        HirKind::Literal(literal) => literal.0.len(),
        HirKind::Repetition(times) => inner.saturating_mul(times.max.unwrap_or(times.min).max(1) as usize),
        _ => inner,
    }
}

struct Evaluation {
    patterns: Arc<[Pattern]>,
    steps: usize,
}

thread_local! {
    /// The library passes a function nothing but its arguments.
    static EVALUATION: RefCell<Option<Evaluation>> = const { RefCell::new(None) };
}

/// Returns whether the query selects anything. `patterns` has every pattern in the query.
pub(super) fn evaluate(query: &JsonPath, patterns: &Arc<[Pattern]>, root: &Value) -> Result<bool> {
    EVALUATION.set(Some(Evaluation { patterns: patterns.clone(), steps: 0 }));
    let holds = !query.query(root).is_empty();
    if EVALUATION.take().is_some_and(|evaluation| evaluation.steps > MAX_STEPS) {
        return Err(invalid("its text is too long for the filter's patterns; use shorter ones, or search for text"));
    }
    Ok(holds)
}

fn is_match(text: &ValueType, pattern: &ValueType, is_whole: bool) -> Option<bool> {
    let (text, source) = (text.as_value()?.as_str()?, pattern.as_value()?.as_str()?);
    EVALUATION.with_borrow_mut(|evaluation| {
        let Evaluation { patterns, steps } = evaluation.as_mut()?;
        let pattern = patterns.iter().find(|pattern| pattern.is_whole == is_whole && pattern.source == source)?;
        *steps = steps.saturating_add(pattern.positions.saturating_mul(text.len() + 1));
        Some(*steps <= MAX_STEPS && pattern.regex.is_match(text))
    })
}

#[serde_json_path::function(name = "match")]
fn match_whole(text: ValueType, pattern: ValueType) -> LogicalType {
    is_match(&text, &pattern, true).unwrap_or(false).into()
}

#[serde_json_path::function]
fn search(text: ValueType, pattern: ValueType) -> LogicalType {
    is_match(&text, &pattern, false).unwrap_or(false).into()
}

/// Accepts a number in a string too, because keys, headers and Protobuf's 64-bit fields hold their numbers so.
fn number(value: &ValueType) -> Option<Number> {
    /// No 64-bit number needs more digits.
    const MAX_BYTES: usize = 64;
    match value.as_value()? {
        Value::Number(number) => Some(number.clone()),
        Value::String(text) if text.len() <= MAX_BYTES => text.parse().ok(),
        _ => None,
    }
}

fn order(left: &ValueType, right: &ValueType) -> Option<Ordering> {
    let (left, right) = (number(left)?, number(right)?);
    match (left.as_i128(), right.as_i128()) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => left.as_f64()?.partial_cmp(&right.as_f64()?),
    }
}

// Returns -1, 0 or 1, or nothing unless both arguments are numbers.
#[serde_json_path::function]
fn compare_numbers(left: ValueType, right: ValueType) -> ValueType<'static> {
    order(&left, &right).map_or(ValueType::Nothing, |order| ValueType::Value((order as i8).into()))
}
