//! Converts keys and values between JSON and the formats of their schemas.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use goatq_schema::framing::{self, Framed, KEY_HEADER, SchemaId, VALUE_HEADER};
use goatq_schema::{Schema, SchemaType, View};
use serde::{Serialize, Serializer};

use super::Selector;
use super::call::is_off;
use super::references::Resolved;
use crate::consume::ConsumedRecord;
use crate::{Admin, AdminError, ErrorKind, Result};

/// A decoder empties its cache when that holds this many schemas, or this much of their text.
const MAX_CACHED_SCHEMAS: usize = 1000;
const MAX_CACHED_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// Returns the subject that serializers use by default.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    pub fn of(self, record: &ConsumedRecord) -> Option<&[u8]> {
        match self {
            Self::Key => record.key.as_deref(),
            Self::Value => record.value.as_deref(),
        }
    }

    /// Returns the header that may name the part's schema, in place of a prefix.
    pub fn schema_header(self) -> &'static str {
        match self {
            Self::Key => KEY_HEADER,
            Self::Value => VALUE_HEADER,
        }
    }

    /// Returns the part if it names a schema. Id 0 names none: most 64-bit numbers would seem to have it.
    pub fn framed(self, record: &ConsumedRecord) -> Option<Framed<'_>> {
        let name = self.schema_header();
        let header = record.headers.iter().rfind(|(key, _)| key == name).and_then(|(_, value)| value.as_deref());
        Framed::read(self.of(record)?, header).filter(|framed| !matches!(framed.id, SchemaId::Number(..=0)))
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

impl FromStr for Part {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [Self::Key, Self::Value].into_iter().find(|part| part.to_string() == text).ok_or("expected key or value")
    }
}

/// The outcome for a key or value. It has either `json` or `error`.
#[derive(Debug, Clone, Serialize)]
pub struct Decoded {
    #[serde(serialize_with = "number_or_guid")]
    pub schema_id: Option<SchemaId>,
    /// Text, because a reader might round 64-bit numbers or reorder fields.
    pub json: Option<String>,
    pub error: Option<AdminError>,
}

fn number_or_guid<S: Serializer>(id: &Option<SchemaId>, serializer: S) -> Result<S::Ok, S::Error> {
    match id {
        Some(SchemaId::Number(number)) => serializer.serialize_i32(*number),
        Some(SchemaId::Guid(guid)) => serializer.collect_str(guid),
        None => serializer.serialize_none(),
    }
}

impl Decoded {
    pub fn new(schema_id: Option<SchemaId>, result: Result<String>) -> Self {
        Self { schema_id, error: result.as_ref().err().cloned(), json: result.ok() }
    }

    /// Whether the broker has no registry, so that no record can be decoded.
    pub fn lacks_registry(&self) -> bool {
        self.error.as_ref().is_some_and(is_off)
    }
}

/// A key or value that names a schema.
pub struct Encoded<'a> {
    pub framed: Framed<'a>,
    pub schema: Result<Arc<Schema>>,
}

impl Encoded<'_> {
    pub fn json(&self, view: Option<&dyn View>) -> Result<String> {
        let json = match &self.schema {
            Ok(schema) => schema.decode_for(&self.framed.payload(), view).map_err(|error| invalid(error.to_string())),
            Err(error) => Err(error.clone()),
        };
        json.map_err(|error| error.about(format_args!("schema {}", self.framed.id)))
    }

    pub fn is_protobuf(&self) -> bool {
        self.schema.as_ref().is_ok_and(|schema| schema.kind() == SchemaType::Protobuf)
    }

    pub fn has_enum_numbers(&self) -> bool {
        self.schema.as_ref().is_ok_and(|schema| schema.kind() != SchemaType::Json)
    }

    pub fn lacks_registry(&self) -> bool {
        self.schema.as_ref().is_err_and(is_off)
    }

    /// Whether the part may only seem to name a schema, as a large long does.
    pub fn is_doubtful(&self) -> bool {
        match &self.schema {
            Ok(_) => self.json(None).is_err(),
            Err(error) => error.kind == ErrorKind::NotFound,
        }
    }

    pub fn decode(&self) -> Decoded {
        Decoded::new(Some(self.framed.id), self.json(None))
    }
}

struct CachedSchema {
    schema: Arc<Schema>,
    bytes: usize,
}

/// Decodes the records of one topic.
pub struct Decoder<'a> {
    admin: &'a Admin,
    topic: String,
    /// The part matters because its subject selects the context of an id.
    cache: BTreeMap<(Part, SchemaId), Result<CachedSchema>>,
}

