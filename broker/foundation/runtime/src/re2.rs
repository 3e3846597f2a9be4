//! Regular expressions in the syntax of RE2/J, which Kafka uses for topic subscriptions and ListTransactions.
//!
//! The `regex` crate does the matching. Its own syntax is close to RE2's but differs in character classes, braces,
//! escapes and flags, so this module rewrites an expression into a subset that has one meaning: groups, repetitions,
//! anchors and explicit code point ranges.

mod class;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::hir::ClassUnicode;

/// Longest expression, in bytes.
const MAX_LENGTH: usize = 32 << 10;
/// Longest rewritten expression, in bytes.
const MAX_REWRITTEN: usize = 1 << 20;
/// Memory of the matcher's state cache, in bytes.
const MAX_CACHE: usize = 128 << 10;
/// Largest count in `{n,m}`, as in RE2.
const MAX_REPEAT: u32 = 1000;

/// The characters that the matched strings can contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Alphabet {
    /// For topic names. Classes such as `\p{L}` shrink to their ASCII part, which keeps the automaton small.
    Ascii,
    Unicode,
}

impl Alphabet {
    /// Memory of a compiled expression, in bytes.
    fn size_limit(self) -> usize {
        match self {
            Self::Ascii => 1 << 20,
            Self::Unicode => 10 << 20,
        }
    }
}

/// Why an expression was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("{0}; use RE2 syntax")]
    Syntax(&'static str),
    #[error("the expression is too large; shorten it or lower its repeat counts")]
    TooLarge,
}

/// A compiled expression that matches whole strings.
#[derive(Debug)]
pub struct Pattern(Regex);

impl Pattern {
    /// Compiles an RE2 expression.
    pub fn new(text: &str, alphabet: Alphabet) -> Result<Self, PatternError> {
        if text.len() > MAX_LENGTH {
            return Err(PatternError::TooLarge);
        }
        let rewritten = Rewriter::new(text, alphabet).run()?;
        builder(&rewritten, alphabet).build().map(Self).map_err(|_| PatternError::TooLarge)
    }

    /// Compiles a stored topic subscription. Earlier releases accepted the `regex` crate's syntax, and a member that
    /// joined with such an expression keeps its topics.
    pub fn stored(text: &str) -> Option<Self> {
        let native = || builder(text, Alphabet::Ascii).unicode(false).build().ok().map(Self);
        Self::new(text, Alphabet::Ascii).ok().or_else(native)
    }

    /// Whether the expression matches all of `text`.
    pub fn matches(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

fn builder(expression: &str, alphabet: Alphabet) -> RegexBuilder {
    let mut builder = RegexBuilder::new(&format!("^(?:{expression})$"));
    builder.size_limit(alphabet.size_limit()).dfa_size_limit(MAX_CACHE);
    builder
}

#[derive(Debug, Clone, Copy, Default)]
struct Flags {
    ignore_case: bool,
    multi_line: bool,
    dot_matches_newline: bool,
}

/// Rewrites an expression token by token. Flags are applied here and do not appear in the output.
struct Rewriter<'a> {
    rest: &'a str,
    alphabet: Alphabet,
    output: String,
    flags: Flags,
    /// The flags to restore at the end of each open group.
    open_groups: Vec<Flags>,
    group_names: BTreeSet<&'a str>,
    /// The output ends with something that a repetition can apply to.
    has_operand: bool,
    /// Ranges and code points processed for character classes so far.
    class_cost: usize,
}

impl<'a> Rewriter<'a> {
    fn new(rest: &'a str, alphabet: Alphabet) -> Self {
        Self {
            rest,
            alphabet,
            output: String::new(),
            flags: Flags::default(),
            open_groups: Vec::new(),
            group_names: BTreeSet::new(),
            has_operand: false,
            class_cost: 0,
        }
    }

    fn run(mut self) -> Result<String, PatternError> {
        let mut after_repetition = false;
        while !self.rest.is_empty() {
            // RE2/J also rejects a repetition of a literal, unescaped brace.
            let is_brace = self.rest.starts_with('{');
            let repetition = self.repetition()?;
            match repetition {
                Some(_) if after_repetition => return Err(PatternError::Syntax("nested repetition operator")),
                Some(_) if !self.has_operand => return Err(PatternError::Syntax("repetition without an operand")),
                Some(counts) => {
                    self.output += counts;
                    // Greediness does not change whether a whole string matches.
                    self.consume("?");
                }
                None => self.token()?,
            }
            after_repetition = repetition.is_some() || is_brace;
            if self.output.len() > MAX_REWRITTEN {
                return Err(PatternError::TooLarge);
            }
        }
        if self.open_groups.is_empty() { Ok(self.output) } else { Err(PatternError::Syntax("missing closing )")) }
    }

