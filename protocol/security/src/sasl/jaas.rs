//! JAAS configuration: the value of `sasl.jaas.config`, and files of named sections.
//!
//! ```text
//! file   = { name "{" { module } "}" ";" }
//! module = class flag { name "=" value } ";"
//! ```
//!
//! Words, quotes, escapes and comments are those of Java's `StreamTokenizer`. Where Java rejects an inline value, a
//! second pass accepts any character in unquoted words, as in `password=p@ss`.

use std::collections::BTreeMap;
use std::fmt;

use super::{SaslError, read_text};
use crate::Properties;

/// The Java system property that names the JAAS file.
pub const FILE_PROPERTY: &str = "java.security.auth.login.config";

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The login module classes, each with its mechanisms.
const CLASSES: [(&str, &[&str]); 4] = [
    ("PlainLoginModule", &["PLAIN"]),
    ("ScramLoginModule", &["SCRAM-SHA-256", "SCRAM-SHA-512"]),
    ("OAuthBearerLoginModule", &["OAUTHBEARER"]),
    ("Krb5LoginModule", &["GSSAPI"]),
];

/// A login module and its options.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct LoginModule {
    /// The class name, without the package.
    pub class: String,
    /// The options. Values may be secrets.
    pub options: Properties,
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginModule").field("class", &self.class).finish_non_exhaustive()
    }
}

impl LoginModule {
    /// Returns the mechanisms of this class: none for a class that Kafka does not ship.
    pub fn mechanisms(&self) -> &'static [&'static str] {
        CLASSES.iter().find(|(class, _)| *class == self.class).map_or(&[], |(_, mechanisms)| mechanisms)
    }

    /// Returns an option.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.option(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Formats the module, secrets included, as a value of `sasl.jaas.config`.
    pub fn to_config(&self) -> String {
        let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let options: Vec<_> = self.options.iter().map(|(name, value)| [quote(name), quote(value)].join("=")).collect();
        format!("{} required {};", quote(&self.class), options.join(" "))
    }
}

/// A syntax error. It never quotes the input, which contains passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: expected {expected}")]
pub struct JaasError {
    line: usize,
    column: usize,
    expected: &'static str,
}

/// The modules of a JAAS file by section name.
pub type Sections = BTreeMap<String, Vec<LoginModule>>;

/// Parses a value of `sasl.jaas.config`.
///
/// # Errors
/// The text is not a list of modules.
pub fn parse(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let pass = |is_lenient| {
        let mut parser = Parser { text, rest: text, is_lenient };
        let mut modules = Vec::new();
        while !parser.is_at_end() {
            modules.push(parser.module()?);
        }
        Ok(modules)
    };
    pass(false).or_else(|error| pass(true).or(Err(error)))
}

/// Parses the text of a JAAS file.
///
/// # Errors
/// The text is not a list of sections with distinct names.
pub fn parse_sections(text: &str) -> Result<Sections, JaasError> {
    let mut parser = Parser { text, rest: text, is_lenient: false };
    let mut sections = Sections::new();
    while !parser.is_at_end() {
        let name = parser.name("a section name, such as KafkaServer")?;
        if sections.contains_key(&name) {
            return Err(parser.error("each section only once"));
        }
        parser.require('{', "{ after the section name")?;
        let modules = sections.entry(name).or_default();
        while !parser.accept('}') {
            modules.push(parser.module()?);
        }
        parser.require(';', "a semicolon after }")?;
    }
    Ok(sections)
}

/// Reads the first of the named sections that a JAAS file has. As in Java, `${name}` in a value stands for a system
/// property, which goatQ takes from `KAFKA_OPTS`.
///
/// # Errors
/// The file is unreadable or invalid.
pub fn read_section(location: &str, names: &[&str]) -> Result<Vec<LoginModule>, SaslError> {
    // Java also accepts a URL, and a second equals sign after the property name.
    let path = location.trim_start_matches('=').trim_start_matches("file:");
    let invalid = |reason: String| SaslError::Config(format!("{path}: {reason}"));
    let mut sections = parse_sections(&read_text(path)?).map_err(|error| invalid(error.to_string()))?;
    let mut modules = names.iter().find_map(|name| sections.remove(*name)).unwrap_or_default();
    for (name, value) in modules.iter_mut().flat_map(|module| &mut module.options) {
        *value = expand(value, system_property)
            .ok_or_else(|| invalid(format!("option {name} has a ${{property}} that no -D in KAFKA_OPTS defines")))?;
    }
    Ok(modules)
}

/// Returns the value of the last `-Dname=value` in Java command-line options.
pub(crate) fn java_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    let value =
        |word: &'a str| word.trim_matches(['"', '\'']).strip_prefix("-D")?.strip_prefix(name)?.strip_prefix('=');
    options.split_whitespace().rev().find_map(value).map(|value| value.trim_matches(['"', '\'']))
}

