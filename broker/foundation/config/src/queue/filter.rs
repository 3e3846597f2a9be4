//! The header filter of a share group (`queue.filter`).

use std::str::FromStr;

use super::headers::{Header, last};
use crate::check::list_items;

/// Bounds the work per record.
const MAX_FILTER_BYTES: usize = 4096;

/// Conditions on a record's headers, all of which must hold.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Filter(Vec<Condition>);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Condition {
    header: String,
    /// Values, or prefixes followed by `*`.
    patterns: Vec<String>,
    negated: bool,
}

impl Filter {
    pub fn matches<'a>(&self, headers: impl Iterator<Item = Header<'a>> + Clone) -> bool {
        self.0.iter().all(|condition| {
            last(headers.clone(), &condition.header).is_some_and(|value| condition.lists(value)) != condition.negated
        })
    }
}

impl Condition {
    fn lists(&self, value: &[u8]) -> bool {
        self.patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => value.starts_with(prefix.as_bytes()),
            None => value == pattern.as_bytes(),
        })
    }

    /// A group discards what its filter does not match, so this rejects what looks like another filter language.
    fn parse(text: &str) -> Option<Self> {
        let (header, negated, patterns) = match text.split_once('=') {
            Some((header, patterns)) => (header, header.strip_suffix('!'), patterns),
            None => (text, text.strip_prefix('!'), "*"),
        };
        let header = negated.unwrap_or(header).trim();
        let patterns: Vec<_> = patterns.split('|').map(|pattern| pattern.trim().to_owned()).collect();
        let is_pattern = |pattern: &String| {
            !pattern.is_empty() && !pattern.strip_suffix('*').unwrap_or(pattern).contains(['=', '*', '"', '\''])
        };
        let is_name = !header.is_empty() && !header.contains([' ', '!', '|', '<', '>', '*', '~', '"', '\'']);
        (is_name && patterns.iter().all(is_pattern)).then(|| Self {
            header: header.to_owned(),
            patterns,
            negated: negated.is_some(),
        })
    }
}

impl FromStr for Filter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > MAX_FILTER_BYTES {
            return Err(format!("the filter has {} bytes; the limit is {MAX_FILTER_BYTES}", text.len()));
        }
        let invalid = |item: &str| {
            format!(
                "{item:?} is not a condition; write name=a|b, name!=a|b, name=prefix*, name or !name, without \
                 quotes, and separate conditions with commas"
            )
        };
        list_items(text)
            .map(|item| Condition::parse(item).ok_or_else(|| invalid(item)))
            .collect::<Result<_, _>>()
            .map(Self)
    }
}
