//! Tables and values for people.

use std::fmt::{self, Display};

use goatq_admin::configs::ConfigEntry;
pub use goatq_admin::count;
pub(crate) use goatq_admin::size;
pub(crate) use goatq_filter::shown::escape;
use goatq_text::columns::{self, pad};
use jiff::SignedDuration;

/// A longer cell does not widen its column.
const MAX_COLUMN_WIDTH: usize = 80;

/// Left-aligned columns. An empty cell shows as `-`.
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(headers: &[&str]) -> Self {
        Self { rows: vec![headers.iter().map(|header| escape(header)).collect()] }
    }

    pub fn row(&mut self, cells: &[&dyn Display]) {
        let cells = cells.iter().map(|cell| escape(&cell.to_string()));
        self.rows.push(cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).collect());
    }

    /// Returns the table, or `message` if it has only headers.
    pub(crate) fn or(&self, message: &str) -> String {
        if self.rows.len() > 1 { self.to_string() } else { format!("{message}\n") }
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = |column: usize| {
            let widths = self.rows.iter().filter_map(|row| Some(columns::width(row.get(column)?)));
            widths.filter(|width| *width <= MAX_COLUMN_WIDTH).max().unwrap_or(0)
        };
        let widths: Vec<_> = (0..self.rows[0].len()).map(width).collect();
        for row in &self.rows {
            let cells: Vec<_> = row.iter().zip(&widths).map(|(cell, width)| pad(cell, *width)).collect();
            writeln!(f, "{}", cells.join("  ").trim_end())?;
        }
        Ok(())
    }
}

/// Escapes text that starts in column `indent`, and wraps it on a terminal. A `command` stays on one line.
pub(crate) fn wrap(text: &str, indent: usize) -> String {
    let columns = rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |size| usize::from(size.ws_col));
    let mut wrapped = String::new();
    let mut column = indent;
    let mut quoted = false;
    let is_break = |character: char| {
        quoted ^= character == '`';
        character == ' ' && !quoted
    };
    for word in escape(text).split_inclusive(is_break) {
        let width = columns::width(word);
        if columns > 0 && column > indent && column + width > columns {
            wrapped += &format!("\n{:indent$}", "");
            column = indent;
        }
        wrapped += word;
        column += width;
    }
    wrapped
}

/// Formats ids as `1,2,3`.
pub(crate) fn list(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

pub(crate) fn optional(value: Option<impl Display>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Formats a duration in whole seconds, such as `1m30s`.
pub(crate) fn age(ms: Option<i64>) -> String {
    optional(ms.map(|ms| format!("{:#}", SignedDuration::from_secs(ms / 1000)).replace(' ', "")))
}

/// Lists the configs that are set, or all of them.
pub(crate) fn configs(entries: &[ConfigEntry], all: bool) -> String {
    let mut table = Table::new(&["CONFIG", "SOURCE", "VALUE"]);
    for entry in entries.iter().filter(|entry| all || entry.source != "default") {
        let value = if entry.sensitive { Some("(hidden)") } else { entry.value.as_deref() };
        let configured = entry.configured.as_ref().map(|set| format!(" (in effect instead of {set})"));
        table.row(&[&entry.name, &entry.source, &format!("{}{}", optional(value), configured.unwrap_or_default())]);
    }
    table.or("No config is set.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_aligned_and_escaped() {
        let mut table = Table::new(&["NAME", "SIZE"]);
        table.row(&[&"größe", &size(1536)]);
        table.row(&[&"a\n\x1b", &""]);
        assert_eq!(table.to_string(), "NAME       SIZE\ngröße      1.5 KiB\na\\n\\u{1b}  -\n");
    }

    #[test]
    fn cells_are_aligned_by_columns_not_characters() {
        let mut table = Table::new(&["NAME", "ID"]);
        table.row(&[&"山羊🐐", &1]);
        table.row(&[&"e\u{301}", &2]);
        assert_eq!(table.to_string(), "NAME    ID\n山羊🐐  1\ne\u{301}       2\n");
    }

    #[test]
    fn direction_overrides_are_escaped_and_ordinary_text_is_not() {
        let ordinary = "שלום\u{200f} می\u{200c}خواهم 👩\u{200d}💻";
        let mut table = Table::new(&["a\u{2067}"]);
        table.row(&[&"b\u{202e}c"]);
        table.row(&[&ordinary]);
        assert_eq!(table.to_string(), format!("a\\u{{2067}}\nb\\u{{202e}}c\n{ordinary}\n"));
    }
}