impl<'a> Decoder<'a> {
    pub fn new(admin: &'a Admin, topic: &str) -> Self {
        Self { admin, topic: topic.to_owned(), cache: BTreeMap::new() }
    }

    /// Returns `None` if the part is null or names no schema.
    pub async fn decode(&mut self, record: &ConsumedRecord, part: Part) -> Option<Decoded> {
        Some(self.resolve(record, part).await?.decode())
    }

    /// Finds the part's schema, without decoding the part.
    pub async fn resolve<'r>(&mut self, record: &'r ConsumedRecord, part: Part) -> Option<Encoded<'r>> {
        let framed = part.framed(record)?;
        let key = (part, framed.id);
        if !self.cache.contains_key(&key) {
            let bytes: usize = self.cache.values().flatten().map(|cached| cached.bytes).sum();
            if self.cache.len() >= MAX_CACHED_SCHEMAS || bytes >= MAX_CACHED_BYTES {
                self.cache.clear();
            }
            let fetched = self.fetch(part, framed.id).await;
            self.cache.insert(key, fetched);
        }
        let schema = self.cache[&key].as_ref().map(|cached| cached.schema.clone()).map_err(Clone::clone);
        Some(Encoded { framed, schema })
    }

    /// Encodes JSON to take the place of a part, with the same schema, Protobuf message and framing.
    pub(crate) async fn encode_like(&mut self, record: &ConsumedRecord, part: Part, json: &str) -> Result<Bytes> {
        let encoded = self.resolve(record, part).await.ok_or_else(|| invalid("the original names no schema"))?;
        // Bytes that do not decode may only seem to name this schema.
        encoded.json(None).map_err(|error| error.about("the original does not decode"))?;
        let old = encoded.framed.payload();
        let schema = encoded.schema?;
        let message = if schema.kind() == SchemaType::Protobuf { schema.record_name(&old) } else { None };
        let new = schema.encode(json, message.as_deref());
        let new = new.map_err(|error| invalid(format!("schema {}: {error}", encoded.framed.id)))?;
        let bytes = part.of(record).unwrap_or_default();
        if let Some(prefix) = bytes.strip_suffix(&*old) {
            return Ok([prefix, &new].concat().into());
        }
        // The header holds Protobuf's message indexes, which begin the payload.
        let body = old.strip_suffix(bytes).and_then(|indexes| new.strip_prefix(indexes));
        body.map(Bytes::copy_from_slice).ok_or_else(|| invalid("the original's header has unusual message indexes"))
    }

    /// Makes the decoder ask again for the schemas that it could not get.
    pub fn forget_failures(&mut self) {
        self.cache.retain(|_, fetched| fetched.is_ok());
    }

    async fn fetch(&self, part: Part, id: SchemaId) -> Result<CachedSchema> {
        let stored = self.admin.schema(&Selector::Id { id, subject: Some(part.subject(&self.topic)) }).await?;
        let Resolved { schema, bytes } =
            self.admin.resolve_schema(&stored.definition, stored.registration.subject.as_deref()).await?;
        Ok(CachedSchema { schema: Arc::new(schema), bytes })
    }
}

/// Encodes JSON with one schema, behind the prefix with its id.
pub struct Encoder {
    id: i32,
    schema: Schema,
}

impl Encoder {
    /// Fetches the schema with this numeric id, or else a version of the subject.
    pub async fn fetch(admin: &Admin, subject: String, version: Option<i32>, id: Option<i32>) -> Result<Self> {
        let selector = match id {
            Some(_) if version.is_some() => return Err(invalid("give a schema's version or its id, not both")),
            Some(id) => Selector::Id { id: SchemaId::Number(id), subject: Some(subject) },
            None => Selector::Version { subject, version },
        };
        let stored = admin.schema(&selector).await?;
        if id.is_none() && stored.registration.deleted {
            return Err(AdminError::new(ErrorKind::NotFound, "this version of the subject is deleted; choose another"));
        }
        let lacks_id = || AdminError::new(ErrorKind::Failed, "the schema registry sent a version without an id");
        let id = stored.registration.id.ok_or_else(lacks_id)?;
        let resolved = admin.resolve_schema(&stored.definition, stored.registration.subject.as_deref()).await?;
        Ok(Self { id, schema: resolved.schema })
    }

    /// `message` selects a Protobuf message other than the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Bytes> {
        match self.schema.encode(json, message) {
            Ok(payload) => Ok(framing::frame(self.id, &payload).into()),
            Err(error) => Err(invalid(format!("schema {}: {error}", self.id))),
        }
    }
}

fn invalid(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}
