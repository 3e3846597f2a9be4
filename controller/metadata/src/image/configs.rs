//! Dynamic configs in the image. Only overrides are stored, not defaults.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{AnnotationsImage, ordered::OrderedMap};
use crate::record::DelegationTokenRecord;

/// Names of deleted SCRAM users that an image keeps.
const MAX_DELETED_USERS: usize = 10_000;
/// No user has this key. A snapshot removes it to record that the user had a pair.
const PAIR_KEY: &str = "pair";

/// The type of a config resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConfigKind {
    /// A topic, by name.
    Topic,
    /// A broker by id, or the default of all brokers when the name is empty.
    Broker,
    /// A client metrics subscription, by name.
    ClientMetrics,
    /// A group, by id.
    Group,
    /// A client quota entity. Not exposed through Kafka's config APIs.
    ClientQuota,
    /// A user's SCRAM credentials. Not exposed through Kafka's config APIs.
    ScramUser,
}

impl ConfigKind {
    /// Returns the numeric resource type id.
    pub fn id(self) -> i8 {
        match self {
            ConfigKind::Topic => 2,
            ConfigKind::Broker => 4,
            ConfigKind::ClientMetrics => 16,
            ConfigKind::Group => 32,
            ConfigKind::ScramUser => 126,
            ConfigKind::ClientQuota => 127,
        }
    }

    /// Whether Kafka's config APIs expose this type.
    pub fn is_public(self) -> bool {
        !matches!(self, ConfigKind::ClientQuota | ConfigKind::ScramUser)
    }

    /// Converts from the numeric id. Returns `None` for types not stored in metadata, such as broker loggers (8).
    pub fn from_id(id: i8) -> Option<Self> {
        Some(match id {
            2 => ConfigKind::Topic,
            4 => ConfigKind::Broker,
            16 => ConfigKind::ClientMetrics,
            32 => ConfigKind::Group,
            126 => ConfigKind::ScramUser,
            127 => ConfigKind::ClientQuota,
            _ => return None,
        })
    }
}

impl fmt::Display for ConfigKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConfigKind::Topic => "topic",
            ConfigKind::Broker => "broker",
            ConfigKind::ClientMetrics => "client-metrics",
            ConfigKind::Group => "group",
            ConfigKind::ClientQuota => "client quota",
            ConfigKind::ScramUser => "user",
        })
    }
}

/// A configurable resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConfigResource {
    /// The resource type.
    pub kind: ConfigKind,
    /// The resource name. With [`ConfigKind::Broker`], an empty name means the cluster-wide default.
    pub name: String,
}

impl ConfigResource {
    /// Returns the resource for a topic.
    pub fn topic(name: impl Into<String>) -> Self {
        ConfigResource { kind: ConfigKind::Topic, name: name.into() }
    }

    /// Returns the resource for one broker.
    pub fn broker(id: i32) -> Self {
        ConfigResource { kind: ConfigKind::Broker, name: id.to_string() }
    }

    /// Returns the resource for cluster-wide broker defaults.
    pub fn all_brokers() -> Self {
        ConfigResource { kind: ConfigKind::Broker, name: String::new() }
    }

    /// Returns the resource for a group.
    pub fn group(id: impl Into<String>) -> Self {
        ConfigResource { kind: ConfigKind::Group, name: id.into() }
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, self.name.as_str()) {
            (ConfigKind::Broker, "") => f.write_str("all brokers"),
            (kind, name) => write!(f, "{kind} {name}"),
        }
    }
}

/// Whether a stored SCRAM credential is one of two that goatQ has derived from one password. Any change to the user
/// deletes a half that it does not name, because that half would keep the old password valid.
pub fn is_paired_credential(stored: &str) -> bool {
    // The salt starts with "goatQpair", in Base64.
    stored.starts_with("salt=Z29hdFFwYWly")
}

