//! Checks the syntax of regular expressions without compiling them.
//!
//! Confluent accepts Java's syntax, which has more than the validator's engine. A registry must hold such schemas even
//! though it cannot validate values with them.

use super::place::Place;
use crate::InvalidSchema;

/// The time to compile a pattern grows faster than its length.
const MAX_COMPILED_LENGTH: usize = 16 << 10;

type Checked<T> = Result<T, &'static str>;

pub(super) fn check(pattern: &str, place: &Place<'_>) -> Result<(), InvalidSchema> {
    Scanner { rest: pattern }.pattern().map_err(|reason| place.error(format!("invalid regular expression: {reason}")))
}

/// Returns a pattern in the validator's syntax, which lacks two common forms: `[\w-.]`, and `\_` or `\<` for the
/// character itself.
pub(super) fn for_validator(pattern: &str) -> Result<String, String> {
    if pattern.len() > MAX_COMPILED_LENGTH {
        return Err(format!("the pattern has {} bytes, and the limit is {MAX_COMPILED_LENGTH}", pattern.len()));
    }
    let mut scanner = Scanner { rest: pattern };
    let mut result = String::new();
    while let Some(text) = scanner.take_until("\\") {
        result.push_str(text);
        match scanner.next() {
            Some(class @ ('d' | 'D' | 's' | 'S' | 'w' | 'W')) if scanner.take("-") => {
                result.extend(['\\', class, '\\', '-']);
            }
            Some(plain @ ('_' | '<' | '>')) => result.push(plain),
            other => result.extend(['\\'].into_iter().chain(other)),
        }
    }
    Ok(result + scanner.rest)
}

struct Scanner<'a> {
    rest: &'a str,
}

impl<'a> Scanner<'a> {
    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).inspect(|rest| self.rest = rest).is_some()
    }

    fn take_until(&mut self, end: &str) -> Option<&'a str> {
        let (taken, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(taken)
    }

    fn pattern(&mut self) -> Checked<()> {
        let mut open_groups = 0_usize;
        let mut can_repeat = false;
        while let Some(next) = self.next() {
            match next {
                '(' => open_groups += usize::from(self.opens_group()?),
                ')' => open_groups = open_groups.checked_sub(1).ok_or("a ')' closes no group")?,
                '[' => self.class()?,
                '\\' => _ = self.escape()?,
                '*' | '+' | '?' if !can_repeat => return Err("a quantifier has nothing to repeat"),
                '{' => self.counts().ok_or("a '{' starts no valid count; write \\{ for the character")?,
                _ => {}
            }
            let is_quantifier = matches!(next, '*' | '+' | '?' | '{');
            if is_quantifier && !self.take("?") {
                self.take("+");
            }
            can_repeat = !is_quantifier && !matches!(next, '(' | '|');
        }
        if open_groups == 0 { Ok(()) } else { Err("a group has no ')'") }
    }

    /// Reads what follows a `(`. Returns false for flags that stand alone.
    fn opens_group(&mut self) -> Checked<bool> {
        if !self.take("?") || ["=", "!", ">", "<=", "<!"].iter().any(|kind| self.take(kind)) {
            return Ok(true);
        }
        if self.take("<") {
            let name = self.take_until(">").unwrap_or_default();
            let is_valid = name.starts_with(char::is_alphabetic) && name.chars().all(|it| it.is_ascii_alphanumeric());
            return if is_valid { Ok(true) } else { Err("a group's name must be letters and digits") };
        }
        self.rest = self.rest.trim_start_matches(|flag| "idmsuxUc-".contains(flag));
        match self.next() {
            Some(':') => Ok(true),
            Some(')') => Ok(false),
            _ => Err("an unknown kind of group follows '(?'"),
        }
    }

    fn counts(&mut self) -> Option<()> {
        let counts = self.take_until("}")?;
        let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
        let least: u32 = least.parse().ok()?;
        (most.is_empty() || most.parse::<u32>().ok()? >= least).then_some(())
    }

    /// Reads what follows a `[`. Classes nest, and a `]` at the start of one is a character.
    fn class(&mut self) -> Checked<()> {
        let mut depth = 1_usize;
        let mut at_start = true;
        while depth > 0 {
            if at_start {
                self.take("^");
            }
            let next = self.next().ok_or("a class has no ']'")?;
            match next {
                '[' => depth += 1,
                ']' if !at_start => depth -= 1,
                _ => self.range(next)?,
            }
            at_start = next == '[';
        }
        Ok(())
    }

    fn range(&mut self, first: char) -> Checked<()> {
        let Some(low) = self.character(first)? else { return Ok(()) };
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.take("-") {
            return Ok(());
        }
        let last = self.next().ok_or("a class has no ']'")?;
        if self.character(last)?.is_some_and(|high| high >= low) { Ok(()) } else { Err("a range is not ascending") }
    }

    fn character(&mut self, first: char) -> Checked<Option<u32>> {
        if first == '\\' { self.escape() } else { Ok(Some(first.into())) }
    }

    /// Reads what follows a backslash. Returns the character, if the escape stands for one.
    fn escape(&mut self) -> Checked<Option<u32>> {
        const INCOMPLETE: &str = "an escape is incomplete";
        let code = match self.next().ok_or(INCOMPLETE)? {
            'Q' => {
                if self.take_until("\\E").is_none() {
                    self.rest = "";
                }
                return Ok(None);
            }
            'p' | 'P' | 'N' if self.take("{") => return self.take_until("}").map(|_| None).ok_or(INCOMPLETE),
            'x' if self.take("{") => self.take_until("}").and_then(|digits| u32::from_str_radix(digits, 16).ok()),
            'x' => self.digits(2..=2, 16),
            'u' => self.digits(4..=4, 16),
            '0' => self.digits(1..=3, 8),
            'c' => self.next().map(|letter| u32::from(letter) ^ 64),
            'a' => Some(7),
            't' => Some(9),
            'n' => Some(10),
            'f' => Some(12),
            'r' => Some(13),
            'e' => Some(27),
            letter if "123456789AbBdDGhHkpPRsSvVwWXzZ".contains(letter) => return Ok(None),
            letter if letter.is_ascii_alphabetic() => return Err("an unknown escape follows a backslash"),
            other => Some(other.into()),
        };
        code.map(Some).ok_or(INCOMPLETE)
    }

    fn digits(&mut self, count: std::ops::RangeInclusive<usize>, radix: u32) -> Option<u32> {
        let found = self.rest.chars().take(*count.end()).take_while(|digit| digit.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(found);
        self.rest = rest;
        u32::from_str_radix(digits, radix).ok().filter(|_| count.contains(&found))
    }
}