    fn consume(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn next_char(&mut self) -> Result<char, PatternError> {
        let next = self.rest.chars().next().ok_or(PatternError::Syntax("unfinished escape, class or group"))?;
        self.rest = &self.rest[next.len_utf8()..];
        Ok(next)
    }

    /// Consumes through `end` and returns the text before it.
    fn until(&mut self, end: &str) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    /// Consumes a repetition operator and returns it in brace form. Braces without well-formed counts are literals.
    fn repetition(&mut self) -> Result<Option<&'a str>, PatternError> {
        for (operator, counts) in [("*", "{0,}"), ("+", "{1,}"), ("?", "{0,1}")] {
            if self.consume(operator) {
                return Ok(Some(counts));
            }
        }
        let Some(inside) = self.rest.strip_prefix('{') else { return Ok(None) };
        let length = inside.bytes().take_while(|byte| matches!(byte, b'0'..=b'9' | b',')).count();
        let (counts, after) = inside.split_at(length);
        let count = |digits: &str| {
            let is_number = !digits.is_empty() && !digits.contains(',') && (digits == "0" || !digits.starts_with('0'));
            is_number.then(|| digits.parse().unwrap_or(u32::MAX))
        };
        let bounds = match counts.split_once(',').unwrap_or((counts, "")) {
            (min, "") => count(min).zip(count(min)),
            (min, max) => count(min).zip(count(max)),
        };
        let Some((min, max)) = bounds.filter(|_| after.starts_with('}')) else { return Ok(None) };
        if min > max || max > MAX_REPEAT {
            return Err(PatternError::Syntax("repeat counts must be in order and at most 1000"));
        }
        let (operator, rest) = self.rest.split_at(length + 2);
        self.rest = rest;
        Ok(Some(operator))
    }

    fn token(&mut self) -> Result<(), PatternError> {
        if let Some(class) = self.class_escape()? {
            self.push_class(class);
            return Ok(());
        }
        match self.next_char()? {
            '(' => self.open_group()?,
            ')' => {
                self.flags = self.open_groups.pop().ok_or(PatternError::Syntax("unexpected )"))?;
                self.push_operand(")");
            }
            '|' => {
                self.output.push('|');
                self.has_operand = false;
            }
            '^' => self.push_operand(if self.flags.multi_line { "(?m:^)" } else { "^" }),
            '$' => self.push_operand(if self.flags.multi_line { "(?m:$)" } else { "$" }),
            '.' => self.push_class(class::dot(self.flags.dot_matches_newline)),
            '[' => {
                let class = self.bracket_class()?;
                self.push_class(class);
            }
            '\\' => self.escape()?,
            literal => self.push_literal(literal)?,
        }
        Ok(())
    }

    /// Handles what follows a backslash outside brackets.
    fn escape(&mut self) -> Result<(), PatternError> {
        for (letter, anchor) in [("A", "^"), ("z", "$"), ("b", r"(?-u:\b)"), ("B", r"(?-u:\B)")] {
            if self.consume(letter) {
                self.push_operand(anchor);
                return Ok(());
            }
        }
        if self.consume("Q") {
            let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
            return quoted.chars().try_for_each(|literal| self.push_literal(literal));
        }
        let literal = self.escaped_char()?;
        self.push_literal(literal)
    }

    /// Handles what follows `(`: a plain or named group, `?flags:` or `?flags)`.
    fn open_group(&mut self) -> Result<(), PatternError> {
        let outer = self.flags;
        if self.consume("?P<") || self.consume("?<") {
            let name = self.until(">").unwrap_or_default();
            let is_word = !name.is_empty() && name.chars().all(|one| one.is_ascii_alphanumeric() || one == '_');
            if !is_word || !self.group_names.insert(name) {
                return Err(PatternError::Syntax("invalid or duplicate group name"));
            }
        } else if self.consume("?") && self.set_flags()? == ')' {
            return Ok(());
        }
        self.open_groups.push(outer);
        self.output += "(?:";
        self.has_operand = false;
        Ok(())
    }

    /// Applies flags such as `i-s` and returns the `:` or `)` that ends them.
    fn set_flags(&mut self) -> Result<char, PatternError> {
        let mut enable = true;
        loop {
            match self.next_char()? {
                'i' => self.flags.ignore_case = enable,
                'm' => self.flags.multi_line = enable,
                's' => self.flags.dot_matches_newline = enable,
                'U' => {}
                '-' if enable && !self.rest.starts_with([':', ')']) => enable = false,
                end @ (':' | ')') => return Ok(end),
                _ => return Err(PatternError::Syntax("unsupported flag or look-around")),
            }
        }
    }

    fn push_operand(&mut self, operand: &str) {
        self.output += operand;
        self.has_operand = true;
    }

    fn push_literal(&mut self, literal: char) -> Result<(), PatternError> {
        let class = self.apply_flags(class::range(literal, literal), false)?;
        self.push_class(class);
        Ok(())
    }

    fn push_class(&mut self, mut class: ClassUnicode) {
        if self.alphabet == Alphabet::Ascii {
            class.intersect(&class::range('\0', '\x7f'));
        }
        self.push_operand(&class::format(&class));
    }
}
