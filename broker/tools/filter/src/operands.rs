//! Finds the paths, literals and function calls in the outline of a valid expression, and rewrites their uses.

use std::ops::Range;

const OPERATORS: [&str; 6] = ["==", "!=", "<=", ">=", "<", ">"];

/// The position of an operand.
pub(super) type Span = Range<usize>;

pub(super) struct Comparison {
    pub(super) left: Span,
    operator: &'static str,
    pub(super) right: Span,
}

pub(super) struct Operands {
    /// In the order of their starts, so a path comes before those in its filters.
    pub(super) paths: Vec<Span>,
    pub(super) comparisons: Vec<Comparison>,
    /// The paths that are a condition by themselves. Those that end with a filter are left out, because it may select
    /// a default.
    pub(super) tests: Vec<Span>,
    /// The paths that are the argument of `count`, with the same exception.
    pub(super) counted: Vec<Span>,
}

/// Returns the operand that starts at the first character from `from` on that is no space.
fn operand_at(outline: &str, from: usize) -> Span {
    let rest = outline[from..].trim_ascii_start();
    let mut depth = 0;
    let length = rest.bytes().position(|byte| {
        let is_end = depth == 0 && b")]&|!,=<>".contains(&byte);
        depth += i32::from(b"([".contains(&byte)) - i32::from(b")]".contains(&byte));
        is_end
    });
    let start = outline.len() - rest.len();
    start..start + rest[..length.unwrap_or(rest.len())].trim_ascii_end().len()
}

impl Operands {
    pub(super) fn find(outline: &str) -> Self {
        let mut found = Self { paths: Vec::new(), comparisons: Vec::new(), tests: Vec::new(), counted: Vec::new() };
        for (at, first) in outline.char_indices() {
            let before = outline[..at].trim_ascii_end();
            let may_start = before.is_empty() || before.ends_with(['(', '?', '&', '|', '!', ',', '=', '<', '>']);
            if !(may_start && (first.is_ascii_alphanumeric() || "@-'\"".contains(first))) {
                continue;
            }
            let span = operand_at(outline, at);
            if first == '@' {
                found.paths.push(span.clone());
            }
            let after = outline[span.end..].trim_ascii_start();
            let is_argument = before.strip_suffix('(').is_some_and(|name| name.ends_with(char::is_alphabetic));
            if let Some(operator) = OPERATORS.into_iter().find(|operator| after.starts_with(operator)) {
                let right = operand_at(outline, outline.len() - after.len() + operator.len());
                found.comparisons.push(Comparison { left: span, operator, right });
            } else if ends_with_filter(&outline[span.clone()]) {
                continue;
            } else if before.ends_with("count(") {
                found.counted.push(span);
            } else if first == '@' && !is_argument && !before.ends_with([',', '=', '<', '>']) {
                found.tests.push(span);
            }
        }
        found
    }

    /// Hands each decision to [`super::functions`]: `@.id == 5` becomes `compare(@.id,5)==0`, and `!@.id` becomes
    /// `count_set(@.id)==0`.
    pub(super) fn rewrite(&self, text: &str, outline: &str) -> String {
        let mut edits: Vec<(Span, String)> = Vec::new();
        for Comparison { left, operator, right } in &self.comparisons {
            let has_string = [left, right].iter().any(|span| outline[span.start..].starts_with(['\'', '"']));
            let function = if operator.starts_with(['<', '>']) && !has_string { "compare_numbers" } else { "compare" };
            edits.push((left.start..left.start, format!("{function}(")));
            edits.push((left.end..right.start, ",".to_owned()));
            edits.push((right.end..right.end, format!("){operator}0")));
        }
        for path in &self.counted {
            let parenthesis = outline[..path.start].trim_ascii_end().len() - 1;
            edits.push((parenthesis..parenthesis, "_set".to_owned()));
        }
        for path in &self.tests {
            let negation = outline[..path.start].trim_ascii_end().strip_suffix('!').map(str::len);
            edits.push((negation.unwrap_or(path.start)..path.start, "count_set(".to_owned()));
            edits.push((path.end..path.end, if negation.is_some() { ")==0" } else { ")>0" }.to_owned()));
        }
        edits.sort_by_key(|(span, _)| span.start);
        let mut rewritten = text.to_owned();
        for (span, replacement) in edits.into_iter().rev() {
            rewritten.replace_range(span, &replacement);
        }
        rewritten
    }
}

fn ends_with_filter(path: &str) -> bool {
    filters(path).last().is_some_and(|filter| filter.end == path.len())
}

/// Returns the position of each outermost `[?...]` in the outline of a path. An open one ends with the text.
pub(super) fn filters(path: &str) -> Vec<Span> {
    let mut brackets: Vec<Span> = Vec::new();
    let mut depth = 0;
    for (at, byte) in path.bytes().enumerate() {
        depth += i32::from(byte == b'[') - i32::from(byte == b']');
        if byte == b'[' && depth == 1 {
            brackets.push(at..path.len());
        } else if byte == b']'
            && depth == 0
            && let Some(bracket) = brackets.last_mut()
        {
            bracket.end = at + 1;
        }
    }
    brackets.retain(|bracket| path[bracket.start + 1..].trim_start().starts_with('?'));
    brackets
}
