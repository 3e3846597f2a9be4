//! Reorders a command line, so that the flags of [`ClientArgs`] work in any position.

use std::ffi::OsString;

use clap::{Args, Command};

use super::ClientArgs;

/// Moves the flags of [`ClientArgs`] behind the subcommand, so that `goatq -b HOST topic list` works, as in an alias.
pub fn with_flags_last(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let common = ClientArgs::augment_args(Command::new("goatq"));
    gather_properties(&common, &mut arguments);
    let mut end = 1;
    while let Some(length) = arguments.get(end).and_then(|argument| flag_length(&common, argument.to_str()?)) {
        end += length;
    }
    let last = arguments.iter().position(|argument| argument == "--").unwrap_or(arguments.len());
    if end < last {
        arguments[1..last].rotate_left(end - 1);
    }
    arguments
}

/// If `text` is a common flag, returns how many arguments it takes up with its value.
fn flag_length(common: &Command, text: &str) -> Option<usize> {
    common.get_arguments().find_map(|flag| {
        let takes_value = flag.get_action().takes_values();
        let mut names = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
        let long = names.find_map(|name| {
            text.strip_prefix("--")?.strip_prefix(name).filter(|rest| rest.is_empty() || rest.starts_with('='))
        });
        let short = || text.strip_prefix('-')?.strip_prefix(flag.get_short()?);
        let attached = long.or_else(short).filter(|rest| takes_value || rest.is_empty())?;
        Some(1 + usize::from(takes_value && attached.is_empty()))
    })
}

/// Moves each `-X` behind the last subcommand, in order. Clap keeps only those of the deepest level that has any.
fn gather_properties(common: &Command, arguments: &mut Vec<OsString>) {
    let mut properties = Vec::new();
    let mut at = arguments.len().min(1);
    while let Some(text) = arguments.get(at).and_then(|argument| argument.to_str()) {
        let is_property = text.starts_with("-X") || text.starts_with("--command-property");
        match flag_length(common, text).filter(|length| at + length <= arguments.len()) {
            Some(length) if is_property => properties.extend(arguments.drain(at..at + length)),
            Some(length) => at += length,
            None if text.starts_with('-') => break,
            None => at += 1,
        }
    }
    arguments.splice(at..at, properties);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_flags_reach_the_subcommand() {
        for (typed, expected) in [
            ("goatq -b h --json topic list", "goatq topic list -b h --json"),
            ("goatq -Xa=1 topic -X b=2 -y delete t -X a=3", "goatq topic -y delete t -Xa=1 -X b=2 -X a=3"),
            ("goatq -X a=1 --wait=5 queue work q -- curl -X PUT", "goatq queue work q -X a=1 --wait=5 -- curl -X PUT"),
            ("goatq topic produce t --value -X -k a", "goatq topic produce t --value -X -k a"),
            ("goatq topic list -X", "goatq topic list -X"),
        ] {
            let moved = with_flags_last(typed.split(' ').map(OsString::from).collect());
            assert_eq!(moved, Vec::from_iter(expected.split(' ')));
        }
    }
}
