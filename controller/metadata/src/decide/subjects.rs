//! The subjects of [annotations](crate::image::AnnotationsImage): their stored names, types and secrecy.
//!
//! docs/internals/controller.md says what each holds. Its owner bounds the keys and removes obsolete ones. Only brokers
//! interpret a value of type `String`.

use std::marker::PhantomData;
use std::str::FromStr;

use goatq_protocol::Uuid;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::backups::BackupSeries;
use super::guardrails::Bounds;
use super::log_starts::LogStart;
use super::mirrors::Gaps;
use super::mirrors::reversal::{Origin, Rewind};
use super::settings::FileSettings;
use crate::durability::Marks;
use crate::image::{Acl, ConfigResource, MetadataImage};
use crate::origin::Origin as ClusterOrigin;
use crate::record::{MetadataRecord, MirrorRecord, annotation};

macro_rules! subjects {
    ($($id:ident: <$key:ty, $value:ty> = $name:literal, $secrecy:ident;)*) => {
        $(pub const $id: Subject<$key, $value> = Subject::new($name, Secrecy::$secrecy);)*
        const ALL: &[Row] = &[$($id.row),*];
    };
}

subjects! {
    ACCESS_KEYS: <String, String> = "access-key", Secret;
    BACKUPS: <Uuid, BackupSeries> = "backup", Plain;
    CLUSTER_SETTINGS: <String, String> = "cluster-settings", Plain;
    COPIED_KEYS: <String, Uuid> = "copied-access-key", Plain;
    DEAD_LETTER_OWNER: <String, String> = "dead-letter-owner", Plain;
    GUARDRAILS: <String, Bounds> = "guardrail", Plain;
    HISTORY: <String, ClusterOrigin> = "history", Plain;
    LOG_STARTS: <(Uuid, i32), LogStart> = "log-start", Plain;
    MIRROR_ACLS: <Acl, String> = "mirror-acls", Plain;
    MIRROR_GAPS: <(Uuid, i32), Gaps> = "mirror-gaps", Plain;
    MIRROR_GUARDRAILS: <String, Bounds> = "mirror-guardrails", Plain;
    MIRROR_OWNER: <Uuid, String> = "mirror-owner", Plain;
    MIRROR_SETTINGS: <ConfigResource, String> = "mirror-settings", Plain;
    MOVE_TASKS: <Uuid, String> = "sqs-move-tasks", Plain;
    NODE_SETTINGS: <i32, FileSettings> = "node-settings", Plain;
    ORIGINS: <(Uuid, i32), Origin> = "mirror-origin", Plain;
    PROMOTED: <String, MirrorRecord> = "promoted-mirror", Plain;
    RECEIPT_KEY: <String, String> = "sqs-receipt-key", Secret;
    REPLICA_MARKS: <(Uuid, i32), Marks> = "replica-marks", Plain;
    REWINDS: <(Uuid, i32), Rewind> = "mirror-rewind", Plain;
    SCHEMA_IDS: <String, i32> = "schema-ids", Plain;
    TIERED_STORE: <String, String> = "tiered-store", Plain;
    UNDELETE_GRACE: <Uuid, i64> = "undelete-grace", Plain;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Secrecy {
    Plain,
    /// Dumps of the metadata log hide the values.
    Secret,
}

/// A subject without its types.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    secrecy: Secrecy,
    can_read: fn(&str, &str) -> bool,
}

fn row_of(subject: &str) -> Option<&'static Row> {
    let name = subject.split_once('/').map_or(subject, |(name, _mirror_id)| name);
    ALL.iter().find(|row| row.name == name)
}

pub fn holds_secrets(subject: &str) -> bool {
    row_of(subject).is_some_and(|row| row.secrecy == Secrecy::Secret)
}

/// Returns `SUBJECT/KEY` for each annotation whose key or value does not have its subject's type.
pub fn unreadable_annotations(image: &MetadataImage) -> Vec<String> {
    let all = image.annotations().iter();
    let unreadable = all.filter(|(subject, key, value)| row_of(subject).is_some_and(|row| !(row.can_read)(key, value)));
    unreadable.map(|(subject, key, _)| format!("{subject}/{key}")).collect()
}

