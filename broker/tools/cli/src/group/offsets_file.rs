//! The CSV of `kafka-consumer-groups`: lines of `topic,partition,offset`, or of `group,topic,partition,offset`.
//!
//! The output is what Kafka's tool reads. The input may also be rpk's, or have passed through a spreadsheet. A line
//! whose meaning is in doubt fails the whole file.

#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io::{self, IsTerminal, Read};
use std::path::Path;
use std::str::FromStr;

use anyhow::{Context, anyhow, bail, ensure};
use goatq_admin::groups::Group;
use goatq_admin::reset::ResetPlan;
use serde::Serialize;

use crate::exit::usage;
use crate::table::escape;

/// Enough for about a million offsets.
const MAX_FILE_BYTES: usize = 64 << 20;
/// A group's name has at most 32 KiB, which quoting can double.
const MAX_LINE_BYTES: usize = 128 << 10;
/// Of two that fit a line, the later one separates its fields: numbers and names may contain the earlier ones.
const SEPARATORS: [char; 4] = [' ', ',', ';', '\t'];
const LAYOUTS: &str = "topic,partition,offset or group,topic,partition,offset";

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Row {
    /// Absent in a file of three columns.
    pub(super) group: Option<String>,
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl Row {
    fn new(group: &str, topic: &str, partition: i32, offset: i64) -> Self {
        Self { group: Some(group.to_owned()), topic: topic.to_owned(), partition, offset }
    }

    pub(super) fn committed_by(group: &Group) -> Vec<Self> {
        let name = &group.listing.name;
        group.offsets.iter().filter_map(|it| Some(Self::new(name, &it.topic, it.partition, it.committed?))).collect()
    }

    pub(super) fn planned_by(plan: &ResetPlan) -> Vec<Self> {
        plan.changes.iter().map(|change| Self::new(&plan.group, &change.topic, change.partition, change.to)).collect()
    }
}

/// Formats rows for standard output. On a terminal, control characters are escaped.
pub(super) fn format(rows: &[Row], has_groups: bool) -> String {
    let is_terminal = io::stdout().is_terminal();
    let lines = rows.iter().map(|row| format_row(row, has_groups));
    lines.map(|line| if is_terminal { escape(&line) } else { line }).collect::<Vec<_>>().join("\n")
}

fn format_row(Row { group, topic, partition, offset }: &Row, has_groups: bool) -> String {
    let group = group.as_deref().unwrap_or_default();
    if !has_groups {
        format!("{topic},{partition},{offset}")
    } else if group.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
        format!("{group},{topic},{partition},{offset}")
    } else {
        format!("\"{}\",{topic},{partition},{offset}", group.replace('"', "\"\""))
    }
}

/// Returns what to add to a message about unknown names, if one looks like a spreadsheet's number, date or formula.
pub(super) fn name_hint<'a>(names: impl IntoIterator<Item = &'a String>) -> &'static str {
    let is_converted =
        |name: &String| name.starts_with(|c: char| c.is_ascii_digit() || c == '#') || name == "TRUE" || name == "FALSE";
    if names.into_iter().any(is_converted) {
        ". If a spreadsheet took a name for a number or date, import that column as text"
    } else {
        ""
    }
}

/// Reads a file, or standard input for `-`. Returns at least one row.
#[expect(clippy::disallowed_methods, reason = "the user's file is not in a log directory")]
pub(super) fn read(path: &Path) -> anyhow::Result<Vec<Row>> {
    let is_stdin = path == Path::new("-");
    let name = if is_stdin { "standard input".into() } else { path.to_string_lossy() };
    let limit = MAX_FILE_BYTES as u64 + 1;
    let mut content = Vec::new();
    let result = if is_stdin {
        io::stdin().take(limit).read_to_end(&mut content)
    } else {
        std::fs::File::open(path).and_then(|file| file.take(limit).read_to_end(&mut content))
    };
    result.with_context(|| format!("cannot read {name}"))?;
    parse(&content).map_err(|error| usage(format!("{name}: {error:#}")))
}

fn parse(content: &[u8]) -> anyhow::Result<Vec<Row>> {
    ensure!(content.len() <= MAX_FILE_BYTES, "it exceeds {} MiB; split it by group", MAX_FILE_BYTES >> 20);
    let is_workbook = content.starts_with(b"PK\x03\x04") || content.starts_with(b"\xd0\xcf\x11\xe0");
    ensure!(!is_workbook, "it is a spreadsheet's workbook; save it as CSV");
    let text = goatq_text::encoding::decode(content)?;
    let mut parser = Parser::default();
    // The first Macs ended lines with CR alone, and Excel still offers that.
    let line_end = if text.trim_end().contains('\n') { '\n' } else { '\r' };
    let mut number = 1;
    for line in split_unquoted(&text, line_end) {
        parser.add(line, number).with_context(|| format!("line {number} ({:.80})", escape(line.trim())))?;
        number += 1 + line.matches(line_end).count();
    }
    ensure!(!parser.rows.is_empty(), "it has no offsets; expected lines of {LAYOUTS}");
    Ok(parser.rows)
}

#[derive(Default)]
struct Parser {
    /// Set by the header or the first row.
    columns: Option<Columns>,
    rows: Vec<Row>,
    /// The offset and its line, by group, topic and partition.
    seen: HashMap<(Option<String>, String, i32), (i64, usize)>,
}

