//! Words, strings and punctuation.

use std::fmt::Display;

use crate::InvalidSchema;
use crate::limits::MAX_DEPTH;
use crate::protobuf::names::MAX_NAME_BYTES;
use crate::protobuf::number;
use crate::protobuf::syntax::Syntax;

pub(super) type Parsed<T> = Result<T, InvalidSchema>;

#[derive(Clone)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
    depth: usize,
    /// A carriage return if no line feed separates lines.
    line_end: char,
    /// See [`Self::first_word`].
    pub(super) splits_keywords: bool,
    pub(super) has_split_keyword: bool,
    pub(super) syntax: Option<Syntax>,
    pub(super) tolerated: Option<InvalidSchema>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let text = goatq_text::encoding::without_mark(text);
        let lines = text.trim();
        let line_end = if lines.contains('\r') && !lines.contains('\n') { '\r' } else { '\n' };
        Self {
            text,
            rest: text,
            depth: 0,
            line_end,
            splits_keywords: true,
            has_split_keyword: false,
            syntax: None,
            tolerated: None,
        }
    }

    pub(super) fn edition(&self) -> u16 {
        self.syntax.map_or(0, Syntax::edition)
    }

    /// Notes a mistake that a stored schema can have, and a new one cannot.
    pub(super) fn tolerate(&mut self, is_mistake: bool, problem: impl Display) {
        if is_mistake && self.tolerated.is_none() {
            self.tolerated = Some(self.error(problem));
        }
    }

    pub(super) fn error(&self, problem: impl Display) -> InvalidSchema {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches(self.line_end).count() + 1;
        let column = before.chars().rev().take_while(|&c| c != self.line_end).count() + 1;
        InvalidSchema(format!("line {line}, column {column}: {problem}"))
    }

    pub(super) fn expected(&self, what: impl Display) -> InvalidSchema {
        match self.rest.chars().next() {
            Some(found) => self.error(format_args!("expected {what}, but found {found:?}")),
            None => self.error(format_args!("expected {what}, but the schema ends")),
        }
    }

    /// Runs `read` one level deeper. Every recursion of the parser passes through here.
    pub(super) fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == MAX_DEPTH {
            return Err(self.too_deep());
        }
        self.depth += 1;
        let result = read(self);
        self.depth -= 1;
        result
    }

    pub(super) fn too_deep(&self) -> InvalidSchema {
        self.error(format_args!("the schema is nested deeper than {MAX_DEPTH} levels; flatten it"))
    }

    /// Returns whether nothing follows, not even a line break or a comment.
    pub(super) fn at_end(&self) -> bool {
        self.rest.trim_start_matches([' ', '\t']).is_empty()
    }

    /// Skips spaces and comments, and returns the next character.
    pub(super) fn peek(&mut self) -> Parsed<Option<char>> {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n', '\x0b', '\x0c']);
            if let Some(comment) = self.rest.strip_prefix("//") {
                let (comment, rest) = comment.split_once(self.line_end).unwrap_or((comment, ""));
                let hides_code = comment.split_once('\r').is_some_and(|(_, hidden)| hidden.contains([';', '{', '}']));
                self.tolerate(
                    hides_code,
                    "this comment hides the code after its carriage return; use one kind of line end",
                );
                self.rest = rest;
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").ok_or_else(|| self.error("this comment has no closing */"))?.1;
            } else {
                return Ok(self.rest.chars().next());
            }
        }
    }

    /// Consumes `mark` if it comes next.
    pub(super) fn eat(&mut self, mark: char) -> Parsed<bool> {
        let found = self.peek()? == Some(mark);
        if found {
            self.next_char();
        }
        Ok(found)
    }

    pub(super) fn expect(&mut self, mark: char) -> Parsed<()> {
        if self.eat(mark)? { Ok(()) } else { Err(self.expected(format_args!("{mark:?}"))) }
    }

    /// Reads a keyword, a number, or a name with its dots.
    pub(super) fn word(&mut self) -> Parsed<&'a str> {
        self.peek()?;
        let bytes = self.rest.as_bytes();
        let is_number = matches!(bytes.first(), Some(b'0'..=b'9' | b'-' | b'.'));
        let belongs = |at: usize| match bytes[at] {
            b'+' => is_number && matches!(bytes[at - 1], b'e' | b'E'),
            byte => byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-' | b'.'),
        };
        let (word, rest) = self.rest.split_at((0..bytes.len()).find(|&at| !belongs(at)).unwrap_or(bytes.len()));
        if word.is_empty() {
            return Err(self.expected("a name or a number"));
        }
        if word.len() > MAX_NAME_BYTES {
            return Err(self.error(format_args!("this word has more than {MAX_NAME_BYTES} bytes; shorten it")));
        }
        self.rest = rest;
        Ok(word)
    }

    pub(super) fn keyword(&mut self, keyword: &str) -> Parsed<()> {
        match self.word()? {
            word if word == keyword => Ok(()),
            word => Err(self.error(format_args!("expected {keyword:?}, but found {word:?}"))),
        }
    }

    /// Reads the first word of a statement or an argument. One of `keywords` ends before a dot, as in `repeated.a.B`.
    pub(super) fn first_word(&mut self, keywords: &[&'static str]) -> Parsed<&'a str> {
        self.peek()?;
        for &keyword in keywords {
            if let Some(rest) =
                self.rest.strip_prefix(keyword).filter(|rest| self.splits_keywords && rest.starts_with('.'))
            {
                self.has_split_keyword = true;
                self.rest = rest;
                return Ok(keyword);
            }
        }
        self.word()
    }

    pub(super) fn at_word(&mut self) -> Parsed<bool> {
        Ok(self.peek()?.is_some_and(|next| next.is_ascii_alphanumeric() || matches!(next, '_' | '.')))
    }

    /// Reads the rest of a name that can have spaces and comments around its dots.
    pub(super) fn dotted(&mut self, first: &str) -> Parsed<String> {
        let mut name = first.to_owned();
        while self.at_word()? && (name.ends_with('.') || self.rest.starts_with('.')) {
            let before = self.rest;
            let part = self.word()?;
            // In a stored schema, the name of a field can start with a dot.
            if self.peek()? == Some('=') {
                self.rest = before;
                break;
            }
            name += part;
        }
        Ok(name)
    }

    pub(super) fn full_name(&mut self) -> Parsed<String> {
        let first = self.name()?;
        self.dotted(first)
    }

    /// Reads a word, and drops any parentheses or brackets around it.
    pub(super) fn name(&mut self) -> Parsed<&'a str> {
        for (open, close) in [('(', ')'), ('[', ']')] {
            if self.eat(open)? {
                self.tolerate(true, format_args!("expected a name, but found {open:?}"));
                let word = self.word()?;
                self.expect(close)?;
                return Ok(word);
            }
        }
        self.word()
    }

    /// Reads a word whose minus sign can stand apart.
    pub(super) fn signed(&mut self) -> Parsed<String> {
        let word = self.word()?;
        Ok(if word == "-" && self.at_word()? { format!("-{}", self.word()?) } else { word.to_owned() })
    }

    pub(super) fn integer(&mut self) -> Parsed<i32> {
        let word = self.signed()?;
        let literal = number::literal(&word);
        self.tolerate(literal.is_none(), format_args!("{word} is no octal number; remove its leading zeros"));
        let number = literal.or_else(|| word.parse().ok()).and_then(|number| i32::try_from(number).ok());
        number.ok_or_else(|| self.error(format_args!("expected a 32-bit integer, but found {word:?}")))
    }

    pub(super) fn at_string(&mut self) -> Parsed<bool> {
        Ok(matches!(self.peek()?, Some('"' | '\'')))
    }

    /// Reads a quoted string, and joins those that follow it.
    pub(super) fn string(&mut self) -> Parsed<String> {
        self.quoted(|input, text, character| {
            text.push(if character == '\\' { input.escape()? } else { character });
            Ok(())
        })
    }

    /// The same for the default of a bytes field. Returns it with the escapes that a descriptor has.
    pub(super) fn bytes(&mut self) -> Parsed<String> {
        self.quoted(|input, text, character| {
            let unicode = if character == '\\' { input.unicode_escape() } else { Some(character) };
            let bytes = match unicode {
                Some(character) => character.to_string().into_bytes(),
                None => vec![input.escape()? as u8],
            };
            for byte in bytes {
                match byte {
                    b'\t' | b'\n' | b'\r' | b' '..=b'~' => text.extend(char::from(byte).escape_default()),
                    _ => text.push_str(&format!("\\{byte:03o}")),
                }
            }
            Ok(())
        })
    }

    fn quoted(&mut self, push: impl Fn(&mut Self, &mut String, char) -> Parsed<()>) -> Parsed<String> {
        if !self.at_string()? {
            return Err(self.expected("a quoted string"));
        }
        let mut text = String::new();
        while self.at_string()? {
            let quote = self.next_char();
            loop {
                self.tolerate(self.rest.starts_with('\n'), "a string cannot span lines; write \\n");
                match self.next_char() {
                    None => return Err(self.expected("a closing quote")),
                    closing if closing == quote => break,
                    Some(other) => push(self, &mut text, other)?,
                }
            }
        }
        Ok(text)
    }

    fn unicode_escape(&mut self) -> Option<char> {
        let (rest, length) = self.rest.strip_prefix('u').zip(Some(4)).or(self.rest.strip_prefix('U').zip(Some(8)))?;
        let (digits, rest) = rest.split_at_checked(length)?;
        let character = char::from_u32(u32::from_str_radix(digits, 16).ok()?)?;
        self.rest = rest;
        Some(character)
    }

    fn escape(&mut self) -> Parsed<char> {
        if let Some(octal) = self.character_code(8, 3) {
            return Ok(octal);
        }
        Ok(match self.next_char().ok_or_else(|| self.expected("a closing quote"))? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            'x' | 'X' => self.character_code(16, 2).ok_or_else(|| self.expected("a hexadecimal digit"))?,
            other => {
                let digits = self.rest.bytes().take(8).take_while(u8::is_ascii_hexdigit).count();
                let is_known = matches!((other, digits), ('\\' | '?' | '\'' | '"', _) | ('u', 4..) | ('U', 8));
                self.tolerate(!is_known, format_args!("\\{other} is no valid escape; write a backslash as \\\\"));
                other
            }
        })
    }

    fn character_code(&mut self, radix: u32, max_digits: usize) -> Option<char> {
        let length = self.rest.chars().take(max_digits).take_while(|c| c.is_digit(radix)).count();
        let (digits, rest) = self.rest.split_at(length);
        self.rest = rest;
        char::from_u32(u32::from_str_radix(digits, radix).ok()?)
    }

    fn next_char(&mut self) -> Option<char> {
        let mut chars = self.rest.chars();
        let next = chars.next();
        self.rest = chars.as_str();
        next
    }
}