/// A stored value does not have its subject's type. [`unreadable_annotations`] reports it.
#[derive(Debug)]
pub(crate) struct Unreadable;

pub struct Subject<K, V> {
    pub(crate) row: Row,
    mirror_id: Option<Uuid>,
    types: PhantomData<(K, V)>,
}

impl<K: Stored, V: Stored> Subject<K, V> {
    const fn new(name: &'static str, secrecy: Secrecy) -> Self {
        let can_read = |key: &str, value: &str| K::decode(key).is_some() && V::decode(value).is_some();
        Self { row: Row { name, secrecy, can_read }, mirror_id: None, types: PhantomData }
    }

    /// Returns one mirror's subject of this kind, which is stored as `NAME/MIRROR_ID`.
    pub(crate) fn of_mirror(self, mirror_id: Uuid) -> Self {
        Self { mirror_id: Some(mirror_id), ..self }
    }

    pub(crate) fn name(&self) -> String {
        self.mirror_id.map_or_else(|| self.row.name.to_owned(), |id| format!("{}/{id}", self.row.name))
    }

    pub(crate) fn is_empty(&self, image: &MetadataImage) -> bool {
        image.annotations().of(&self.name()).next().is_none()
    }

    /// Iterates over the keys that can be read.
    pub(crate) fn keys<'a>(&self, image: &'a MetadataImage) -> impl Iterator<Item = K> + use<'a, K, V> {
        image.annotations().of(&self.name()).filter_map(|(key, _)| K::decode(key))
    }

    /// Returns a value as it is stored.
    pub(crate) fn text<'a>(&self, image: &'a MetadataImage, key: &K) -> Option<&'a str> {
        image.annotations().get(&self.name(), &key.encode())
    }

    pub(crate) fn read(&self, image: &MetadataImage, key: &K) -> Result<Option<V>, Unreadable> {
        self.text(image, key).map(|value| V::decode(value).ok_or(Unreadable)).transpose()
    }

    /// Iterates over the entries that can be read, in the order of the stored keys.
    pub(crate) fn readable<'a>(&self, image: &'a MetadataImage) -> impl Iterator<Item = (K, V)> + use<'a, K, V> {
        image.annotations().of(&self.name()).filter_map(|(key, value)| Some((K::decode(key)?, V::decode(value)?)))
    }

    /// Returns the record that sets a value, or removes it if `value` is `None`.
    pub(crate) fn set(&self, key: &K, value: Option<&V>) -> MetadataRecord {
        annotation(&self.name(), &key.encode(), value.map(V::encode).as_deref())
    }

    /// Returns the records that remove the obsolete keys, and those that cannot be read.
    pub(crate) fn remove_if(&self, image: &MetadataImage, is_obsolete: impl Fn(K) -> bool) -> Vec<MetadataRecord> {
        let name = self.name();
        let obsolete = image.annotations().of(&name).filter(|(key, _)| K::decode(key).is_none_or(&is_obsolete));
        obsolete.map(|(key, _)| annotation(&name, key, None)).collect()
    }
}

/// The stored form of a key or a value.
pub trait Stored: Sized {
    fn encode(&self) -> String;
    fn decode(text: &str) -> Option<Self>;
}

macro_rules! stored {
    ($($type:ty),* => $encode:expr, $decode:expr) => {$(
        impl Stored for $type {
            fn encode(&self) -> String {
                $encode(self)
            }

            fn decode(text: &str) -> Option<Self> {
                $decode(text)
            }
        }
    )*};
}

stored!(String, Uuid, i32, i64 => ToString::to_string, parse);
stored!(Acl, BackupSeries, Bounds, ClusterOrigin, ConfigResource, Gaps, LogStart => to_json, from_json);
stored!(FileSettings, Marks, MirrorRecord, Origin, Rewind => to_json, from_json);

fn parse<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

fn to_json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

fn from_json<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
}

/// A topic's id, and a partition or another number.
impl Stored for (Uuid, i32) {
    fn encode(&self) -> String {
        format!("{}/{}", self.0, self.1)
    }

    fn decode(text: &str) -> Option<Self> {
        let (topic_id, number) = text.rsplit_once('/')?;
        Some((topic_id.parse().ok()?, number.parse().ok()?))
    }
}

#[cfg(test)]
mod tests;
