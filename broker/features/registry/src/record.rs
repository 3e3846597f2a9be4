//! The records of `_schemas`, in Confluent's format. Keys must match its keys byte for byte, because of compaction.

use bytes::Bytes;
use goatq_schema::SchemaType;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::content::{Content, Definition, Reference};
use crate::contract::{Metadata, RuleSet};
use crate::settings::{Config, Mode};
use crate::subject::Subject;
use crate::{StoredSchema, json};

const TENANT: &str = "default";
/// Marks a NOOP key as [`Key::HighestId`].
const HIGHEST_ID: &str = "highestId";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// Why a record was skipped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    #[error("the record at offset {offset} is unreadable: {reason}")]
    Unreadable { offset: i64, reason: String },
    #[error(
        "the record at offset {offset} gives id {id} a second schema, in subject {subject:?}; the first schema keeps \
         the id. Another registry may be writing to the topic: stop it"
    )]
    IdConflict { offset: i64, id: i32, subject: String },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Key {
    Schema(Subject, i32),
    Config(Subject),
    Mode(Subject),
    /// Soft-deletes a subject's versions, up to the one in the value.
    DeleteSubject(Subject),
    /// Removes the soft-deleted versions of a subject or a context.
    ClearSubject(Subject),
    Context(String),
    /// The highest id that a context has used. It outlives hard deletion. Confluent's registry takes it for a NOOP.
    HighestId(String),
}

#[derive(Default, Serialize, Deserialize)]
struct KeyFields {
    keytype: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    goatq: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    #[serde(default)]
    magic: i32,
    /// The offset at which Redpanda meant to write the record.
    #[serde(skip_serializing)]
    seq: Option<i64>,
}

impl Key {
    /// Returns `None` for a record that has no meaning here. `value_offset` is the record's, unless it is a tombstone.
    pub(crate) fn decode(bytes: &[u8], value_offset: Option<i64>) -> Result<Option<Self>, String> {
        let fields: KeyFields = decode(bytes, "key")?;
        // When two of Redpanda's nodes write at once, the record that lands too late does not count. Only a copy that
        // has closed the gaps of compaction has records that are too early.
        if fields.seq.is_some() && fields.seq < value_offset {
            return Ok(None);
        }
        let subject = Subject::new(fields.subject.as_deref().unwrap_or_default());
        let context = || fields.context.clone().ok_or("its key has no context");
        Ok(Some(match fields.keytype.as_str() {
            "SCHEMA" => Self::Schema(subject, fields.version.ok_or("its key has no version")?),
            "CONFIG" => Self::Config(subject),
            "MODE" => Self::Mode(subject),
            "DELETE_SUBJECT" => Self::DeleteSubject(subject),
            "CLEAR_SUBJECT" => Self::ClearSubject(subject),
            "CONTEXT" => Self::Context(context()?),
            "NOOP" if fields.goatq.as_deref() == Some(HIGHEST_ID) => Self::HighestId(context()?),
            _ => return Ok(None),
        }))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let of_subject = |keytype: &str, subject: &Subject| KeyFields {
            keytype: keytype.to_owned(),
            subject: named(subject).map(str::to_owned),
            ..KeyFields::default()
        };
        let of_context = |keytype: &str, context: &str| KeyFields {
            keytype: keytype.to_owned(),
            context: Some(context.to_owned()),
            ..KeyFields::default()
        };
        let fields = match self {
            Self::Schema(subject, version) => {
                KeyFields { version: Some(*version), magic: 1, ..of_subject("SCHEMA", subject) }
            }
            Self::Config(subject) => of_subject("CONFIG", subject),
            Self::Mode(subject) => of_subject("MODE", subject),
            Self::DeleteSubject(subject) => of_subject("DELETE_SUBJECT", subject),
            Self::ClearSubject(subject) => of_subject("CLEAR_SUBJECT", subject),
            Self::Context(context) => KeyFields { tenant: Some(TENANT.to_owned()), ..of_context("CONTEXT", context) },
            Self::HighestId(context) => KeyFields { goatq: Some(HIGHEST_ID.to_owned()), ..of_context("NOOP", context) },
        };
        escape_surrogate_pairs(&json::encode(&fields)).into()
    }

