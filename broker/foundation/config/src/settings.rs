//! The node's static configuration: validated values from the file, the environment and the command line.

pub mod environment;
pub mod properties;
mod references;
pub mod sources;
pub mod unknown;
pub mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use super::key::{Key, Status};
use super::{check, overrides, table};

/// The origin of a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// In a configuration file, on this line (0: unknown).
    File(PathBuf, usize),
    /// In this environment variable.
    Environment(String),
    /// By `--set`.
    CommandLine,
    /// By goatQ itself, or by a test.
    Program,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path, 0) => write!(f, "{}", path.display()),
            Self::File(path, line) => write!(f, "{}:{line}", path.display()),
            Self::Environment(name) => write!(f, "environment variable {name}"),
            Self::CommandLine => f.write_str("--set"),
            Self::Program => f.write_str("the program"),
        }
    }
}

/// A raw setting, before validation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Name as written.
    pub name: String,
    /// Value as written.
    pub value: String,
    /// Where the value was set.
    pub origin: Origin,
}

/// A configuration error or warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The key, as written.
    pub key: String,
    /// Where the key was set, or `None` for cross-key problems.
    pub origin: Option<Origin>,
    /// A description of the problem and how to fix it.
    pub what: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.key)?;
        if let Some(origin) = &self.origin {
            write!(f, " ({origin})")?;
        }
        write!(f, ": {}", self.what)
    }
}

/// All errors in a configuration, reported together so they can be fixed in one pass.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n"))]
pub struct ConfigErrors(pub Vec<Problem>);

/// An explicitly set value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// The value.
    pub value: String,
    /// Where the value was set.
    pub origin: Origin,
}

/// The node's static configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    values: BTreeMap<&'static str, Setting>,
    /// Values whose names have a listener prefix.
    overrides: BTreeMap<String, Setting>,
    /// Defaults that depend on the machine or on other settings.
    defaults: BTreeMap<&'static str, String>,
    /// The values in the metadata that overrule this node's own.
    pub(crate) stored: BTreeMap<&'static str, String>,
    /// The cluster's values of the settings that delete records. No config of this broker deletes earlier.
    pub(crate) shared_retention: BTreeMap<&'static str, String>,
    warnings: Vec<Problem>,
    pub references: references::References,
}

impl Settings {
    /// Validates entries against the key table. They must be in ascending order of precedence: a later entry replaces
    /// an earlier one with the same name.
    ///
    /// # Errors
    /// Returns every unknown, invalid or unsupported entry.
    pub fn new(entries: impl IntoIterator<Item = Entry>) -> Result<Self, ConfigErrors> {
        let mut problems = Vec::new();
        let settings = Self::collect(entries.into_iter().collect(), &mut problems);
        if problems.is_empty() { Ok(settings) } else { Err(ConfigErrors(problems)) }
    }

    /// Returns the valid settings, and adds the errors of the others to `problems`. Config providers may block.
    pub fn collect(mut entries: Vec<Entry>, problems: &mut Vec<Problem>) -> Self {
        let mut settings = Self::default();
        let mut seen = BTreeSet::new();
        entries.reverse();
        entries.retain(|entry| seen.insert(entry.name.clone()));
        entries.reverse();
        settings.references = references::References::take_providers(&mut entries);
        settings.warnings = unknown::remove(&mut entries, problems);
        settings.references.resolve_static(&mut entries, problems);
        for Entry { name, value, origin } in entries {
            let problem = |what: String| Problem { key: name.clone(), origin: Some(origin.clone()), what };
            match validate_entry(&name, &value) {
                Ok((key, warning)) => {
                    settings.warnings.extend(warning.map(problem));
                    if overrides::split(&name).is_some() {
                        settings.overrides.insert(name, Setting { value, origin });
                        continue;
                    }
                    // An empty value unsets a key that has no default, overriding earlier entries. Storing it would
                    // mask the key's synonyms.
                    if is_unset(key, &value) {
                        settings.values.remove(key.name);
                    } else {
                        settings.values.insert(key.name, Setting { value, origin });
                    }
                }
                Err(what) => problems.push(problem(what)),
            }
        }
        settings.warnings.extend(overrides::warnings(&settings));
        settings
    }

    /// Unsets a key. Returns whether it was set.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        self.values.remove(name).or(self.overrides.remove(name)).is_some()
    }

    /// Returns the value set for a key.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).or(self.overrides.get(name)).map(|setting| setting.value.as_str())
    }

    /// Returns where a key was set.
    pub fn origin(&self, name: &str) -> Option<&Origin> {
        self.values.get(name).or(self.overrides.get(name)).map(|setting| &setting.origin)
    }

    /// Returns all explicit settings, sorted by name.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Setting)> {
        self.values.iter().map(|(name, setting)| (*name, setting))
    }

    /// Returns the settings with a listener prefix, which [`Self::all`] omits.
    pub fn overrides(&self) -> impl Iterator<Item = (&str, &Setting)> {
        self.overrides.iter().map(|(name, setting)| (name.as_str(), setting))
    }

    /// Returns a key's default on this machine.
    pub(crate) fn default_of(&self, name: &str) -> Option<&str> {
        match self.defaults.get(name) {
            Some(value) => Some(value),
            None => table::broker_key(name).and_then(|key| key.default),
        }
    }

    /// Replaces a built-in default with one derived from the machine or other settings.
    pub(super) fn derive(&mut self, name: &'static str, value: String) {
        self.defaults.insert(name, value);
    }

    /// Returns startup warnings about keys that are set but have no effect.
    pub fn warnings(&self) -> &[Problem] {
        &self.warnings
    }
}

/// Returns whether the value unsets the key.
fn is_unset(key: &Key, value: &str) -> bool {
    key.default.is_none() && value.trim().is_empty()
}

/// Looks up an entry's key and validates its value. Returns the key and an optional warning, or an error message.
fn validate_entry(name: &str, value: &str) -> Result<(&'static Key, Option<String>), String> {
    let key = overrides::definition(name).ok_or("unknown key")?;
    if is_unset(key, value) {
        return Ok((key, None));
    }
    let is_default = check::is_default(key, value);
    match key.status {
        Status::Refused if is_default => Ok((key, None)),
        Status::Refused => Err(format!("not supported. {}", key.doc)),
        Status::Honoured | Status::Inert => {
            check::check(key, value).map_err(|error| error.to_string())?;
            let ignored = key.status == Status::Inert && !is_default;
            Ok((key, ignored.then(|| format!("has no effect. {}", key.doc))))
        }
    }
}
