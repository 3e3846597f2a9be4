//! Parses `sasl.jaas.config`: JAAS login modules and their options, in the format Kafka brokers use.
//!
//! The value is a sequence of entries such as `org.apache.kafka.common.security.scram.ScramLoginModule required
//! username="admin" password="…";`.

use std::iter::Peekable;
use std::str::Chars;

/// A JAAS login module.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LoginModule {
    /// The class name, without the package.
    pub(super) class: String,
    /// The options, in order.
    pub(super) options: Vec<(String, String)>,
}

/// A JAAS syntax error. It never quotes the input, which contains passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum JaasError {
    /// An unterminated module.
    #[error("each login module must end with a semicolon")]
    Unterminated,
    /// An option without a value.
    #[error("options must have the form name=\"value\"")]
    Option,
}

/// Parses all login modules.
pub(super) fn parse(text: &str) -> Result<Vec<LoginModule>, JaasError> {
    let (mut rest, mut modules) = (text.chars().peekable(), Vec::new());
    while let Some(class) = word(&mut rest)? {
        // Skip the control flag, such as `required`.
        word(&mut rest)?.ok_or(JaasError::Unterminated)?;
        let mut options = Vec::new();
        while let Some(option) = word(&mut rest)? {
            let (name, value) = option.split_once('=').ok_or(JaasError::Option)?;
            options.push((name.to_owned(), value.to_owned()));
        }
        if rest.next() != Some(';') {
            return Err(JaasError::Unterminated);
        }
        let class = class.rsplit('.').next().unwrap_or_default().to_owned();
        modules.push(LoginModule { class, options });
    }
    match rest.next() {
        None => Ok(modules),
        Some(_) => Err(JaasError::Unterminated),
    }
}

/// Reads the next token, removing quotes. Returns `None` at a semicolon or the end of the input.
fn word(text: &mut Peekable<Chars<'_>>) -> Result<Option<String>, JaasError> {
    while text.next_if(|c| c.is_whitespace()).is_some() {}
    let mut word = String::new();
    while let Some(c) = text.next_if(|c| !c.is_whitespace() && *c != ';') {
        if c != '"' {
            word.push(c);
            continue;
        }
        loop {
            match text.next().ok_or(JaasError::Option)? {
                '"' => break,
                '\\' => word.push(text.next().ok_or(JaasError::Option)?),
                c => word.push(c),
            }
        }
    }
    Ok(Some(word).filter(|word| !word.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_kafka_login_modules() {
        let text = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="a;\"=b" user_ada="x y" ;
            ScramLoginModule required username=eve password="";"#;
        let options = |options: &[(&str, &str)]| {
            options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect::<Vec<_>>()
        };
        let plain = options(&[("username", "admin"), ("password", "a;\"=b"), ("user_ada", "x y")]);
        let scram = options(&[("username", "eve"), ("password", "")]);
        let expected = [("PlainLoginModule", plain), ("ScramLoginModule", scram)];
        let expected = expected.map(|(class, options)| LoginModule { class: class.to_owned(), options });
        assert_eq!(parse(text), Ok(expected.to_vec()));
        assert_eq!(parse("  "), Ok(Vec::new()));
        for bad in ["A", "A required", "A required;;", "A required x;", "A required x=\"", ";", "A required x=1"] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