    pub(crate) fn tombstone(&self) -> Record {
        Record { key: self.encode(), value: None }
    }

    fn with(&self, value: &impl Serialize) -> Record {
        Record { key: self.encode(), value: Some(json::encode(value).into()) }
    }
}

/// Java writes a character beyond the Basic Multilingual Plane as two escapes.
fn escape_surrogate_pairs(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for character in json.chars() {
        match *character.encode_utf16(&mut [0; 2]) {
            [high, low] => escaped.push_str(&format!("\\u{high:04X}\\u{low:04X}")),
            _ => escaped.push(character),
        }
    }
    escaped
}

/// Records leave out the subject for the default context.
fn named(subject: &Subject) -> Option<&str> {
    Some(subject.as_str()).filter(|subject| !subject.is_empty())
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8], part: &str) -> Result<T, String> {
    // serde_json's own message may quote the record, and the node logs this one.
    serde_json::from_slice(bytes)
        .map_err(|error| format!("its {part} is not in the registry's format, near column {}", error.column()))
}

#[derive(Serialize)]
struct SubjectValue<'a, T> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(flatten)]
    fields: T,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ModeValue {
    pub(crate) mode: Mode,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VersionValue {
    /// Redpanda leaves it out, and means all versions.
    pub(crate) version: Option<i32>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct IdValue {
    pub(crate) id: i32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue {
    #[serde(skip_deserializing)]
    version: i32,
    id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<SchemaType>,
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<RuleSet>,
    schema: String,
    #[serde(default, deserialize_with = "json::or_default")]
    deleted: bool,
}

impl SchemaValue {
    pub(crate) fn into_stored(self, subject: Subject, version: i32, timestamp_ms: i64) -> StoredSchema {
        let Self { id, schema_type, references, metadata, rule_set, schema, deleted, .. } = self;
        let definition =
            Definition { schema_type: schema_type.unwrap_or_default(), references, metadata, rule_set, schema };
        StoredSchema { subject, version, id, content: Content::new(definition), deleted, timestamp_ms }
    }
}

impl Record {
    fn of_subject(key: &Key, subject: &Subject, fields: impl Serialize) -> Self {
        key.with(&SubjectValue { subject: named(subject), fields })
    }

    pub(crate) fn schema(stored: &StoredSchema) -> Self {
        let Definition { schema_type, references, metadata, rule_set, schema } = Definition::clone(&stored.content);
        let StoredSchema { version, id, deleted, .. } = *stored;
        let schema_type = Some(schema_type);
        let value = SchemaValue { version, id, schema_type, references, metadata, rule_set, schema, deleted };
        Self::of_subject(&stored.key(), &stored.subject, value)
    }

    pub(crate) fn config(scope: &Subject, config: &Config) -> Self {
        Self::of_subject(&Key::Config(scope.clone()), scope, config)
    }

    pub(crate) fn mode(scope: &Subject, mode: Mode) -> Self {
        Self::of_subject(&Key::Mode(scope.clone()), scope, ModeValue { mode })
    }

    pub(crate) fn delete_subject(subject: &Subject, version: i32) -> Self {
        Self::of_subject(&Key::DeleteSubject(subject.clone()), subject, VersionValue { version: Some(version) })
    }

    pub(crate) fn clear_subject(scope: &Subject) -> Self {
        Self::of_subject(&Key::ClearSubject(scope.clone()), scope, ())
    }

    pub(crate) fn context(context: &str) -> Self {
        Key::Context(context.to_owned()).with(&serde_json::json!({ "tenant": TENANT, "context": context }))
    }

    pub(crate) fn highest_id(context: &str, id: i32) -> Self {
        Key::HighestId(context.to_owned()).with(&IdValue { id })
    }
}
