//! Per-listener settings: `listener.name.<listener>.[<mechanism>.]<key>` (KIP-103).
//!
//! A prefixed name outranks the plain one, in whichever layer each is set.

use goatq_security::Properties;
use goatq_security::tls::STORE_SOURCES;

use super::check::list_items;
use super::key::Key;
use super::layers::{Layers, Source};
use super::listener::Listener;
use super::settings::{Problem, Settings};
use super::table;

const PREFIX: &str = "listener.name.";
const MECHANISMS: [&str; 5] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"];
const CLIENT_AUTH: &str = "ssl.client.auth";

/// The parts of a prefixed name.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Override<'a> {
    pub(crate) listener: &'a str,
    pub(crate) mechanism: Option<&'a str>,
    pub(crate) key: &'static Key,
}

/// Compares listener or mechanism names. Environment variables turn `_` into `.`.
fn is_same_name(written: &str, name: &str) -> bool {
    let same = |(a, b): (u8, u8)| a.eq_ignore_ascii_case(&b) || (a == b'.' && matches!(b, b'_' | b'-'));
    written.len() == name.len() && written.bytes().zip(name.bytes()).all(same)
}

/// Splits a prefixed name. Returns `None` if it has no prefix or ends in no broker key.
pub(crate) fn split(name: &str) -> Option<Override<'_>> {
    let rest = name.strip_prefix(PREFIX)?;
    let (scope, key) = cuts(rest).find_map(|(scope, key)| Some((scope, table::broker_key(key)?)))?;
    Some(match cuts(scope).find(|(_, end)| MECHANISMS.iter().any(|mechanism| is_same_name(end, mechanism))) {
        // In `sasl.plain.ssl.client.auth`, the listener is SASL_PLAIN.
        Some((listener, mechanism)) if is_per_mechanism(key.name) => {
            Override { listener, mechanism: Some(mechanism), key }
        }
        _ => Override { listener: scope, mechanism: None, key },
    })
}

/// Returns the text before and after each dot.
fn cuts(name: &str) -> impl Iterator<Item = (&str, &str)> {
    name.match_indices('.').map(|(at, _)| (&name[..at], &name[at + 1..]))
}

/// Looks up the broker key of a plain or prefixed name.
pub fn definition(name: &str) -> Option<&'static Key> {
    table::broker_key(name).or_else(|| Some(split(name)?.key))
}

fn is_per_mechanism(key: &str) -> bool {
    (key.starts_with("sasl.") && key != "sasl.enabled.mechanisms") || key == "connections.max.reauth.ms"
}

fn is_security_key(key: &str) -> bool {
    key.starts_with("ssl.")
        || key.starts_with("sasl.")
        || ["connections.max.reauth.ms", "principal.builder.class"].contains(&key)
}

/// Returns whether listeners can have their own value for this key.
pub(super) fn is_per_listener(key: &str) -> bool {
    is_security_key(key) || ["max.connections", "max.connection.creation.rate", "super.users"].contains(&key)
}

/// Returns a warning for each override that has no effect.
pub(super) fn warnings(settings: &Settings) -> Vec<Problem> {
    let lists = ["listeners", "listener.security.protocol.map", "controller.listener.names"];
    let items = lists.iter().filter_map(|key| settings.get(key).or(settings.default_of(key))).flat_map(list_items);
    let known: Vec<_> = items.filter_map(|item| item.split(':').next()).map(str::trim).chain(["HTTP"]).collect();
    let warnings = settings.overrides().filter_map(|(name, setting)| {
        let Override { listener, key, .. } = split(name)?;
        let what = if !is_per_listener(key.name) {
            format!("has no effect. {} applies to all listeners; set it without the prefix.", key.name)
        } else if !known.iter().any(|known| is_same_name(listener, known)) {
            format!("has no effect. No listener is named {listener}.")
        } else {
            return None;
        };
        Some(Problem { key: name.to_owned(), origin: Some(setting.origin.clone()), what })
    });
    warnings.collect()
}

