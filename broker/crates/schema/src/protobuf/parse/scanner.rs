//! Words, strings and punctuation.

use std::fmt::Display;

use crate::InvalidSchema;
use crate::limits::MAX_DEPTH;
use crate::protobuf::names::MAX_NAME_BYTES;

pub(super) type Parsed<T> = Result<T, InvalidSchema>;

#[derive(Clone)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    rest: &'a str,
    depth: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        Self { text, rest: text, depth: 0 }
    }

    pub(super) fn error(&self, problem: impl Display) -> InvalidSchema {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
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
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            if let Some(comment) = self.rest.strip_prefix("//") {
                self.rest = comment.split_once('\n').map_or("", |(_, rest)| rest);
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

    /// Reads a word, and drops any parentheses or brackets around it.
    pub(super) fn name(&mut self) -> Parsed<&'a str> {
        for (open, close) in [('(', ')'), ('[', ']')] {
            if self.eat(open)? {
                let word = self.word()?;
                self.expect(close)?;
                return Ok(word);
            }
        }
        self.word()
    }

    /// Reads a decimal or hexadecimal integer. As in Confluent's registry, a leading zero does not make it octal.
    pub(super) fn integer(&mut self) -> Parsed<i32> {
        let word = self.word()?;
        let hex = word.strip_prefix("0x").or_else(|| word.strip_prefix("0X"));
        let number = hex.map_or_else(|| word.parse(), |digits| i32::from_str_radix(digits, 16));
        number.map_err(|_| self.error(format_args!("expected a 32-bit integer, but found {word:?}")))
    }

    pub(super) fn at_string(&mut self) -> Parsed<bool> {
        Ok(matches!(self.peek()?, Some('"' | '\'')))
    }

    /// Reads a quoted string, and joins those that follow it.
    pub(super) fn string(&mut self) -> Parsed<String> {
        if !self.at_string()? {
            return Err(self.expected("a quoted string"));
        }
        let mut text = String::new();
        while self.at_string()? {
            let quote = self.next_char();
            loop {
                match self.next_char() {
                    None => return Err(self.expected("a closing quote")),
                    Some('\\') => text.push(self.escape()?),
                    closing if closing == quote => break,
                    Some(other) => text.push(other),
                }
            }
        }
        Ok(text)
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
            other => other,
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
