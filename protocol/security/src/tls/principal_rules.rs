//! `ssl.principal.mapping.rules`: maps a certificate's distinguished name to a user name (KIP-371).

use std::str::FromStr;

use regex::{Captures, Regex};

use super::TlsError;

pub(super) const RULES: &str = "ssl.principal.mapping.rules";

/// A comma-separated list of `DEFAULT` and `RULE:pattern/replacement/[L|U]`.
#[derive(Debug, Clone)]
pub struct PrincipalRules(Vec<Rule>);

#[derive(Debug, Clone)]
enum Rule {
    Default,
    Replace {
        /// The pattern, anchored at both ends.
        whole: Regex,
        pattern: Regex,
        replacement: Vec<Piece>,
        change_case: fn(&str) -> String,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum Piece {
    Literal(char),
    Group(usize),
}

impl FromStr for PrincipalRules {
    type Err = TlsError;

    fn from_str(mut text: &str) -> Result<Self, TlsError> {
        let mut rules = Vec::new();
        loop {
            text = text.trim_start_matches(|character: char| character == ',' || character.is_whitespace());
            if text.is_empty() {
                return Ok(Self(rules));
            }
            let invalid = |reason| TlsError::new(RULES, format_args!("rule {} is invalid: {reason}", rules.len() + 1));
            let (rule, rest) = parse_rule(text).map_err(invalid)?;
            rules.push(rule);
            text = rest;
        }
    }
}

/// Parses the first rule and returns it with the remaining text.
fn parse_rule(text: &str) -> Result<(Rule, &str), String> {
    const SYNTAX: &str = "expected DEFAULT or RULE:pattern/replacement/ with an optional L or U";
    if let ("DEFAULT", rest) = until_comma(text) {
        return Ok((Rule::Default, rest));
    }
    let (pattern, rest) = text.strip_prefix("RULE:").and_then(until_slash).ok_or(SYNTAX)?;
    let (replacement, rest) = until_slash(rest).ok_or(SYNTAX)?;
    let (flag, rest) = until_comma(rest);
    let change_case = match flag {
        "" => str::to_owned,
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => return Err(SYNTAX.to_owned()),
    };
    let compile = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
    let pattern = compile(&from_java(pattern))?;
    let whole = compile(&format!(r"\A(?:{pattern})\z"))?;
    let replacement = parse_replacement(replacement, &pattern).ok_or("$ must be followed by a group of the pattern")?;
    Ok((Rule::Replace { whole, pattern, replacement, change_case }, rest))
}

fn until_comma(text: &str) -> (&str, &str) {
    let (first, rest) = text.split_once(',').unwrap_or((text, ""));
    (first.trim_end(), rest)
}

/// Splits at the first slash that is not escaped.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    text.split_once(|character| {
        let found = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        found
    })
}

/// Rewrites the escapes that mean something else in Java, whose predefined classes are ASCII.
pub(crate) fn from_java(pattern: &str) -> String {
    let mut rewritten = String::new();
    let mut rest = pattern.chars();
    while let Some(character) = rest.next() {
        match (character == '\\').then(|| rest.next()).flatten() {
            None => rewritten.push(character),
            Some('d') => rewritten.push_str("[0-9]"),
            Some('D') => rewritten.push_str("[^0-9]"),
            Some('w') => rewritten.push_str("[[:word:]]"),
            Some('W') => rewritten.push_str("[[:^word:]]"),
            Some('s') => rewritten.push_str("[[:space:]]"),
            Some('S') => rewritten.push_str("[[:^space:]]"),
            Some('Q') => {
                let (quoted, after) = rest.as_str().split_once(r"\E").unwrap_or((rest.as_str(), ""));
                rewritten.push_str(&regex::escape(quoted));
                rest = after.chars();
            }
            Some(literal @ ('<' | '>')) => rewritten.push(literal),
            Some(other) => rewritten.extend(['\\', other]),
        }
    }
    rewritten
}