impl<'a> Layers<'a> {
    /// Returns every name that is set, with its value and layer, in ascending order of precedence.
    pub(super) fn explicit(&self) -> impl Iterator<Item = (&'a str, &'a str, Source)> + use<'a> {
        let plain = self.settings.all().map(|(name, setting)| (name as &str, setting));
        let fixed =
            plain.chain(self.settings.overrides()).map(|(name, setting)| (name, &*setting.value, Source::Static));
        let dynamic = [(&self.dynamic.cluster, Source::DynamicDefault), (&self.dynamic.broker, Source::DynamicBroker)];
        fixed.chain(
            dynamic
                .into_iter()
                .flat_map(|(map, source)| map.iter().map(move |(name, value)| (&**name, &**value, source))),
        )
    }

    /// Returns the value that is set for `key` with this listener's prefix.
    pub fn listener_override(&self, listener: &str, key: &str) -> Option<&'a str> {
        let applies = |found: Override<'_>| {
            found.key.name == key && found.mechanism.is_none() && is_same_name(found.listener, listener)
        };
        let values = self.explicit().filter(|(name, ..)| name.ends_with(key) && split(name).is_some_and(applies));
        values.last().map(|(_, value, _)| value)
    }

    /// Returns the effective value of a plain or prefixed name.
    pub fn inherited(&self, name: &str) -> Option<&'a str> {
        let own = split(name).and_then(|found| self.listener_override(found.listener, found.key.name));
        own.or_else(|| self.value(definition(name)?.name))
    }

    /// Returns a listener's explicit security settings, without prefixes.
    pub(crate) fn listener_properties(&self, listener: &str) -> Properties {
        self.mechanism_properties(listener, "")
    }

    /// Like [`Self::listener_properties`], with the overrides of one SASL mechanism on top.
    pub(crate) fn mechanism_properties(&self, listener: &str, mechanism: &str) -> Properties {
        let ranked = self.explicit().filter_map(|(name, value, source)| {
            let (rank, key) = match split(name) {
                None => (0, table::broker_key(name)?),
                Some(found) if !is_same_name(found.listener, listener) => return None,
                Some(Override { mechanism: None, key, .. }) => (1, key),
                Some(Override { mechanism: Some(own), key, .. }) => is_same_name(own, mechanism).then_some((2, key))?,
            };
            is_security_key(key.name).then_some((rank, source, key, value))
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, ..)| *rank);
        let mut properties = Properties::new();
        for level in ranked.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            // A store replaces the inherited one, even if another setting supplied that.
            for group in
                STORE_SOURCES.iter().filter(|group| level.iter().any(|(_, _, key, _)| group.contains(&key.name)))
            {
                properties.retain(|name, _| !group.contains(&name.as_str()));
            }
            for (_, _, key, value) in level {
                match key.default.is_none() && value.trim().is_empty() {
                    true => properties.remove(key.name),
                    false => properties.insert(key.name.to_owned(), (*value).to_owned()),
                };
            }
        }
        properties
    }

    /// Returns the settings of a TLS listener. With SASL, only the listener's own `ssl.client.auth` applies (KIP-684).
    pub fn tls_properties(&self, listener: &Listener) -> Properties {
        let mut properties = self.listener_properties(&listener.name);
        properties.retain(|name, _| name.starts_with("ssl."));
        if listener.security.has_sasl() && self.listener_override(&listener.name, CLIENT_AUTH).is_none() {
            properties.remove(CLIENT_AUTH);
        }
        properties
    }

    /// Returns whether every client of this listener must authenticate, with SASL or a certificate.
    pub(crate) fn authenticates(&self, listener: &Listener) -> bool {
        let needs_certificate = || {
            self.tls_properties(listener)
                .get(CLIENT_AUTH)
                .is_some_and(|mode| mode.trim().eq_ignore_ascii_case("required"))
        };
        listener.security.has_sasl() || (listener.security.has_tls() && needs_certificate())
    }

    /// Returns whether a private key is configured for this listener.
    pub(super) fn has_private_key(&self, listener: &Listener) -> bool {
        let [key_sources, ..] = STORE_SOURCES;
        self.tls_properties(listener).keys().any(|name| key_sources.contains(&name.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::layers::Dynamic;
    use crate::settings::{Entry, Origin};

    #[test]
    fn the_most_specific_name_wins() {
        let entries = [
            ("ssl.keystore.location", "all"),
            ("ssl.key.password", "all"),
            ("listener.name.sasl.ssl.ssl.key.location", "own"),
            ("listener.name.sasl_ssl.ssl.key.password", ""),
            ("listener.name.sasl_ssl.ssl.client.auth", "requested"),
            ("listener.name.sasl_ssl.sasl.jaas.config", "listener"),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", "mechanism"),
            ("listener.name.typo.ssl.client.auth", "required"),
        ];
        let entry =
            |(name, value): (&str, &str)| Entry { name: name.into(), value: value.into(), origin: Origin::Program };
        let settings = Settings::new(entries.map(entry)).unwrap();
        assert_eq!(settings.warnings().iter().map(|warning| &warning.key).collect::<Vec<_>>(), [entries[7].0]);
        let dynamic = Dynamic { broker: [(CLIENT_AUTH.into(), "none".into())].into(), ..Dynamic::default() };
        let layers = Layers { settings: &settings, dynamic: &dynamic };
        let values =
            |listener, mechanism| Vec::from_iter(layers.mechanism_properties(listener, mechanism).into_values());
        assert_eq!(values("SASL_SSL", "PLAIN"), ["mechanism", "requested", "own"]);
        assert_eq!(values("SASL_SSL", "GSSAPI"), ["listener", "requested", "own"]);
        assert_eq!(values("SSL", "PLAIN"), ["none", "all", "all"]);
    }

    proptest! {
        #[test]
        fn names_split_into_their_parts(
            listener in "(ssl|sasl|plain|[a-z_-]{1,6})",
            mechanism in prop::option::of(prop::sample::select(&MECHANISMS[..])),
            key in prop::sample::select(Vec::from_iter(table::broker_keys().map(|key| key.name).filter(|key| is_per_listener(key)))),
        ) {
            let mechanism = mechanism.filter(|_| is_per_mechanism(key));
            let name = format!("{PREFIX}{listener}.{}{key}", mechanism.map_or(String::new(), |name| format!("{name}.")));
            let found = split(&name).unwrap();
            prop_assert_eq!((found.listener, found.mechanism, found.key.name), (&*listener, mechanism, key));
        }
    }
}
