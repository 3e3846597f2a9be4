//! Finds all errors of a configuration in one pass, without those that merely follow from another.

use std::sync::Arc;

use super::{LiveConfig, derive_defaults};
use crate::build::ConfigBuilder;
use crate::layers::{Dynamic, Layers};
use crate::machine::Machine;
use crate::rules;
use crate::settings::{Problem, Settings};

/// Parts of the names of keys that describe the node's role, listeners and security. Their rules refer to each other.
const INTERDEPENDENT: [&str; 8] =
    ["listeners", "listener.", "node.id", "broker.id", "process.roles", "controller.quorum.", "ssl.", "sasl."];

fn is_interdependent(key: &str) -> bool {
    INTERDEPENDENT.iter().any(|part| key.contains(part))
}

impl LiveConfig {
    /// Adds the remaining errors to `errors`, which holds those of single entries. An invalid key counts as unset.
    ///
    /// Returns the resulting configuration if its listeners are sound. A node may run with it only if `errors` is empty.
    pub fn diagnose(mut settings: Settings, machine: Machine, errors: &mut Vec<Problem>) -> Option<Self> {
        let dynamic = Dynamic::default();
        derive_defaults(&mut settings, &machine);
        loop {
            let layers = Layers { settings: &settings, dynamic: &dynamic };
            let built = ConfigBuilder::new(&layers, &machine).all();
            let found = match &built {
                Ok(config) => rules::violations(&layers, config),
                Err(error) => vec![(error.key.as_str(), error.to_string())],
            };
            let is_unsound = |errors: &[Problem]| errors.iter().any(|error| is_interdependent(&error.key));
            let was_unsound = is_unsound(errors);
            for (key, what) in found {
                let origin = settings.origin(key).cloned();
                let is_malformed = built.is_err() && origin.is_some();
                if is_malformed || !(was_unsound && is_interdependent(key)) {
                    errors.push(Problem { key: key.to_owned(), origin, what });
                }
            }
            match built {
                Ok(config) => return (!is_unsound(errors)).then(|| Self::of(settings, machine, Arc::new(config))),
                Err(error) if settings.remove(&error.key) => {}
                Err(_) => return None,
            }
        }
    }
}
