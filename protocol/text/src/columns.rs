//! Aligns text on a terminal, where a character takes up to two columns. The padding of `format!` counts characters.

use unicode_width::UnicodeWidthStr;

/// Returns the number of columns that the text takes.
pub fn width(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { text.width() }
}

/// Appends spaces until the text takes at least this many columns.
pub fn pad(text: &str, columns: usize) -> String {
    text.to_owned() + &" ".repeat(columns.saturating_sub(width(text)))
}
