//! Client quota entities.

use std::net::IpAddr;

use bytestring::ByteString;
use goatq_metadata::image::{ConfigKind, ConfigResource};

/// A user, a client id, both, or an IP address. Stored in the metadata as a config resource.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entity {
    pub user: Option<EntityName>,
    pub client_id: Option<EntityName>,
    pub ip: Option<EntityName>,
}

/// A specific name, or the default for names without their own quota.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityName {
    Default,
    Named(ByteString),
}

/// Kafka's entity type names.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const IP: &str = "ip";

/// Parses an IP address, with or without brackets. An IPv4-mapped address becomes IPv4, as peers' addresses do.
pub fn parse_ip(name: &str) -> Option<IpAddr> {
    name.trim_matches(['[', ']']).parse().ok().as_ref().map(IpAddr::to_canonical)
}

impl Entity {
    /// Returns the entity of an address in its canonical spelling, or the default for all addresses.
    pub(super) fn of_ip(ip: Option<IpAddr>) -> Self {
        let name = ip.map_or(EntityName::Default, |ip| EntityName::Named(ip.to_string().into()));
        Self { ip: Some(name), ..Self::default() }
    }

    /// Returns the entity's components with their entity type names.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &EntityName)> {
        let parts = [(USER, &self.user), (CLIENT_ID, &self.client_id), (IP, &self.ip)];
        parts.into_iter().filter_map(|(entity_type, name)| Some((entity_type, name.as_ref()?)))
    }

    /// Returns the component for an entity type name, or `None` if the type is unknown.
    pub fn part(&mut self, name: &str) -> Option<&mut Option<EntityName>> {
        match name {
            USER => Some(&mut self.user),
            CLIENT_ID => Some(&mut self.client_id),
            IP => Some(&mut self.ip),
            _ => None,
        }
    }

    /// Converts to a config resource. For example, `user=ada,client-id` is the default client id of user ada.
    pub fn resource(&self) -> ConfigResource {
        let part = |(kind, entity_name): (&str, &EntityName)| match entity_name {
            EntityName::Default => kind.to_owned(),
            EntityName::Named(name) => format!("{kind}={}", name.replace('%', "%25").replace(',', "%2C")),
        };
        let name = self.parts().map(part).collect::<Vec<_>>().join(",");
        ConfigResource { kind: ConfigKind::ClientQuota, name }
    }

    /// Parses a config resource. Returns `None` if it is not a quota entity that this version knows.
    pub fn from_resource(resource: &ConfigResource) -> Option<Self> {
        if resource.kind != ConfigKind::ClientQuota {
            return None;
        }
        let mut entity = Self::default();
        for part in resource.name.split(',') {
            let (kind, entity_name) = match part.split_once('=') {
                Some((kind, name)) => (kind, EntityName::Named(name.replace("%2C", ",").replace("%25", "%").into())),
                None => (part, EntityName::Default),
            };
            *entity.part(kind)? = Some(entity_name);
        }
        Some(entity)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entity_name() -> impl Strategy<Value = Option<EntityName>> {
        let named = "[a%,=2C5é]{1,8}".prop_map(|name| Some(EntityName::Named(name.into())));
        prop_oneof![Just(None), Just(Some(EntityName::Default)), named]
    }

    proptest! {
        #[test]
        fn entities_round_trip_through_metadata(user in entity_name(), client_id in entity_name(), ip in entity_name()) {
            let entity = Entity { user, client_id, ip };
            prop_assume!(entity != Entity::default());
            prop_assert_eq!(Entity::from_resource(&entity.resource()), Some(entity));
        }
    }
}