/// All dynamic configs by resource. Resources without overrides have no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigsImage {
    by_resource: OrderedMap<ConfigResource, Arc<BTreeMap<String, String>>>,
    /// SCRAM users that have had a credential deleted, and whether one such credential was half of a pair.
    deleted_users: OrderedMap<ConfigResource, bool>,
    /// Delegation tokens by id, kept with the other credentials.
    pub(crate) tokens: OrderedMap<String, Arc<DelegationTokenRecord>>,
    /// Stored in config records, like the rest.
    pub(crate) annotations: AnnotationsImage,
}

impl ConfigsImage {
    /// Returns a resource's overrides, or `None` if it has none.
    pub(crate) fn get(&self, resource: &ConfigResource) -> Option<&BTreeMap<String, String>> {
        self.by_resource.get(resource).map(|found| &**found)
    }

    /// Returns one override.
    pub fn value(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        self.get(resource)?.get(key).map(String::as_str)
    }

    /// Iterates over the resources with overrides, in sort order.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &BTreeMap<String, String>)> + '_ {
        self.by_resource.iter().map(|(resource, values)| (resource, &**values))
    }

    /// Like [`Self::iter`], without reading the resources of other types.
    pub fn of_kind(&self, kind: ConfigKind) -> impl Iterator<Item = (&ConfigResource, &BTreeMap<String, String>)> + '_ {
        let found = self.by_resource.equal_range(move |resource| resource.kind.cmp(&kind));
        found.map(|(resource, values)| (resource, &**values))
    }

    /// Returns the resources whose overrides differ in `after`, in sort order.
    pub fn changed(&self, after: &Self) -> Vec<ConfigResource> {
        let mut changed = Vec::new();
        self.by_resource
            .diff(&after.by_resource, |resource, old, new| changed.extend((old != new).then(|| resource.clone())));
        changed
    }

    /// Returns the number of resources with overrides.
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.by_resource.len()
    }

    /// Whether nothing is set.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.by_resource.is_empty()
    }

    /// Whether a SCRAM credential of this user was ever deleted. Once 10,000 names are recorded, true for every name.
    pub fn was_user_deleted(&self, name: &str) -> bool {
        let user = ConfigResource { kind: ConfigKind::ScramUser, name: name.to_owned() };
        self.deleted_users.len() >= MAX_DELETED_USERS || self.deleted_users.contains_key(&user)
    }

    /// Whether half of a pair of this user was ever deleted.
    pub fn had_pair(&self, user: &ConfigResource) -> bool {
        self.deleted_users.get(user) == Some(&true)
    }

    /// Returns each deleted user with the key that a snapshot removes to record it.
    pub(crate) fn deleted_users(&self) -> impl Iterator<Item = (&ConfigResource, &'static str)> + '_ {
        self.deleted_users.iter().map(|(user, had_pair)| (user, if *had_pair { PAIR_KEY } else { "" }))
    }

    pub(crate) fn map(&self) -> &OrderedMap<ConfigResource, Arc<BTreeMap<String, String>>> {
        &self.by_resource
    }

    /// Sets a value, or removes it if `value` is `None`.
    pub fn set(&mut self, resource: &ConfigResource, key: &str, value: Option<&str>) {
        if resource.kind == ConfigKind::ScramUser && value.is_none() && self.deleted_users.len() < MAX_DELETED_USERS {
            let is_pair = key == PAIR_KEY || self.value(resource, key).is_some_and(is_paired_credential);
            self.deleted_users.insert(resource.clone(), is_pair || self.had_pair(resource));
        }
        match (self.by_resource.get_mut(resource), value) {
            (Some(values), Some(value)) => {
                Arc::make_mut(values).insert(key.to_owned(), value.to_owned());
            }
            (Some(values), None) => {
                Arc::make_mut(values).remove(key);
                if values.is_empty() {
                    self.by_resource.remove(resource);
                }
            }
            (None, Some(value)) => {
                let values = BTreeMap::from([(key.to_owned(), value.to_owned())]);
                self.by_resource.insert(resource.clone(), Arc::new(values));
            }
            (None, None) => {}
        }
    }

    /// Removes all overrides of a resource.
    pub(crate) fn remove(&mut self, resource: &ConfigResource) {
        self.by_resource.remove(resource);
    }
}
