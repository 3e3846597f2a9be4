//! The functions that expressions call. The library's own `match` and `search` compile their pattern for every call,
//! and its comparisons round 64-bit numbers.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::sync::Arc;

use goatq_schema::View;
use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Hir, HirKind};
use serde_json::Value;
use serde_json_path::JsonPath;
use serde_json_path::functions::{LogicalType, NodesType, ValueType};

use super::document::{Hidden, address};
use super::invalid;
use super::text::field_start;
use goatq_admin::Result;

/// Limits a compiled pattern. A class such as `\w` takes about 50 KB for each repetition.
const MAX_PATTERN_BYTES: usize = 4 << 20;
const MAX_CACHE_BYTES: usize = 1 << 20;
/// The work that patterns may do on one record. At worst, a pattern takes a step per byte and position.
const MAX_STEPS: usize = 32 << 20;
/// Stands for any content of a field. Printed JSON never has this character, so only a wildcard matches it.
const FILLER: &str = "\u{1}";
/// Limits the work for each default. A pattern with more positions never counts as one for any content.
const MAX_FILLER_LENGTH: usize = 256;

pub(super) struct Pattern {
    source: String,
    /// Whether the pattern must match the whole text.
    is_whole: bool,
    regex: Regex,
    positions: usize,
}

impl View for Pattern {
    fn uses_name(&self, name: &str) -> bool {
        self.source.contains(name)
    }

    fn lists_members(&self, _field: &str) -> bool {
        true
    }

    /// Reads every default, unless the pattern only asks whether the field is there, as `error` and `"error":".*"` do.
    fn reads_default(&self, field: &str, json: &str) -> bool {
        self.regex.is_match(json) || !self.matches_any_value(field, json)
    }
}

impl Pattern {
    fn matches_any_value(&self, field: &str, default: &str) -> bool {
        let start = field_start(field, default);
        if !matches!(default, "\"\"" | "[]" | "{}") || self.positions > MAX_FILLER_LENGTH {
            return self.regex.is_match(&start);
        }
        let matches = |content: String| self.regex.is_match(&format!("{start}{content}{}", &default[1..]));
        // Only a repetition without an upper bound reaches across the filler. `[^t]*` does too, but not across text.
        let text = (' '..='~').filter(|character| !"\"\\]}".contains(*character));
        matches(FILLER.repeat(self.positions)) && matches(text.collect())
    }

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
    hidden: Hidden,
}

thread_local! {
    /// The library passes a function nothing but its arguments.
    static EVALUATION: RefCell<Option<Evaluation>> = const { RefCell::new(None) };
}

/// Returns whether the query selects anything. `patterns` has every pattern in the query.
pub(super) fn evaluate(query: &JsonPath, patterns: &Arc<[Pattern]>, root: &Value, hidden: Hidden) -> Result<bool> {
    EVALUATION.set(Some(Evaluation { patterns: patterns.clone(), steps: 0, hidden }));
    let holds = !query.query(root).is_empty();
    if EVALUATION.take().is_some_and(|evaluation| evaluation.steps > MAX_STEPS) {
        return Err(invalid("its text is too long for the filter's patterns; use shorter ones, or search for text"));
    }
    Ok(holds)
}

