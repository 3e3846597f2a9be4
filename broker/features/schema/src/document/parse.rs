//! Reads JSON text. Errors give a position and do not quote the text, which may be a record.

use super::{Document, Number, Object};
use crate::limits::MAX_DEPTH;

/// Jackson's limit on the characters of a number.
const MAX_NUMBER_LENGTH: usize = 1000;

/// Each syntax accepts a byte order mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Syntax {
    Strict,
    /// Refuses a repeated key, and names it. The others keep its last value.
    UniqueKeys,
    /// Also accepts `//` and `/* */` comments, except after the value.
    Avro,
    /// Ignores text after the value.
    JsonSchema,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid JSON at line {line}, column {column}: {reason}")]
pub(crate) struct SyntaxError {
    line: usize,
    column: usize,
    reason: String,
}

impl Document {
    /// Parses a value with at most [`MAX_DEPTH`] levels of arrays and objects.
    pub(crate) fn parse(text: &str, syntax: Syntax) -> Result<Self, SyntaxError> {
        let text = goatq_text::encoding::without_mark(text);
        let mut parser = Parser { text, rest: text, syntax };
        let document = parser.value(0)?;
        if syntax != Syntax::JsonSchema {
            parser.syntax = Syntax::Strict;
            parser.skip_space()?;
            if !parser.rest.is_empty() {
                return Err(parser.error("more text follows the value"));
            }
        }
        Ok(document)
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    syntax: Syntax,
}

impl Parser<'_> {
    fn error(&self, reason: impl Into<String>) -> SyntaxError {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|&character| character != '\n').count() + 1;
        SyntaxError { line, column, reason: reason.into() }
    }

    fn expected(&self, what: &str) -> SyntaxError {
        let ending = if self.rest.is_empty() { ", but the text ends" } else { "" };
        self.error(format!("expected {what}{ending}"))
    }

    fn take(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take_token(&mut self, token: &str) -> Result<bool, SyntaxError> {
        self.skip_space()?;
        Ok(self.take(token))
    }

    fn skip_space(&mut self) -> Result<(), SyntaxError> {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            if self.syntax != Syntax::Avro {
                return Ok(());
            } else if self.take("//") {
                self.rest = self.rest.trim_start_matches(|character| !matches!(character, '\r' | '\n'));
            } else if self.take("/*") {
                self.rest = self.rest.split_once("*/").ok_or_else(|| self.error("the comment has no end"))?.1;
            } else {
                return Ok(());
            }
        }
    }

    fn value(&mut self, depth: usize) -> Result<Document, SyntaxError> {
        self.skip_space()?;
        if depth == MAX_DEPTH && self.rest.starts_with(['{', '[']) {
            Err(self.error(format!("arrays and objects nest deeper than the limit of {MAX_DEPTH} levels")))
        } else if self.take("{") {
            self.object(depth + 1).map(Document::Object)
        } else if self.take("[") {
            self.array(depth + 1).map(Document::Array)
        } else if self.rest.starts_with('"') {
            self.string().map(Document::String)
        } else if let Some(word) = self.word() {
            Ok(word)
        } else {
            self.number().map(Document::Number)
        }
    }

    fn word(&mut self) -> Option<Document> {
        let words = [("null", Document::Null), ("true", Document::Bool(true)), ("false", Document::Bool(false))];
        words.into_iter().find_map(|(word, value)| self.take(word).then_some(value))
    }

    fn object(&mut self, depth: usize) -> Result<Object, SyntaxError> {
        let mut object = Object::default();
        while !self.take_token("}")? {
            if object.len() > 0 && !self.take(",") {
                return Err(self.expected("',' or '}'"));
            }
            self.skip_space()?;
            if !self.rest.starts_with('"') {
                return Err(self.expected("a key in double quotes"));
            }
            let key = self.string()?;
            if self.syntax == Syntax::UniqueKeys && object.get(&key).is_some() {
                return Err(self.error(format!("the key {key:?} is repeated; remove one of its values")));
            }
            if !self.take_token(":")? {
                return Err(self.expected("':'"));
            }
            object.insert(key, self.value(depth)?);
        }
        Ok(object)
    }

    fn array(&mut self, depth: usize) -> Result<Vec<Document>, SyntaxError> {
        let mut items = Vec::new();
        while !self.take_token("]")? {
            if !items.is_empty() && !self.take(",") {
                return Err(self.expected("',' or ']'"));
            }
            items.push(self.value(depth)?);
        }
        Ok(items)
    }

    fn string(&mut self) -> Result<String, SyntaxError> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        match strings.next() {
            Some(Ok(text)) => {
                self.rest = &self.rest[strings.byte_offset()..];
                Ok(text)
            }
            Some(Err(error)) if !error.is_eof() => {
                Err(self.error("the string has an invalid escape, or a control character that needs one"))
            }
            _ => Err(self.error("the string has no end")),
        }
    }

    fn number(&mut self) -> Result<Number, SyntaxError> {
        let start = self.rest;
        self.take("-");
        if !self.take("0") {
            self.digits("a value")?;
        }
        if self.take(".") {
            self.digits("a digit")?;
        }
        if self.take("e") || self.take("E") {
            if !self.take("+") {
                self.take("-");
            }
            if self.digits("a digit")?.parse::<i32>().is_err() {
                return Err(self.error("the number's exponent is too large"));
            }
        }
        let text = &start[..start.len() - self.rest.len()];
        if text.len() > MAX_NUMBER_LENGTH {
            return Err(self.error(format!("the number is longer than the limit of {MAX_NUMBER_LENGTH} characters")));
        }
        Ok(Number(text.into()))
    }

    fn digits(&mut self, expected: &str) -> Result<&str, SyntaxError> {
        let count = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        if count == 0 {
            return Err(self.expected(expected));
        }
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        Ok(digits)
    }
}