pub(super) fn system_property(name: &str) -> Option<String> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    java_property(&options, name).map(str::to_owned).or_else(|| match name {
        "/" | "file.separator" => Some("/".to_owned()),
        "user.home" => std::env::var("HOME").ok(),
        "user.name" => std::env::var("USER").ok(),
        "user.dir" => Some(".".to_owned()),
        _ => None,
    })
}

fn expand(mut rest: &str, lookup: impl Fn(&str) -> Option<String>) -> Option<String> {
    let mut expanded = String::new();
    while let Some((before, after)) = rest.split_once("${")
        && let Some((name, after)) = after.split_once('}')
    {
        expanded.extend([before, &lookup(name)?]);
        rest = after;
    }
    Some(expanded + rest)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    /// Whether unquoted words may contain any character, and any word is a control flag.
    is_lenient: bool,
}

impl Parser<'_> {
    fn module(&mut self) -> Result<LoginModule, JaasError> {
        const FLAG: &str = "required, requisite, sufficient or optional after the login module";
        let class = self.name("a login module")?.rsplit('.').next().unwrap_or_default().to_owned();
        let flag = self.name(FLAG)?.to_ascii_lowercase();
        if !self.is_lenient && !FLAGS.contains(&flag.as_str()) {
            return Err(self.error(FLAG));
        }
        let mut options = Properties::new();
        while !self.accept(';') {
            let name = self.name("an option, or the semicolon that ends the login module")?;
            self.require('=', "= after the option name")?;
            if !self.is_lenient || !self.rest.starts_with('/') {
                self.skip();
            }
            options.insert(name, self.word(";", "a value in quotes")?);
        }
        Ok(LoginModule { class, options })
    }

    fn name(&mut self, expected: &'static str) -> Result<String, JaasError> {
        self.skip();
        self.word(";={}", expected)
    }

    /// Reads a quoted string or a word. A lenient word ends at white space or one of `ends`.
    fn word(&mut self, ends: &str, expected: &'static str) -> Result<String, JaasError> {
        if let Some(quote) = self.next_if(|c| matches!(c, '"' | '\'')) {
            return self.quoted(quote);
        }
        let is_lenient = self.is_lenient;
        let is_part = |c: char| match is_lenient {
            true => !c.is_whitespace() && !ends.contains(c),
            false => c.is_ascii_alphanumeric() || "._-$*".contains(c) || c >= '\u{a0}',
        };
        let mut word = String::new();
        while let Some(c) = self.next_if(is_part) {
            if c == '"' { word += &self.quoted(c)? } else { word.push(c) }
        }
        if word.is_empty() { Err(self.error(expected)) } else { Ok(word) }
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut text = String::new();
        while let Some(c) = self.next_if(|_| true) {
            match c {
                _ if c == quote => return Ok(text),
                '\\' => text.extend(self.escape()),
                _ => text.push(c),
            }
        }
        Err(self.error("a closing quote"))
    }

    fn escape(&mut self) -> Option<char> {
        Some(match self.next_if(|_| true)? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                let digits = std::iter::from_fn(|| self.next_if(|c| c.is_digit(8))?.to_digit(8));
                let digits = digits.take(if first <= '3' { 2 } else { 1 });
                char::from_u32(digits.fold(first.to_digit(8)?, |code, digit| code * 8 + digit))?
            }
            other => other,
        })
    }

    fn next_if(&mut self, accepts: impl Fn(char) -> bool) -> Option<char> {
        let next = self.rest.chars().next().filter(|c| accepts(*c))?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Skips white space and comments. In Java a single slash also starts a line comment.
    fn skip(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(|c| c <= ' ');
            let comment = match self.rest.strip_prefix("/*") {
                Some(comment) => comment.split_once("*/"),
                None if self.rest.starts_with('/') => self.rest.split_once(['\n', '\r']),
                None => return,
            };
            self.rest = comment.map_or("", |(_, after)| after);
        }
    }

    fn is_at_end(&mut self) -> bool {
        self.skip();
        self.rest.is_empty()
    }

    fn accept(&mut self, sign: char) -> bool {
        self.skip();
        self.next_if(|c| c == sign).is_some()
    }

    fn require(&mut self, sign: char, expected: &'static str) -> Result<(), JaasError> {
        if self.accept(sign) { Ok(()) } else { Err(self.error(expected)) }
    }

    fn error(&self, expected: &'static str) -> JaasError {
        let read = &self.text[..self.text.len() - self.rest.len()];
        let column = read.chars().rev().take_while(|c| *c != '\n').count() + 1;
        JaasError { line: read.matches('\n').count() + 1, column, expected }
    }
}

#[cfg(test)]
mod tests;
