//! Subject names and their contexts.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use serde::{Serialize, Serializer};

use crate::outcome::{Code, Refusal};

pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// The context whose config and mode apply to all others.
pub(crate) const GLOBAL_CONTEXT: &str = ".__GLOBAL";
const ANY_CONTEXT: &str = ":*:";
const RESERVED_NAMES: [&str; 2] = ["__GLOBAL", "__EMPTY"];
/// A subject's name with its context. A record name strategy joins a topic's name and a type's full name.
const MAX_SUBJECT_BYTES: usize = 1024;

/// A subject in its canonical spelling: `name` or `:.context:name`. Without a name, it stands for the whole context.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Subject(Arc<str>);

impl Subject {
    pub(crate) fn new(text: &str) -> Self {
        let text = text.trim_start_matches(":.:");
        match text.strip_prefix(":.") {
            Some("") => Self::default(),
            Some(context) if !context.contains(':') => Self(format!("{text}:").into()),
            _ => Self(text.into()),
        }
    }

    pub(crate) fn in_context(context: &str, name: &str) -> Self {
        Self::new(&format!(":{context}:{name}"))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    pub(crate) fn context(&self) -> &str {
        self.split().0
    }

    pub(crate) fn name(&self) -> &str {
        self.split().1
    }

    fn split(&self) -> (&str, &str) {
        let qualified = self.0.strip_prefix(':').filter(|rest| rest.starts_with('.'));
        qualified.and_then(|rest| rest.split_once(':')).unwrap_or((DEFAULT_CONTEXT, &self.0))
    }

    pub(crate) fn is_context(&self) -> bool {
        self.name().is_empty()
    }

    pub(crate) fn is_qualified(&self) -> bool {
        self.context() != DEFAULT_CONTEXT
    }

    /// Returns the subject that this one means by `text`, in a reference or an alias.
    pub(crate) fn resolve(&self, text: &str) -> Self {
        let subject = Self::new(text);
        if subject.is_qualified() { subject } else { Self::in_context(self.context(), text) }
    }

    /// Checks that this subject or context may get a config or a mode.
    pub(crate) fn check_scope(&self) -> Result<(), Refusal> {
        let problem = if self.0.len() > MAX_SUBJECT_BYTES {
            format!("it has {} bytes, and the limit is {MAX_SUBJECT_BYTES}", self.0.len())
        } else if self.0.chars().any(char::is_control) {
            "it has a control character".to_owned()
        } else if RESERVED_NAMES.contains(&self.name()) || self.0.starts_with(ANY_CONTEXT) {
            format!("'{self}' is reserved")
        } else {
            return Ok(());
        };
        Err(invalid(&problem))
    }

    /// Checks that this subject may get versions.
    pub(crate) fn check_name(&self) -> Result<(), Refusal> {
        self.check_scope()?;
        if self.is_context() {
            return Err(invalid("it has no name after the context"));
        }
        if self.context() == GLOBAL_CONTEXT {
            return Err(invalid("the global context holds only a config and a mode"));
        }
        Ok(())
    }
}

fn invalid(problem: &str) -> Refusal {
    Refusal::new(Code::InvalidSubject, format!("Invalid subject: {problem}; choose another name"))
}

impl Borrow<str> for Subject {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

/// Returns whether `text` starts with a context, or with the wildcard for all of them.
pub(crate) fn names_context(text: &str) -> bool {
    text.starts_with(":.") || text.starts_with(ANY_CONTEXT)
}

/// A set of subjects.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Selection<'a> {
    One(&'a Subject),
    /// Those whose name has this prefix, in any context.
    Anywhere(&'a str),
    /// Those whose name has this prefix, in the default context.
    Unqualified(&'a str),
    /// Those whose canonical spelling has this prefix, which starts with a context.
    Qualified(&'a str),
}

impl<'a> Selection<'a> {
    pub(crate) const ALL: Self = Self::Anywhere("");

    /// Reads the API's `subjectPrefix`.
    pub(crate) fn prefix(text: &'a str) -> Self {
        let text = text.trim_start_matches(":.:");
        match text.strip_prefix(ANY_CONTEXT) {
            Some(name) => Self::Anywhere(name),
            None if names_context(text) => Self::Qualified(text),
            None => Self::Unqualified(text),
        }
    }

    /// Returns the subjects that must be empty before `scope` changes to IMPORT mode.
    pub(crate) fn under(scope: &'a Subject) -> Self {
        match (scope.context(), scope.name()) {
            (DEFAULT_CONTEXT | GLOBAL_CONTEXT, "") => Self::ALL,
            (_, "") => Self::Qualified(scope.as_str()),
            _ => Self::One(scope),
        }
    }

    /// Returns the text with which every selected subject starts.
    pub(crate) fn start(self) -> &'a str {
        match self {
            Self::One(subject) => subject.as_str(),
            Self::Anywhere(_) => "",
            Self::Unqualified(prefix) | Self::Qualified(prefix) => prefix,
        }
    }

    pub(crate) fn contains(self, subject: &Subject) -> bool {
        match self {
            Self::One(one) => subject == one,
            Self::Anywhere(prefix) => subject.name().starts_with(prefix),
            Self::Unqualified(prefix) => !subject.is_qualified() && subject.name().starts_with(prefix),
            Self::Qualified(prefix) => subject.as_str().starts_with(prefix),
        }
    }
}
