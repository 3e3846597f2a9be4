//! The fields that an expression names: how a schema must show them, and whether any record had them.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use goatq_config::queue::headers::last;
use goatq_schema::View;
use regex::Regex;
use serde_json::Value;
use serde_json_path::JsonPath;

use super::invalid;
use super::operands::{Comparison, Operands, Span, filters};
use super::syntax::unquote;
use goatq_admin::Result;
use goatq_admin::consume::ConsumedRecord;

/// A segment in the outline that is a name: `.id` or `['id']`.
static NAME: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"\.([[:word:][:^ascii:]]+)|\[\s*(['"]_*['"])\s*\]"#).expect("the pattern is valid"));

/// A path from the record, with `[*]` in place of its filters.
struct Field {
    path: String,
    query: JsonPath,
    is_found: AtomicBool,
}

#[derive(Default)]
pub(super) struct Paths {
    names: BTreeSet<String>,
    /// The names before a wildcard or a filter.
    listed: BTreeSet<String>,
    /// Whether a bare `@` stands for fields of any name.
    reads_any_field: bool,
    /// Whether it matters if a field is set or only has its default.
    pub(super) tests_presence: bool,
    /// The headers that are compared with a number.
    numeric_headers: Vec<String>,
    /// Whether a comparison may have a number on one side and an enum on the other.
    pub(super) compares_number: bool,
    fields: Vec<Field>,
    has_read_a_record: AtomicBool,
}

/// Returns each name within `span`, and where its segment ends.
fn names(text: &str, outline: &str, span: &Span) -> Vec<(String, usize)> {
    let text = &text[span.clone()];
    let names = NAME.captures_iter(&outline[span.clone()]).filter_map(|found| {
        let name = match found.get(1) {
            Some(plain) => plain.as_str().to_owned(),
            None => unquote(&text[found.get(2)?.range()])?,
        };
        Some((name, span.start + found.get(0)?.end()))
    });
    names.collect()
}

/// Returns the segments that lead from the record to the end of `path`, through the paths around it.
fn segments(text: &str, outline: &str, all: &[Span], path: &Span) -> String {
    let mut joined = String::new();
    for outer in all.iter().filter(|outer| outer.contains(&path.start)) {
        let span = outer.start + 1..path.end;
        let mut segments = text[span.clone()].to_owned();
        for filter in filters(&outline[span]).into_iter().rev() {
            segments.replace_range(filter, "[*]");
        }
        joined += &segments;
    }
    joined
}

/// Only a literal is known to be no number.
fn may_be_number(operand: &str) -> bool {
    !["null", "true", "false"].contains(&operand) && unquote(operand).is_none_or(|text| text.parse::<i128>().is_ok())
}

impl Paths {
    pub(super) fn new(text: &str, outline: &str, operands: &Operands) -> Result<Self, String> {
        let tests_presence = !operands.tests.is_empty() || !operands.counted.is_empty();
        let mut paths = Self { tests_presence, ..Self::default() };
        for span in &operands.paths {
            paths.reads_any_field |= span.len() == 1;
            for (name, end) in names(text, outline, span) {
                if outline[end..].trim_start_matches([' ', '.', '[']).starts_with(['*', '?']) {
                    paths.listed.insert(name.clone());
                }
                paths.names.insert(name);
            }
            let segments = segments(text, outline, &operands.paths, span);
            let path = format!("@{segments}");
            if paths.fields.iter().all(|field| field.path != path) {
                let query = JsonPath::parse(&format!("${segments}")).map_err(|error| error.message().to_owned())?;
                paths.fields.push(Field { path, query, is_found: AtomicBool::new(false) });
            }
        }
        for Comparison { left, right, .. } in &operands.comparisons {
            paths.compares_number |= may_be_number(&text[left.clone()]) && may_be_number(&text[right.clone()]);
            for (path, other) in [(left, right), (right, left)] {
                let is_number = outline[other.clone()].parse::<f64>().is_ok();
                if let [(first, _), (name, end)] = names(text, outline, path).as_slice()
                    && first == "headers"
                    && *end == path.end
                    && is_number
                {
                    paths.numeric_headers.push(name.clone());
                }
            }
        }
        Ok(paths)
    }

    /// Notes which fields a record's document has.
    pub(super) fn observe(&self, document: &Value) {
        self.has_read_a_record.store(true, Relaxed);
        for field in self.not_found() {
            field.is_found.store(!field.query.query(document).is_empty(), Relaxed);
        }
    }

    /// Whether the expression may compare an enum's name in this document with a number.
    pub(super) fn may_need_enum_numbers(&self, document: &Value) -> bool {
        let is_name = |value: &Value| value.as_str().is_some_and(|text| text.parse::<i128>().is_err());
        self.compares_number && self.fields.iter().any(|field| field.query.query(document).into_iter().any(is_name))
    }

    fn not_found(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| !field.is_found.load(Relaxed))
    }

    pub(super) fn are_all_found(&self) -> bool {
        self.not_found().next().is_none()
    }

    pub(super) fn missing(&self) -> Option<Vec<String>> {
        self.has_read_a_record.load(Relaxed).then(|| self.not_found().map(|field| field.path.clone()).collect())
    }

    /// Fails if a header may hold the wanted number in a binary form, which only its producer knows.
    pub(super) fn check_headers(&self, record: &ConsumedRecord) -> Result<()> {
        let is_binary = |value: &[u8]| value.contains(&0) || str::from_utf8(value).is_err();
        match self.numeric_headers.iter().find(|name| last(record.raw_headers(), name).is_some_and(is_binary)) {
            Some(name) => Err(invalid(format!("header {name}: it is binary, and a filter reads numbers only as text"))),
            None => Ok(()),
        }
    }
}

impl View for Paths {
    fn uses_name(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    fn lists_members(&self, field: &str) -> bool {
        self.listed.contains(field)
    }

    fn reads_default(&self, field: &str, _json: &str) -> bool {
        self.reads_any_field || self.uses_name(field)
    }
}
