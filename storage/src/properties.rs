//! Parser for the `java.util.Properties` format of `meta.properties` and `server.properties`.

/// One entry of a properties file.
#[derive(Debug)]
pub struct Property {
    /// The line on which the entry starts, counted from 1.
    pub line: usize,
    /// The unescaped key.
    pub key: String,
    /// The unescaped value, including trailing whitespace.
    pub value: String,
    /// Whether the entry has an invalid Unicode escape or continues past the end of the file.
    pub(crate) has_invalid_escape: bool,
}

/// Returns the entries in file order, including repeated keys. An invalid Unicode escape becomes U+FFFD.
pub fn parse(text: &str) -> Vec<Property> {
    let mut lines = text.lines().map(str::trim_start).zip(1..);
    let mut properties = Vec::new();
    while let Some((mut part, line)) = lines.next() {
        if part.is_empty() || part.starts_with(['#', '!']) {
            continue;
        }
        let (mut entry, mut has_invalid_escape) = (part.to_owned(), false);
        // An odd number of trailing backslashes continues the entry on the next line.
        while part.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1 {
            entry.pop();
            let next = lines.next();
            has_invalid_escape = next.is_none();
            part = next.map_or("", |(part, _)| part);
            entry.push_str(part);
        }
        let (key, rest) = entry.split_at(separator(&entry));
        let rest = rest.trim_start();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start();
        let [key, value] = [key, value].map(|text| unescape(text, &mut has_invalid_escape));
        properties.push(Property { line, key, value, has_invalid_escape });
    }
    properties
}

/// Finds the separator: the first unescaped `=`, `:` or whitespace.
fn separator(line: &str) -> usize {
    let mut escaped = false;
    for (at, c) in line.char_indices() {
        if !escaped && (c == '=' || c == ':' || c.is_whitespace()) {
            return at;
        }
        escaped = c == '\\' && !escaped;
    }
    line.len()
}

fn unescape(text: &str, has_invalid_escape: &mut bool) -> String {
    let mut result = String::with_capacity(text.len());
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        if c != '\\' {
            result.push(c);
            continue;
        }
        match chars.next() {
            Some('t') => result.push('\t'),
            Some('n') => result.push('\n'),
            Some('r') => result.push('\r'),
            Some('f') => result.push('\u{c}'),
            Some('u') => {
                let digits: String = chars.by_ref().take(4).collect();
                let unit = u32::from_str_radix(&digits, 16).ok().and_then(char::from_u32);
                *has_invalid_escape |= unit.is_none();
                result.push(unit.unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            Some(other) => result.push(other),
            None => {}
        }
    }
    result
}
