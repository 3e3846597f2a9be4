//! Compares with RE2/J. `testdata/re2/Record.java` writes the recorded results.

use super::{Alphabet, Pattern, PatternError};

/// The first line has the inputs. Each other line has an expression and `invalid`, or one digit per input.
const RECORDED: &str = include_str!("../../testdata/re2/re2j-1.8.tsv");

#[test]
fn accepts_and_matches_as_re2j_does() {
    let mut lines = RECORDED.lines();
    let inputs: Vec<String> = lines.next().unwrap().split('\t').map(|input| input.replace("\\n", "\n")).collect();
    let cases: Vec<_> = lines.map(|line| line.split_once('\t').unwrap()).collect();
    assert!(cases.len() > 500);
    let mut differences = Vec::new();
    for (text, expected) in cases {
        for alphabet in [Alphabet::Ascii, Alphabet::Unicode] {
            match (Pattern::new(text, alphabet), expected) {
                (Err(PatternError::Syntax(_)), "invalid") => {}
                (Err(error), _) => differences.push(format!("{text}: {error}")),
                (Ok(_), "invalid") => differences.push(format!("{text}: accepted")),
                (Ok(pattern), digits) => {
                    let results = inputs.iter().zip(digits.chars());
                    let applicable = results.filter(|(input, _)| alphabet == Alphabet::Unicode || input.is_ascii());
                    let wrong = applicable.filter(|(input, digit)| pattern.matches(input) != (*digit == '1'));
                    differences.extend(wrong.map(|(input, _)| format!("{text}: differs on {input:?}")));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn size_and_rewriting_time_are_bounded() {
    let nested = "(".repeat(5000) + &")".repeat(5000);
    for text in ["(([a-z]{1000}){1000})", &"a".repeat(40_000), &r"(?i)\p{Any}".repeat(2), &nested] {
        assert_eq!(Pattern::new(text, Alphabet::Ascii).err(), Some(PatternError::TooLarge), "{text:.30}");
    }
    assert!(Pattern::new(r"[\p{L}\p{N}._-]{1,249}", Alphabet::Ascii).unwrap().matches("orders.1"));
}

#[test]
fn a_stored_subscription_may_use_the_syntax_of_earlier_releases() {
    assert!(Pattern::new("(?x) a b", Alphabet::Ascii).is_err());
    assert!(Pattern::stored("(?x) a b").unwrap().matches("ab"));
}
