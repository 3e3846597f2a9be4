//! Parses a filter expression of RFC 9535, and refuses those that could take long or that cannot match.
//!
//! The library keeps its syntax tree private and cannot be interrupted, so the checks read the expression's outline:
//! its text with the strings blanked. Without lists of selectors, nested `$` and a second `..`, each path visits each
//! value of a record at most once per segment.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use regex::Regex;
use serde_json::Value;
use serde_json_path::{JsonPath, ParseError};

use super::document::{self, FIELDS, text_field};
use super::functions::{self, Pattern};
use super::operands::Operands;
use super::paths::Paths;
use super::{Candidate, invalid};
use goatq_admin::Result;
use goatq_admin::schemas::codec::Part;

const EXAMPLE: &str = "@.value.customer.name == 'Müller' && @.headers.source == 'web'";
/// The query selects the record from an array that holds only the record.
const PREFIX: &str = "$[?";
/// The parser's time doubles with each level of brackets.
const MAX_NESTING: usize = 6;
const MAX_PATTERNS: usize = 8;

/// The first segment of a path in the outline, if it is a name: `.key` or `['key']`.
static FIRST_NAME: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"^(?:\.(\w+)|\[\s*['"](_*)['"]\s*\])"#).expect("the pattern is valid"));

pub(super) struct Expression {
    query: JsonPath,
    pub(super) patterns: Arc<[Pattern]>,
    pub(super) paths: Paths,
    /// The fields of the record whose content matters.
    fields: BTreeSet<&'static str>,
}

/// Returns the bytes of `text`, with `_` for those between quotes.
pub(super) fn blank_strings(text: &str, quotes: &'static [u8]) -> impl Iterator<Item = u8> {
    let mut open = None;
    let mut is_escaped = false;
    text.bytes().map(move |byte| {
        if open.is_none() {
            open = quotes.contains(&byte).then_some(byte);
        } else if open == Some(byte) && !is_escaped {
            open = None;
        } else {
            is_escaped = !is_escaped && byte == b'\\';
            return b'_';
        }
        byte
    })
}

impl Expression {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let whole_query = text.strip_prefix(PREFIX).and_then(|rest| rest.strip_suffix(']'));
        let parsed = Self::read(whole_query.unwrap_or(text).trim());
        parsed.map_err(|cause| invalid(format!("invalid filter: {cause}. An example of a filter: {EXAMPLE}")))
    }

    fn read(text: &str) -> Result<Self, String> {
        let outline = String::from_utf8_lossy(&Vec::from_iter(blank_strings(text, b"'\""))).into_owned();
        let mut survey = Survey { text, outline: &outline, ..Default::default() };
        outline.char_indices().try_for_each(|(at, character)| survey.step(at, character))?;
        let query = |text: &str| JsonPath::parse(&format!("{PREFIX}{text}]"));
        query(text).map_err(|error| explain(text, &outline, &error))?;
        let mut text = text.to_owned();
        let mut outline = outline.clone();
        for at in survey.roots {
            text.replace_range(at..=at, "@");
            outline.replace_range(at..=at, "@");
        }
        let operands = Operands::find(&outline);
        let paths = Paths::new(&text, &outline, &operands)?;
        for name in survey.texts {
            text[name].make_ascii_uppercase();
        }
        let query = query(&operands.rewrite(&text, &outline)).map_err(|error| error.message().to_owned())?;
        Ok(Self { query, patterns: survey.patterns.into(), paths, fields: survey.fields })
    }

    pub(super) fn reads_field(&self, name: &str) -> bool {
        self.fields.contains(name)
    }

    pub(super) fn reads(&self, part: Part) -> bool {
        self.reads_json(part) || self.reads_field(text_field(part))
    }

    pub(super) fn reads_json(&self, part: Part) -> bool {
        self.reads_field(if part == Part::Key { "key" } else { "value" })
    }

    pub(super) fn holds_for(&self, candidate: &Candidate) -> Result<bool> {
        let root = Value::Array(vec![document::build(candidate, self)?]);
        self.paths.observe(&root[0]);
        let hidden = document::hidden(candidate, self, &root[0])?;
        let holds = functions::evaluate(&self.query, &self.patterns, &root, hidden)?;
        if !holds {
            self.paths.check_headers(candidate.record)?;
        }
        Ok(holds)
    }
}

/// Says where the parser stopped, and names the likely mistake.
fn explain(text: &str, outline: &str, error: &ParseError) -> String {
    let at = error.position().saturating_sub(PREFIX.len());
    let before = outline.get(..at).unwrap_or(outline);
    let rest = text.get(at..).unwrap_or_default().trim_start();
    let term = before.rsplit(['&', '|']).next().unwrap_or_default();
    let starts_with = |words: &[&str]| words.iter().any(|word| rest.to_lowercase().starts_with(word));
    let hint = if error.message().contains("function") || error.message().contains("args") {
        "the functions are match(text, 'pattern'), search(text, 'pattern'), length(), count() and value()"
    } else if starts_with(&["and ", "or "]) {
        "join conditions with && or ||"
    } else if starts_with(&["=", "<>"]) && !starts_with(&["=="]) {
        "compare with == or !="
    } else if rest.starts_with('-') {
        "put such a name in brackets, as in @.headers['trace-id']"
    } else if term.contains(['*', ':']) || term.contains("..") {
        "to test each element of an array, write @.value.items[?@.sku == 'A-1']"
    } else if text.contains('\\') {
        r"write \\ for a backslash in a string"
    } else {
        "start each path with @, and put text in straight quotes"
    };
    let place = if rest.is_empty() { "it is incomplete".to_owned() } else { format!("cannot read `{rest}`") };
    format!("{place}; {hint}")
}

