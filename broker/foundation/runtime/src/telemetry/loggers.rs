//! Log levels that can be changed at runtime (Kafka's broker loggers).

pub mod targets;

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;

/// The logger whose level all others inherit by default.
pub(crate) const ROOT: &str = "root";

/// The loggers that can have their own level.
const NAMES: &[&str] = &[
    ROOT,
    "audit",
    "goatq_broker",
    "goatq_broker::api",
    "goatq_broker::coordinator",
    "goatq_broker::metadata",
    "goatq_broker::net",
    "goatq_broker::partition",
    "goatq_broker::tasks",
    "goatq_controller",
    "goatq_storage",
    "openraft",
];

/// Kafka's level names. `tracing` has no level above ERROR, so FATAL maps to ERROR.
const LEVELS: &[(&str, LevelFilter)] = &[
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// A callback that applies filter directives such as `info,goatq_broker::net=debug`.
pub type Apply = Box<dyn Fn(&str) + Send + Sync>;

/// Why a log level change was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoggerError {
    /// No logger has this name.
    #[error("Logger {0} does not exist!")]
    Unknown(String),
    /// The level is invalid.
    #[error(
        "Cannot set the log level of {0} to {1} as it is not a supported log level. Valid log levels are DEBUG, ERROR, \
         FATAL, INFO, TRACE, WARN"
    )]
    Level(String, String),
    /// The root logger always has a level.
    #[error("Removing the log level of the {ROOT} logger is not allowed")]
    Root,
}

/// The log levels of one node.
pub struct Loggers {
    levels: Mutex<BTreeMap<&'static str, &'static str>>,
    apply: Apply,
}

impl Loggers {
    /// Starts all loggers at INFO. Changes are passed to `apply`.
    pub fn new(apply: Apply) -> Self {
        Self { levels: Mutex::new(BTreeMap::from([(ROOT, "INFO")])), apply }
    }

    /// Creates loggers for an embedded node, whose host program controls logging. Levels are stored but have no effect.
    pub fn detached() -> Self {
        Self::new(Box::new(|_| {}))
    }

    /// Returns every logger with its effective level.
    pub fn all(&self) -> Vec<(&'static str, &'static str)> {
        let levels = self.levels.lock();
        let root = levels.get(ROOT).copied().unwrap_or("INFO");
        NAMES.iter().map(|name| (*name, inherited(&levels, name).unwrap_or(root))).collect()
    }

    /// Validates changes. Each is a logger name with its new level, or `None` to inherit the level again.
    ///
    /// # Errors
    /// Returns the error for the first invalid change.
    pub fn check(changes: &[(&str, Option<&str>)]) -> Result<(), LoggerError> {
        for (name, level) in changes {
            if !NAMES.contains(name) {
                return Err(LoggerError::Unknown((*name).to_owned()));
            }
            match level {
                Some(level) if !LEVELS.iter().any(|(known, _)| known == level) => {
                    return Err(LoggerError::Level((*name).to_owned(), (*level).to_owned()));
                }
                None if *name == ROOT => return Err(LoggerError::Root),
                _ => {}
            }
        }
        Ok(())
    }

    /// Applies changes atomically. They do not survive a restart.
    ///
    /// # Errors
    /// See [`Self::check`].
    pub fn change(&self, changes: &[(&str, Option<&str>)]) -> Result<(), LoggerError> {
        Self::check(changes)?;
        let mut levels = self.levels.lock();
        for (name, level) in changes {
            let Some(name) = NAMES.iter().find(|known| *known == name) else { continue };
            match level.and_then(|level| LEVELS.iter().find(|(known, _)| *known == level)) {
                Some((level, _)) => levels.insert(name, level),
                None => levels.remove(name),
            };
        }
        (self.apply)(&targets::with_targets(&directives(&levels)));
        Ok(())
    }
}

/// Returns the level set on the logger or on its nearest ancestor.
fn inherited(levels: &BTreeMap<&'static str, &'static str>, name: &str) -> Option<&'static str> {
    let is_ancestor = |own: &&str| name == *own || name.strip_prefix(*own).is_some_and(|rest| rest.starts_with("::"));
    levels.iter().filter(|(own, _)| is_ancestor(own)).max_by_key(|(own, _)| own.len()).map(|(_, level)| *level)
}

/// Formats the levels as `tracing` filter directives.
fn directives(levels: &BTreeMap<&'static str, &'static str>) -> String {
    let filter = |level: &str| LEVELS.iter().find(|(known, _)| *known == level).map(|(_, filter)| filter.to_string());
    let directive = |(name, level): (&&str, &&str)| {
        let filter = filter(level).unwrap_or_default();
        match *name {
            ROOT => filter,
            // Logger names are stable, so these two differ from their module paths.
            "goatq_broker::metadata" => format!("goatq_broker::cluster::metadata={filter}"),
            "goatq_broker::tasks" => format!("goatq_broker::replica::tasks={filter}"),
            module => format!("{module}={filter}"),
        }
    };
    levels.iter().map(directive).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn levels_change_are_inherited_and_reach_the_filter() {
        let last = Arc::new(Mutex::new(String::new()));
        let sink = last.clone();
        let loggers = Loggers::new(Box::new(move |text| text.clone_into(&mut sink.lock())));
        let level = |name: &str| loggers.all().into_iter().find(|(known, _)| *known == name).map(|(_, level)| level);
        assert_eq!(level("goatq_broker::net"), Some("INFO"));
        loggers.change(&[("goatq_broker", Some("DEBUG")), (ROOT, Some("WARN"))]).unwrap();
        assert_eq!(level("goatq_broker::net"), Some("DEBUG"));
        assert_eq!(level("goatq_storage"), Some("WARN"));
        assert_eq!(*last.lock(), targets::with_targets("goatq_broker=debug,warn"));
        loggers.change(&[("goatq_broker", None)]).unwrap();
        assert_eq!(level("goatq_broker::net"), Some("WARN"));
        assert_eq!(*last.lock(), "warn");
        loggers.change(&[("goatq_broker::tasks", Some("DEBUG"))]).unwrap();
        assert_eq!(*last.lock(), "goatq_broker::replica::tasks=debug,warn,goatq_cluster::replica::tasks=debug");
    }

    #[test]
    fn invalid_changes_have_no_effect() {
        let loggers = Loggers::detached();
        let before = loggers.all();
        let cases = [
            ([("goatq_storage", Some("INFO")), ("nobody", Some("INFO"))], "Logger nobody does not exist!"),
            ([("goatq_storage", Some("NOISY")), (ROOT, Some("INFO"))], "to NOISY as it is not a supported"),
            ([("goatq_storage", Some("ERROR")), (ROOT, None)], "root logger is not allowed"),
        ];
        for (changes, message) in cases {
            let error = loggers.change(&changes).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
            assert_eq!(loggers.all(), before);
        }
    }
}
