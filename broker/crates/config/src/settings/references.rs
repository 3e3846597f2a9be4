//! Resolves `${provider:...}` references in a node's settings.

use std::collections::BTreeSet;

use goatq_security::Properties;
use goatq_security::providers::{PROVIDERS_KEY, ProviderError, Providers};

use super::{Entry, Problem};
use crate::key::Kind;
use crate::layers::Dynamic;
use crate::overrides;

/// The node's config providers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct References {
    /// The `config.providers*` settings.
    providers: Properties,
    /// The static keys whose values came from a provider.
    resolved: BTreeSet<String>,
}

/// Returns whether the key sets a provider's class or one of its parameters.
pub(super) fn is_provider_key(name: &str) -> bool {
    name.starts_with("config.providers.") && (name.ends_with(".class") || name.contains(".param."))
}

fn problem(error: ProviderError) -> Problem {
    Problem { key: error.key, origin: None, what: error.reason }
}

impl References {
    /// Takes the providers' own settings, which are not in the key table, out of `entries`.
    pub(super) fn take_providers(entries: &mut Vec<Entry>) -> Self {
        let names = entries.iter().find(|entry| entry.name == PROVIDERS_KEY).cloned();
        let settings = entries.extract_if(.., |entry| is_provider_key(&entry.name)).chain(names);
        Self { providers: settings.map(|entry| (entry.name, entry.value)).collect(), resolved: BTreeSet::new() }
    }

    /// Resolves the entries, and turns those that fail into errors. Blocks.
    pub(super) fn resolve_static(&mut self, entries: &mut Vec<Entry>, errors: &mut Vec<Problem>) {
        let providers =
            Providers::new(&self.providers).map_err(|error| errors.push(problem(error))).unwrap_or_default();
        entries.retain_mut(|entry| match providers.substitute(&entry.name, &entry.value) {
            Ok(value) => {
                if value != entry.value {
                    entry.value = value.trim().to_owned();
                    self.resolved.insert(entry.name.clone());
                }
                true
            }
            Err(error) => {
                errors.push(Problem { origin: Some(entry.origin.clone()), ..problem(error) });
                false
            }
        });
    }

    /// Resolves dynamic passwords, which keeps them out of the metadata log. Other keys are left alone, because
    /// DescribeConfigs would reveal the node's files and environment. Blocks.
    pub fn resolve_dynamic(&self, dynamic: &mut Dynamic) -> Result<(), Problem> {
        let providers = Providers::new(&self.providers).map_err(problem)?;
        for (name, value) in dynamic.cluster.iter_mut().chain(&mut dynamic.broker) {
            if overrides::definition(name).is_some_and(|key| key.kind == Kind::Password) {
                *value = providers.substitute(name, value).map_err(problem)?.trim().to_owned();
            }
        }
        Ok(())
    }

    /// Returns whether the node has a provider of this name.
    pub fn declares(&self, provider: &str) -> bool {
        self.providers.get(PROVIDERS_KEY).is_some_and(|names| names.split(',').any(|name| name.trim() == provider))
    }

    /// Resolves the references in `text`, which belongs to the setting `key`. Blocks.
    pub fn substitute(&self, key: &str, text: &str) -> Result<String, ProviderError> {
        Providers::new(&self.providers)?.substitute(key, text)
    }

    /// Returns whether a provider supplied the static value of this key.
    pub fn is_resolved(&self, name: &str) -> bool {
        self.resolved.contains(name)
    }
}