/// What one pass over the outline finds.
#[derive(Default)]
struct Survey<'a> {
    text: &'a str,
    outline: &'a str,
    /// The positions of the open brackets and parentheses.
    open: Vec<usize>,
    /// Whether the current path from the record has a `..`, also in its nested filters.
    descends: bool,
    /// The positions of `$`, which stands for the record.
    roots: Vec<usize>,
    /// The positions of the names `key` and `value` that stand for the whole text.
    texts: Vec<Range<usize>>,
    fields: BTreeSet<&'static str>,
    patterns: Vec<Pattern>,
}

impl Survey<'_> {
    fn step(&mut self, at: usize, character: char) -> Result<(), String> {
        let rest = self.outline[at + character.len_utf8()..].trim_start();
        let is_bracket = |at: &usize| self.outline[*at..].starts_with('[');
        let is_nested = self.open.iter().any(is_bracket);
        match character {
            '(' | '[' if self.open.len() == MAX_NESTING => {
                return Err(format!("it nests more than {MAX_NESTING} brackets"));
            }
            // The library finds nothing there in a comparison.
            '[' if rest.starts_with('-') && rest.split(']').next().is_some_and(|index| !index.contains(':')) => {
                return Err("an index cannot be negative; value(@.value.items[-1:]) is the last element".into());
            }
            '(' | '[' => self.open.push(at),
            ')' | ']' => _ = self.open.pop().ok_or_else(|| format!("a {character} closes nothing"))?,
            ',' => match self.open.last() {
                Some(&open) if !is_bracket(&open) => self.pattern(open, self.outline.len() - rest.len())?,
                _ => return Err("a comma only separates a function's arguments; join conditions with && or ||".into()),
            },
            '$' if is_nested => return Err("a filter in brackets cannot use $; use @ for the element".into()),
            '@' | '$' if !is_nested => {
                self.descends = false;
                self.roots.extend((character == '$').then_some(at));
                self.field(&self.outline[..at], rest)?;
            }
            '.' if rest.starts_with('.') && std::mem::replace(&mut self.descends, true) => {
                return Err("a path can have only one `..`".into());
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes which field a path from the record reads. Its `@` is between `before` and `rest`.
    fn field(&mut self, before: &str, rest: &str) -> Result<(), String> {
        let Some(found) = FIRST_NAME.captures(rest) else {
            self.fields.extend(FIELDS);
            return Ok(());
        };
        let start = self.outline.len() - rest.len();
        let after = &rest[found[0].len()..];
        let place = found.get(1).or(found.get(2)).map_or(0..0, |name| start + name.start()..start + name.end());
        let name = &self.text[place.clone()];
        let field = FIELDS.into_iter().find(|field| *field == name).ok_or_else(|| {
            let segment = &self.text[start..start + found[0].len()];
            format!(
                "a record has no {name}, only {}; for a field of the value, write @.value{segment}",
                FIELDS.join(", ")
            )
        })?;
        if is_used_as_text(before, after) && field != "headers" {
            let part = match field {
                "key" => Part::Key,
                "value" => Part::Value,
                "timestamp" => {
                    return Err("a timestamp is a number of Unix milliseconds, such as 1577836800000 for \
                                           the start of 2020 in UTC; write it without quotes"
                        .into());
                }
                _ => return Err(format!("the {field} is a number; compare it with a number without quotes")),
            };
            self.texts.push(place);
            self.fields.insert(text_field(part));
            return Ok(());
        }
        // A search for tombstones works on any values.
        let compared = ["==", "!="].into_iter().find_map(|operator| after.trim_start().strip_prefix(operator));
        if field == "headers" || !compared.is_some_and(|other| other.trim_start().starts_with("null")) {
            self.fields.insert(field);
        }
        Ok(())
    }

    /// Compiles the argument at `at`, if the parenthesis at `open` belongs to a function that takes a pattern.
    fn pattern(&mut self, open: usize, at: usize) -> Result<(), String> {
        let is_whole = self.outline[..open].ends_with("match");
        if !is_whole && !self.outline[..open].ends_with("search") {
            return Ok(());
        }
        if self.patterns.len() == MAX_PATTERNS {
            return Err(format!("it has more than {MAX_PATTERNS} patterns"));
        }
        let quoted = self.outline[at..].strip_prefix(['\'', '"']);
        let length = quoted.and_then(|rest| rest.find(['\'', '"'])).ok_or("a pattern must be a string in quotes")?;
        let literal = &self.text[at..at + length + 2];
        let source = unquote(literal).ok_or_else(|| format!(r"cannot read {literal}; write \\ for a backslash"))?;
        self.patterns.push(Pattern::new(source, is_whole).map_err(|cause| format!("pattern {literal}: {cause}"))?);
        Ok(())
    }
}

/// Whether the path ends here, and is compared with a string or tested by a pattern. Takes the outline around it.
fn is_used_as_text(before: &str, after: &str) -> bool {
    let is_operator = |character: char| character.is_whitespace() || "=!<>".contains(character);
    let follows_string = before.trim_end_matches(is_operator).ends_with(['\'', '"']);
    after.trim_start_matches(is_operator).starts_with(['\'', '"', ','])
        || (follows_string && !after.trim_start().starts_with(['.', '[']))
}

/// A string in single quotes differs from JSON's only in which quote it escapes.
pub(super) fn unquote(literal: &str) -> Option<String> {
    let Some(inner) = literal.strip_prefix('\'') else { return serde_json::from_str(literal).ok() };
    let inner = inner.strip_suffix('\'')?.replace(r"\'", "'").replace('"', "\\\"");
    serde_json::from_str(&format!("\"{inner}\"")).ok()
}
