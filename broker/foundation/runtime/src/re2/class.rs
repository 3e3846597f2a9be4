//! Character classes and character escapes of RE2.

use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, HirKind};

use super::{PatternError, Rewriter};

/// Ranges looked up plus code points case-folded in one expression. Bounds the time that rewriting takes.
const MAX_CLASS_COST: usize = 2_000_000;

const BAD_CLASS: PatternError = PatternError::Syntax("invalid character class or range");
const BAD_ESCAPE: PatternError = PatternError::Syntax("invalid escape sequence");

/// Perl classes, their negations, and their members: ASCII only in RE2.
const PERL_CLASSES: [(&str, &str, &str); 3] =
    [(r"\d", r"\D", "[0-9]"), (r"\s", r"\S", r"[\t\n\f\r ]"), (r"\w", r"\W", "[0-9A-Za-z_]")];

impl Rewriter<'_> {
    /// Parses what follows `[`. RE2 has no nested classes and no set operators, and `-` is a literal wherever it cannot
    /// form a range.
    pub(super) fn bracket_class(&mut self) -> Result<ClassUnicode, PatternError> {
        let negated = self.consume("^");
        let mut ranges = Vec::new();
        loop {
            ranges.extend_from_slice(self.bracket_item()?.ranges());
            if self.consume("]") {
                break;
            }
        }
        let mut class = ClassUnicode::new(ranges);
        if negated {
            class.negate();
        }
        Ok(class)
    }

    fn bracket_item(&mut self) -> Result<ClassUnicode, PatternError> {
        if self.rest.starts_with("[:")
            && let Some(text) = self.until(":]")
        {
            let name = text.strip_prefix("[:").ok_or(BAD_CLASS)?;
            let (name, negated) = strip_negation(name);
            regex_syntax::ast::ClassAsciiKind::from_name(name).ok_or(BAD_CLASS)?;
            return self.apply_flags(lookup(&format!("[[:{name}:]]"))?, negated);
        }
        if let Some(class) = self.class_escape()? {
            return Ok(class);
        }
        let first = self.bracket_char()?;
        let last = if !self.rest.starts_with("-]") && self.consume("-") { self.bracket_char()? } else { first };
        if last < first {
            return Err(BAD_CLASS);
        }
        self.apply_flags(range(first, last), false)
    }

    fn bracket_char(&mut self) -> Result<char, PatternError> {
        if self.consume("\\") { self.escaped_char() } else { self.next_char() }
    }

    /// Consumes an escape that stands for a class, such as `\w` or `\p{Greek}`, if one is next.
    pub(super) fn class_escape(&mut self) -> Result<Option<ClassUnicode>, PatternError> {
        for (positive, negative, members) in PERL_CLASSES {
            let negated = self.consume(negative);
            if negated || self.consume(positive) {
                return self.apply_flags(lookup(members)?, negated).map(Some);
            }
        }
        let negated = self.consume(r"\P");
        if !negated && !self.consume(r"\p") {
            return Ok(None);
        }
        let name = match self.next_char()? {
            '{' => self.until("}").ok_or(BAD_CLASS)?.to_owned(),
            letter => letter.to_string(),
        };
        let (name, negated_again) = strip_negation(&name);
        self.apply_flags(unicode_class(name)?, negated != negated_again).map(Some)
    }

    /// Parses what follows a backslash as one character.
    pub(super) fn escaped_char(&mut self) -> Result<char, PatternError> {
        let octal = self.rest.bytes().take(3).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
        // A single digit other than 0 would be a backreference.
        if octal > 1 || self.rest.starts_with('0') {
            let (digits, rest) = self.rest.split_at(octal);
            self.rest = rest;
            return code_point(digits, 8);
        }
        if self.consume("x{") {
            return code_point(self.until("}").ok_or(BAD_ESCAPE)?, 16);
        }
        match self.next_char()? {
            'x' => code_point(&String::from_iter([self.next_char()?, self.next_char()?]), 16),
            'a' => Ok('\x07'),
            'f' => Ok('\x0c'),
            'n' => Ok('\n'),
            'r' => Ok('\r'),
            't' => Ok('\t'),
            'v' => Ok('\x0b'),
            other if other.is_ascii_alphanumeric() => Err(BAD_ESCAPE),
            other => Ok(other),
        }
    }

    /// Folds case if the `i` flag is set, then negates.
    pub(super) fn apply_flags(&mut self, mut class: ClassUnicode, negated: bool) -> Result<ClassUnicode, PatternError> {
        let cost = |range: &ClassUnicodeRange| if self.flags.ignore_case { range.len() } else { 1 };
        self.class_cost += class.iter().map(cost).sum::<usize>();
        if self.class_cost > MAX_CLASS_COST {
            return Err(PatternError::TooLarge);
        }
        if self.flags.ignore_case {
            class.case_fold_simple();
        }
        if negated {
            class.negate();
        }
        Ok(class)
    }
}

pub(super) fn range(first: char, last: char) -> ClassUnicode {
    ClassUnicode::new([ClassUnicodeRange::new(first, last)])
}

/// The class of `.`.
pub(super) fn dot(matches_newline: bool) -> ClassUnicode {
    let mut class = if matches_newline { ClassUnicode::empty() } else { range('\n', '\n') };
    class.negate();
    class
}

/// Writes a class in the `regex` crate's syntax.
pub(super) fn format(class: &ClassUnicode) -> String {
    if class.ranges().is_empty() {
        return r"[^\x00-\x{10ffff}]".to_owned();
    }
    let ranges =
        class.iter().map(|range| format!("{}-{}", range.start().escape_unicode(), range.end().escape_unicode()));
    format!("[{}]", ranges.collect::<String>())
}

fn strip_negation(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}

fn code_point(digits: &str, radix: u32) -> Result<char, PatternError> {
    let number = u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'));
    number.and_then(char::from_u32).ok_or(BAD_ESCAPE)
}

/// Looks up `Any`, a general category by its short name, or a script.
fn unicode_class(name: &str) -> Result<ClassUnicode, PatternError> {
    let is_word = name.chars().all(|one| one.is_ascii_alphabetic() || one == '_');
    // The tables ignore case and Java's `Is` prefix; RE2 does not.
    if !is_word || !name.starts_with(char::is_uppercase) || name.starts_with("Is") {
        return Err(BAD_CLASS);
    }
    let script = || lookup(&format!(r"\p{{sc={name}}}"));
    match name {
        "Any" => Ok(dot(true)),
        // Surrogates do not occur in UTF-8.
        "Cs" => Ok(ClassUnicode::empty()),
        _ if name.len() <= 2 => lookup(&format!(r"\p{{gc={name}}}")).or_else(|_| script()),
        _ => script(),
    }
}

/// Evaluates a class written in the `regex` crate's syntax.
fn lookup(class: &str) -> Result<ClassUnicode, PatternError> {
    match regex_syntax::parse(class).map_err(|_| BAD_CLASS)?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Ok(class),
        // The parser reduces a class with one member to a literal.
        HirKind::Literal(bytes) => {
            String::from_utf8_lossy(&bytes.0).chars().next().map(|only| range(only, only)).ok_or(BAD_CLASS)
        }
        _ => Err(BAD_CLASS),
    }
}