pub(crate) fn parse_replacement(text: &str, pattern: &Regex) -> Option<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut rest = text.chars().peekable();
    let digit = |character: &char| character.to_digit(10).map(|digit| digit as usize);
    while let Some(character) = rest.next() {
        pieces.push(match character {
            '\\' => Piece::Literal(rest.next()?),
            '$' if rest.next_if_eq(&'{').is_some() => {
                let name: String = rest.by_ref().take_while(|character| *character != '}').collect();
                Piece::Group(pattern.capture_names().position(|group| group == Some(&name))?)
            }
            // A reference to a group that does not exist stays text. Otherwise it takes as many digits as it can.
            '$' if rest.peek().and_then(digit)? < pattern.captures_len() => {
                let mut group = 0;
                while let Some(next) =
                    rest.peek().and_then(digit).filter(|next| group * 10 + next < pattern.captures_len())
                {
                    group = group * 10 + next;
                    rest.next();
                }
                Piece::Group(group)
            }
            _ => Piece::Literal(character),
        });
    }
    Some(pieces)
}

impl PrincipalRules {
    /// Returns the result of the first rule whose pattern matches the whole name.
    pub fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::Replace { whole, pattern, replacement, change_case } => {
                whole.is_match(name).then(|| change_case(&replace_all(name, pattern, replacement)))
            }
        })
    }
}

/// Replaces every match. Unlike the `regex` crate, Java also finds an empty match directly after another match.
pub(crate) fn replace_all(name: &str, pattern: &Regex, replacement: &[Piece]) -> String {
    let mut result = String::new();
    let mut copied = 0;
    let mut next = Some(0);
    while let Some(captures) = next.and_then(|at| pattern.captures_at(name, at)) {
        let found = captures.get_match();
        result.push_str(&name[copied..found.start()]);
        expand(replacement, &captures, &mut result);
        copied = found.end();
        next = match found.is_empty() {
            true => name[copied..].chars().next().map(|character| copied + character.len_utf8()),
            false => Some(copied),
        };
    }
    result + &name[copied..]
}

pub(crate) fn expand(replacement: &[Piece], captures: &Captures<'_>, result: &mut String) {
    for piece in replacement {
        match piece {
            Piece::Literal(character) => result.push(*character),
            Piece::Group(group) => result.push_str(captures.get(*group).map_or("", |found| found.as_str())),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Each line has rules, a name, and the result of Kafka 4.3.1's `SslPrincipalMapper`.
    #[test]
    fn rules_agree_with_kafka() {
        for line in include_str!("../../testdata/principal_rules.tsv").lines() {
            let [rules, name, expected] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
            let result = match rules.parse::<PrincipalRules>() {
                Ok(rules) => rules.apply(name).unwrap_or("(no match)".to_owned()),
                Err(_) => "(invalid)".to_owned(),
            };
            assert_eq!(result, expected, "{line}");
        }
    }

    proptest! {
        #[test]
        fn escaped_text_is_literal(name in r"[a-c,/\\$.( é]{1,12}", user in r"[a-c1,/\\$ é]{0,12}") {
            let pattern = regex::escape(&name).replace('/', r"\/");
            let replacement: String = user.chars().flat_map(|character| ['\\', character]).collect();
            let rules: PrincipalRules = format!("RULE:{pattern}/{replacement}/U , DEFAULT").parse().unwrap();
            prop_assert_eq!(rules.apply(&name), Some(user.to_uppercase()));
            prop_assert_eq!(rules.apply(&format!("{name}x")), Some(format!("{name}x")));
        }

        #[test]
        fn a_final_default_maps_every_name(rule in r"(\(\.\*\??\)|[é|?\\Q]){0,4}/[$019{}é\\]{0,4}/L?", name in "[aé]{0,4}") {
            let rules = format!("RULE:{rule},DEFAULT").parse::<PrincipalRules>();
            prop_assert!(rules.ok().is_none_or(|rules| rules.apply(&name).is_some()));
        }
    }
}
