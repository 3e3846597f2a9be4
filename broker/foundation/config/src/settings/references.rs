//! Resolves `${provider:...}` references in a node's settings.

use std::collections::BTreeSet;

use goatq_auth::keyring::{KEYS, Keyring};
use goatq_security::Properties;
use goatq_security::providers::{PROVIDERS_KEY, ProviderError, Providers};

use super::{Entry, Problem};
use crate::layers::Dynamic;
use crate::validator::is_password;

/// The node's config providers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct References {
    /// The `config.providers*` settings.
    providers: Properties,
    /// The static keys whose values came from a provider.
    resolved: BTreeSet<String>,
    pub(crate) keyring: Keyring,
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
        Self { providers: settings.map(|entry| (entry.name, entry.value)).collect(), ..Self::default() }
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
        if let Some(entry) = entries.iter().find(|entry| entry.name == KEYS) {
            match Keyring::parse(&entry.value) {
                Ok(keyring) => self.keyring = keyring,
                Err(error) => errors.push(Problem {
                    key: KEYS.to_owned(),
                    origin: Some(entry.origin.clone()),
                    what: error.to_string(),
                }),
            }
        }
    }

    /// Decrypts dynamic passwords. The context of each is its name.
    pub fn decrypt_dynamic(&self, dynamic: &mut Dynamic) -> Result<(), Problem> {
        for (name, value) in dynamic.cluster.iter_mut().chain(&mut dynamic.broker).filter(|(name, _)| is_password(name))
        {
            let revealed = self.keyring.reveal(name, value);
            *value = revealed.map_err(|error| Problem { key: name.clone(), origin: None, what: error.to_string() })?;
        }
        Ok(())
    }

    /// Resolves dynamic passwords, which keeps them out of the metadata log. Other keys are left alone, because
    /// DescribeConfigs would reveal the node's files and environment. Blocks.
    pub fn resolve_dynamic(&self, dynamic: &mut Dynamic) -> Result<(), Problem> {
        self.decrypt_dynamic(dynamic)?;
        let providers = Providers::new(&self.providers).map_err(problem)?;
        for (name, value) in dynamic.cluster.iter_mut().chain(&mut dynamic.broker) {
            if is_password(name) {
                *value = providers.substitute(name, value).map_err(problem)?.trim().to_owned();
            }
        }
        Ok(())
    }

    /// Resolves those of a listener's `properties` that are dynamic passwords. Blocks.
    pub fn resolve_tls(&self, properties: &mut Properties, dynamic: &Dynamic) -> Result<(), ProviderError> {
        for (name, value) in properties.iter_mut().filter(|(name, _)| is_password(name)) {
            // Static values are resolved already, and must not be scanned again.
            if dynamic.broker.values().chain(dynamic.cluster.values()).any(|stored| stored.trim() == value.trim()) {
                *value = self.substitute(name, value)?.trim().to_owned();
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