fn is_match(text: &ValueType, pattern: &ValueType, is_whole: bool) -> Option<bool> {
    let place = address(text.as_value()?);
    let text = text.as_value()?.as_str()?;
    let source = pattern.as_value()?.as_str()?;
    EVALUATION.with_borrow_mut(|evaluation| {
        let Evaluation { patterns, steps, hidden } = evaluation.as_mut()?;
        let index = patterns.iter().position(|pattern| pattern.is_whole == is_whole && pattern.source == source)?;
        let pattern = &patterns[index];
        let with_defaults = hidden.texts.get(&(place, index)).map(Vec::as_slice).unwrap_or_default();
        let length = with_defaults.iter().map(String::len).fold(text.len(), usize::max);
        *steps = steps.saturating_add(pattern.positions.saturating_mul(length + 1));
        Some(
            *steps <= MAX_STEPS
                && (pattern.regex.is_match(text) || with_defaults.iter().any(|text| pattern.regex.is_match(text))),
        )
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

fn without_defaults(nodes: NodesType) -> usize {
    EVALUATION.with_borrow(|evaluation| {
        let is_default =
            |node: &Value| evaluation.as_ref().is_some_and(|it| it.hidden.defaults.contains(&address(node)));
        nodes.into_iter().filter(|node| !is_default(node)).count()
    })
}

#[serde_json_path::function]
fn count_set(nodes: NodesType) -> ValueType<'static> {
    ValueType::Value(without_defaults(nodes).into())
}

/// No 128-bit number needs more digits.
const MAX_NUMBER_BYTES: usize = 64;

/// Accepts a number in a string too, because keys, headers and Protobuf's 64-bit fields hold their numbers so.
fn integer(value: &Value) -> Option<i128> {
    match value {
        Value::String(text) if text.len() <= MAX_NUMBER_BYTES => text.parse().ok(),
        _ => value.as_number()?.as_i128(),
    }
}

fn float(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        Some(text) if text.len() <= MAX_NUMBER_BYTES => text.parse::<f64>().ok().filter(|number| number.is_finite()),
        _ => value.as_f64(),
    }
}

fn order_numbers(left: &Value, right: &Value) -> Option<Ordering> {
    match (integer(left), integer(right)) {
        (Some(left), Some(right)) => Some(left.cmp(&right)),
        _ => float(left)?.partial_cmp(&float(right)?),
    }
}

/// Orders an enum and a number, which may be text. Two enums have no such order.
fn order_enum(left: &Value, right: &Value) -> Option<Ordering> {
    EVALUATION.with_borrow(|evaluation| {
        let numbers = &evaluation.as_ref()?.hidden.enum_numbers;
        let is_number = |value: &Value| value.is_number() || integer(value).is_some();
        match (numbers.get(&address(left)), numbers.get(&address(right))) {
            (Some(number), None) if is_number(right) => order_numbers(number, right),
            (None, Some(number)) if is_number(left) => order_numbers(left, number),
            _ => None,
        }
    })
}

/// Text and enums count as numbers beside a number. Text counts as a boolean beside a boolean.
fn order(left: &ValueType, right: &ValueType) -> Option<Ordering> {
    let left = left.as_value()?;
    let right = right.as_value()?;
    if let Some(order) = order_enum(left, right) {
        return Some(order);
    }
    match (left, right) {
        (Value::String(left), Value::String(right)) => Some(left.cmp(right)),
        (Value::String(text), Value::Bool(flag)) | (Value::Bool(flag), Value::String(text)) => {
            (text.parse::<bool>() == Ok(*flag)).then_some(Ordering::Equal)
        }
        (left, right) if left == right => Some(Ordering::Equal),
        (left, right) => order_numbers(left, right),
    }
}

/// Returns -1, 0 or 1, or nothing for values that have no order.
fn sign(order: Option<Ordering>) -> ValueType<'static> {
    order.map_or(ValueType::Nothing, |order| ValueType::Value((order as i8).into()))
}

#[serde_json_path::function]
fn compare(left: ValueType, right: ValueType) -> ValueType<'static> {
    let are_absent = left.as_value().is_none() && right.as_value().is_none();
    sign(if are_absent { Some(Ordering::Equal) } else { order(&left, &right) })
}

// Orders two texts as numbers if both are numbers.
#[serde_json_path::function]
fn compare_numbers(left: ValueType, right: ValueType) -> ValueType<'static> {
    let by_number = left.as_value().zip(right.as_value()).and_then(|(left, right)| order_numbers(left, right));
    sign(by_number.or_else(|| order(&left, &right)))
}