impl Parser {
    fn add(&mut self, line: &str, number: usize) -> anyhow::Result<()> {
        ensure!(line.matches('"').count().is_multiple_of(2), "a quote is not closed");
        ensure!(line.len() <= MAX_LINE_BYTES, "it exceeds {} KiB; expected {LAYOUTS}", MAX_LINE_BYTES >> 10);
        // Joining files on Windows leaves byte order marks and Ctrl-Z. A spreadsheet pads rows with empty cells.
        let line = line.trim_matches(['\u{feff}', '\u{1a}', '\r', '\n']).trim_end_matches(SEPARATORS);
        // These first lines are Excel's and PowerShell's.
        if line.is_empty() || (number == 1 && (line == "sep=" || line.starts_with("#TYPE "))) {
            return Ok(());
        }
        let mut cells = fields(line);
        // A spreadsheet that expects another separator keeps the whole line in one cell.
        if let [cell] = cells.as_slice() {
            cells = fields(cell);
        }
        if cells.iter().all(String::is_empty) {
            return Ok(());
        }
        if self.columns.is_none() && cells.len() >= 3 && !cells.iter().any(|cell| is_digits(cell)) {
            self.columns = Some(Columns::from_header(&cells)?);
            return Ok(());
        }
        let columns = match self.columns {
            Some(columns) => columns,
            None => *self.columns.insert(Columns::from_count(cells.len())?),
        };
        let row = columns.row(&cells)?;
        match self.seen.insert((row.group.clone(), row.topic.clone(), row.partition), (row.offset, number)) {
            Some((offset, earlier)) => {
                ensure!(offset == row.offset, "line {earlier} gives this partition offset {offset}; remove one line");
            }
            None => self.rows.push(row),
        }
        Ok(())
    }
}

/// Where each field is in a line.
#[derive(Clone, Copy)]
struct Columns {
    group: Option<usize>,
    topic: usize,
    partition: usize,
    offset: usize,
}

impl Columns {
    fn from_count(count: usize) -> anyhow::Result<Self> {
        ensure!(matches!(count, 3 | 4), "expected {LAYOUTS}");
        Ok(Self { group: count.checked_sub(4), topic: count - 3, partition: count - 2, offset: count - 1 })
    }

    fn from_header(cells: &[String]) -> anyhow::Result<Self> {
        let names: Vec<_> = cells.iter().map(|cell| cell.to_lowercase().replace([' ', '-', '_', '.'], "")).collect();
        let find = |known: &[&str]| names.iter().position(|name| known.contains(&name.as_str()));
        let named = || {
            Some(Self {
                group: find(&["group", "groupid", "consumergroup"]),
                topic: find(&["topic"])?,
                partition: find(&["partition"])?,
                offset: find(&["offset", "newoffset", "currentoffset"])?,
            })
        };
        match named() {
            Some(columns) => {
                ensure!(columns.count() == cells.len(), "remove the columns other than {LAYOUTS}");
                Ok(columns)
            }
            None => bail!("expected {LAYOUTS}, with the numbers in plain digits, or a header with these names"),
        }
    }

    fn count(self) -> usize {
        3 + usize::from(self.group.is_some())
    }

    fn row(self, cells: &[String]) -> anyhow::Result<Row> {
        ensure!(cells.len() == self.count(), "expected {} fields as above, not {}", self.count(), cells.len());
        ensure!(!cells.iter().any(String::is_empty), "a field is empty");
        Ok(Row {
            group: self.group.map(|index| cells[index].clone()),
            topic: cells[self.topic].clone(),
            partition: whole_number("partition", &cells[self.partition])?,
            offset: whole_number("offset", &cells[self.offset])?,
        })
    }
}

fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    text.split(move |character| {
        is_quoted ^= character == '"';
        character == separator && !is_quoted
    })
}

/// Splits a line at the separator that gives it enough fields, and if possible a partition before the last one.
fn fields(line: &str) -> Vec<String> {
    let split = |separator| -> Vec<String> {
        let cells = split_unquoted(line, separator).filter(|cell| separator != ' ' || !cell.is_empty());
        cells.map(|cell| unquote(cell.trim())).collect()
    };
    let fit = |cells: &Vec<String>| match cells.as_slice() {
        [.., _, partition, _] if is_digits(partition) => 4,
        _ => cells.len().min(3),
    };
    SEPARATORS.into_iter().map(split).max_by_key(fit).unwrap_or_default()
}

fn unquote(cell: &str) -> String {
    match cell.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.replace("\"\"", "\""),
        None => cell.to_owned(),
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Takes only digits: `1.000` is one or a thousand, depending on the spreadsheet's language.
fn whole_number<T: FromStr>(field: &str, text: &str) -> anyhow::Result<T> {
    if is_digits(text) {
        return text.parse().map_err(|_| anyhow!("the {field} is too large"));
    }
    let bare = text.replace(|c: char| c.is_whitespace() || ".,'’".contains(c), "");
    if is_digits(&bare) {
        bail!("the {field} has a thousands separator or decimals; format the spreadsheet's column as plain digits");
    }
    if bare.contains(['E', 'e']) && bare.parse::<f64>().is_ok() {
        bail!(
            "the {field} is in scientific notation, in which a spreadsheet drops digits; import the original file \
             with that column as text"
        );
    }
    bail!("the {field} must be a whole number, 0 or more")
}
