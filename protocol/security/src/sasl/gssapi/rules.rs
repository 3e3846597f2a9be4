//! `sasl.kerberos.principal.to.local.rules`: maps a Kerberos principal to a user name.

use regex::{Captures, Regex};

use crate::sasl::SaslError;
use crate::tls::principal_rules::{Piece, expand, from_java, parse_replacement, replace_all};

/// A comma-separated list of `DEFAULT` and `RULE:[components:format](filter)s/pattern/replacement/g/L`. Everything after
/// the brackets is optional.
#[derive(Debug)]
pub struct ShortNameRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// Takes the first component of a principal in this realm.
    Default(String),
    Rewrite(Rewrite),
}

#[derive(Debug)]
struct Rewrite {
    components: usize,
    /// Group 0 is the realm, and the others are the components.
    format: Vec<Piece>,
    filter: Option<Regex>,
    substitution: Option<(Regex, Vec<Piece>)>,
    is_global: bool,
    change_case: fn(&str) -> String,
}

impl ShortNameRules {
    /// Parses the rules.
    ///
    /// # Errors
    /// Names the first invalid rule.
    pub fn new(text: &str, default_realm: &str) -> Result<Self, SaslError> {
        let parse = |rule| match rule {
            "DEFAULT" => Ok(Rule::Default(default_realm.to_owned())),
            _ => Rewrite::parse(rule).map(Rule::Rewrite).ok_or_else(|| {
                SaslError::Config(format!(
                    "sasl.kerberos.principal.to.local.rules has the invalid rule {rule:?}: expected DEFAULT or \
                     RULE:[n:format](filter)s/pattern/replacement/"
                ))
            }),
        };
        text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).map(parse).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the result of the first rule that applies to `name@REALM` or `name/host@REALM`, if it is a simple name.
    pub fn apply(&self, principal: &str) -> Option<String> {
        let (name, realm) = principal.split_once('@')?;
        let parts: Vec<_> = std::iter::once(realm).chain(name.split('/')).collect();
        if parts.len() > 3 || principal.contains('\\') || realm.contains(['/', '@']) {
            return None;
        }
        let user = self.0.iter().find_map(|rule| match rule {
            Rule::Default(default_realm) => (realm == default_realm).then(|| parts[1].to_owned()),
            Rule::Rewrite(rewrite) => rewrite.apply(&parts),
        });
        user.filter(|user| !user.is_empty() && !user.contains(['/', '@']))
    }
}

impl Rewrite {
    fn parse(text: &str) -> Option<Self> {
        let (components, rest) = text.strip_prefix("RULE:[")?.split_once(':')?;
        let (components, (format, mut rest)) = (components.parse().ok()?, rest.split_once(']')?);
        let mut filter = None;
        let mut substitution = None;
        let mut is_global = false;
        if let Some((pattern, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            (filter, rest) = (Some(Regex::new(&format!(r"\A(?:{})\z", from_java(pattern))).ok()?), after);
        }
        if let Some((pattern, after)) = rest.strip_prefix("s/").and_then(|rest| rest.split_once('/')) {
            let (pattern, (replacement, after)) = (Regex::new(&from_java(pattern)).ok()?, after.split_once('/')?);
            let replacement = parse_replacement(replacement, &pattern)?;
            substitution = Some((pattern, replacement));
            (is_global, rest) = after.strip_prefix('g').map_or((false, after), |after| (true, after));
        }
        let change_case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => str::to_owned,
            "L" => str::to_lowercase,
            "U" => str::to_uppercase,
            _ => return None,
        };
        let format = parse_format(format, components)?;
        Some(Self { components, format, filter, substitution, is_global, change_case })
    }

    fn apply(&self, parts: &[&str]) -> Option<String> {
        if parts.len() - 1 != self.components {
            return None;
        }
        let mut name = String::new();
        for piece in &self.format {
            match piece {
                Piece::Literal(character) => name.push(*character),
                Piece::Group(index) => name += parts.get(*index)?,
            }
        }
        if self.filter.as_ref().is_some_and(|filter| !filter.is_match(&name)) {
            return None;
        }
        let name = match &self.substitution {
            Some((pattern, replacement)) if self.is_global => replace_all(&name, pattern, replacement),
            Some((pattern, replacement)) => {
                let expanded = |captures: &Captures<'_>| {
                    let mut text = String::new();
                    expand(replacement, captures, &mut text);
                    text
                };
                pattern.replace(&name, expanded).into_owned()
            }
            None => name,
        };
        Some((self.change_case)(&name))
    }
}

fn parse_format(format: &str, components: usize) -> Option<Vec<Piece>> {
    let mut segments = format.split('$');
    let mut pieces: Vec<_> = segments.next()?.chars().map(Piece::Literal).collect();
    for segment in segments {
        let (index, text) = segment.split_at(segment.bytes().take_while(u8::is_ascii_digit).count());
        pieces.push(Piece::Group(index.parse().ok().filter(|index| *index <= components)?));
        pieces.extend(text.chars().map(Piece::Literal));
    }
    Some(pieces)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_first_rule_that_applies_decides() {
        for (rules, principal, expected) in [
            ("DEFAULT", "kafka/host@HOME", Some("kafka")),
            ("DEFAULT", "ada@AWAY", None),
            ("DEFAULT", "a/b/c@HOME", None),
            ("DEFAULT", r"ada\/x@HOME", None),
            ("RULE:[1:$1@$0](.*@AWAY)s/@.*//L, DEFAULT", "Ada@AWAY", Some("ada")),
            ("RULE:[1:$1@$0](.*@AWAY)s/@.*//L, DEFAULT", "Ada@HOME", Some("Ada")),
            ("RULE:[1:$1@$0](.*@AWAY)s/@.*//", "ada@AWAY2", None),
            ("RULE:[1:$1@$0],DEFAULT", "ada@HOME", None),
            ("RULE:[2:$2-$1]s/(a)/$1x/g/U", "ada/h@AWAY", Some("H-AXDAX")),
            ("RULE:[2:$1]s/a/o/", "ada/h@AWAY", Some("oda")),
            ("RULE:[2:$1]", "ada@HOME", None),
        ] {
            assert_eq!(ShortNameRules::new(rules, "HOME").unwrap().apply(principal).as_deref(), expected, "{rules}");
        }
        for bad in ["default", "RULE:[1:$2]", "RULE:[:$1]", "RULE:[1:$1](", "RULE:[1:$1]s/a/b", "RULE:[1:$1]/LU"] {
            assert!(ShortNameRules::new(bad, "HOME").is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn user_names_are_simple(
            rule in r"RULE:\[[12]:(\$[012]|[@/é]){0,3}\](\(\.\*\))?(s/[a@.*()]{0,3}/[b$1\\]{0,2}/g?)?[/LU]{0,2}",
            principal in "[aé/]{0,4}@[R@]{1,2}",
        ) {
            let user = ShortNameRules::new(&rule, "R").ok().and_then(|rules| rules.apply(&principal));
            prop_assert!(user.is_none_or(|user| !user.is_empty() && !user.contains(['/', '@'])));
        }
    }
}
