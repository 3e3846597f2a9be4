//! The arguments that select topics or groups: exact names, or patterns with `--regex`.

use goatq_admin::{AdminError, ErrorKind};
use goatq_runtime::re2::{Alphabet, Pattern};

use crate::connect::warn;
use crate::exit::usage;

const PATTERN_HINT: &str = "a pattern is a regular expression for the whole name, such as 'orders.*'";

pub(crate) struct Names<'a> {
    /// `topic` or `group`.
    noun: &'static str,
    arguments: &'a [String],
    /// One for each argument with `--regex`, and none without.
    patterns: Vec<Pattern>,
}

impl<'a> Names<'a> {
    pub(crate) fn new(noun: &'static str, arguments: &'a [String], is_regex: bool) -> anyhow::Result<Self> {
        let compile = |text: &String| {
            Pattern::new(text, Alphabet::Unicode)
                .map_err(|error| usage(format!("invalid pattern '{text}': {error}\n{PATTERN_HINT}")))
        };
        let patterns = if is_regex { arguments.iter().map(compile).collect::<Result<_, _>>()? } else { Vec::new() };
        Ok(Self { noun, arguments, patterns })
    }

    /// Returns the arguments if they are exact names.
    pub(crate) fn exact(&self) -> Option<&'a [String]> {
        (self.patterns.is_empty() && !self.arguments.is_empty()).then_some(self.arguments)
    }

    /// Without arguments, every name is selected.
    pub(crate) fn selects(&self, name: &str) -> bool {
        match self.exact() {
            Some(names) => names.iter().any(|exact| exact == name),
            None => self.patterns.is_empty() || self.patterns.iter().any(|pattern| pattern.matches(name)),
        }
    }

    /// Warns of each pattern that matches none of the names. Fails instead if none matches and a match is required.
    pub(crate) fn check_matches<'n>(
        &self,
        found: impl Iterator<Item = &'n String> + Clone,
        is_required: bool,
    ) -> Result<(), AdminError> {
        let patterns = self.patterns.iter().zip(self.arguments);
        let unmatched = patterns.filter(|(pattern, _)| !found.clone().any(|name| pattern.matches(name)));
        let unmatched: Vec<_> = unmatched.map(|(_, text)| format!("'{text}'")).collect();
        if unmatched.is_empty() {
            return Ok(());
        }
        let message = format!("no {} matches {}; {PATTERN_HINT}", self.noun, unmatched.join(" or "));
        if is_required && unmatched.len() == self.patterns.len() {
            return Err(AdminError::new(ErrorKind::NotFound, message));
        }
        warn(&message);
        Ok(())
    }

    /// Adds the remedy to the error of looking up a name that was meant as a pattern.
    pub(crate) fn explain(&self, mut error: AdminError) -> AdminError {
        let has_pattern = self.exact().unwrap_or_default().iter().any(|name| name.contains(['*', '+', '?', '|', '[']));
        if has_pattern && matches!(error.kind, ErrorKind::NotFound | ErrorKind::Invalid) {
            error.message += "; for a pattern, pass --regex";
        }
        error
    }
}
