//! Registered brokers in the image.

use std::{collections::BTreeMap, fmt, str::FromStr, sync::Arc};

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::ordered::OrderedMap;

/// A listener's security protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    #[default]
    Plaintext,
    /// TLS, with optional client certificate authentication.
    Ssl,
    /// SASL over plain TCP.
    SaslPlaintext,
    /// SASL over TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// Returns Kafka's numeric id.
    pub fn id(self) -> i16 {
        match self {
            SecurityProtocol::Plaintext => 0,
            SecurityProtocol::Ssl => 1,
            SecurityProtocol::SaslPlaintext => 2,
            SecurityProtocol::SaslSsl => 3,
        }
    }

    /// Whether traffic is encrypted.
    pub fn has_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    /// Whether clients authenticate with SASL.
    pub fn has_sasl(self) -> bool {
        matches!(self, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }

    /// Converts from Kafka's numeric id.
    pub fn from_id(id: i16) -> Option<Self> {
        Some(match id {
            0 => SecurityProtocol::Plaintext,
            1 => SecurityProtocol::Ssl,
            2 => SecurityProtocol::SaslPlaintext,
            3 => SecurityProtocol::SaslSsl,
            _ => return None,
        })
    }

    /// Returns Kafka's name for the protocol.
    pub fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for SecurityProtocol {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        (0..4)
            .filter_map(SecurityProtocol::from_id)
            .find(|protocol| protocol.name().eq_ignore_ascii_case(name))
            .ok_or_else(|| format!("{name:?} is not a security protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"))
    }
}

/// An advertised endpoint of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    /// Name of the listener.
    pub listener: ByteString,
    /// Advertised host.
    pub host: ByteString,
    /// Advertised port.
    pub port: u16,
    /// The security protocol.
    pub security: SecurityProtocol,
}

/// One registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerImage {
    /// `node.id`.
    pub id: i32,
    /// The broker epoch, which is greater than that of every earlier registration of any broker.
    pub epoch: i64,
    /// The random id that the broker generated at startup.
    pub incarnation: Uuid,
    /// The endpoints advertised to clients and other brokers.
    pub endpoints: Vec<Endpoint>,
    /// `broker.rack`.
    pub rack: Option<ByteString>,
    /// A fenced broker leads no partitions and is hidden from clients.
    pub fenced: bool,
    /// Whether the broker is shutting down, which excludes it from elections.
    pub in_controlled_shutdown: bool,
    /// Feature levels that it supports: name to (min, max).
    pub features: BTreeMap<ByteString, (i16, i16)>,
    /// Ids of the online log directories.
    pub log_dirs: Vec<Uuid>,
    /// Log directories that accept no new replicas (KIP-1066).
    pub cordoned_dirs: Vec<Uuid>,
}

impl BrokerImage {
    /// Whether it may lead partitions.
    pub fn may_lead(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether all log directories are cordoned, so that the broker accepts no new replicas.
    pub fn is_cordoned(&self) -> bool {
        !self.cordoned_dirs.is_empty() && self.log_dirs.iter().all(|directory| self.cordoned_dirs.contains(directory))
    }

    /// Returns the endpoint of a listener.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == *listener)
    }
}

/// All registered brokers by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokersImage {
    by_id: OrderedMap<i32, Arc<BrokerImage>>,
}

impl BrokersImage {
    /// Looks up a broker by id.
    pub fn get(&self, id: i32) -> Option<&Arc<BrokerImage>> {
        self.by_id.get(&id)
    }

    /// Iterates over all brokers in id order, including fenced ones.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<BrokerImage>> + '_ {
        self.by_id.values()
    }

    /// Iterates over the brokers visible to clients.
    pub fn unfenced(&self) -> impl Iterator<Item = &Arc<BrokerImage>> + '_ {
        self.iter().filter(|broker| !broker.fenced)
    }

    /// Whether the broker is registered and may lead partitions.
    pub fn may_lead(&self, id: i32) -> bool {
        self.get(id).is_some_and(|broker| broker.may_lead())
    }

    /// Number of registered brokers.
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn map(&self) -> &OrderedMap<i32, Arc<BrokerImage>> {
        &self.by_id
    }

    pub(crate) fn set(&mut self, broker: BrokerImage) {
        self.by_id.insert(broker.id, Arc::new(broker));
    }

    pub(crate) fn get_mut(&mut self, id: i32) -> Option<&mut BrokerImage> {
        self.by_id.get_mut(&id).map(Arc::make_mut)
    }

    pub(crate) fn remove(&mut self, id: i32) {
        self.by_id.remove(&id);
    }
}
