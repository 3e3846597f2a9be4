//! Avro, Protobuf and JSON Schema: parsing, printing, compatibility, and records in Confluent's framing.
//!
//! Ids and GUIDs depend on the printed text, so each format prints as Confluent's registry does. Nothing here reads a
//! file or the network: a schema can name only its [`Dependency`]s and Protobuf's built-in imports.

mod avro;
pub mod diff;
mod document;
pub mod framing;
mod json;
pub mod limits;
pub mod memory;
mod protobuf;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SchemaType {
    #[default]
    Avro,
    Json,
    Protobuf,
}

impl SchemaType {
    pub const ALL: [Self; 3] = [Self::Json, Self::Protobuf, Self::Avro];

    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Json => "JSON",
            Self::Protobuf => "PROTOBUF",
        }
    }
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for SchemaType {
    type Err = InvalidSchema;

    fn from_str(name: &str) -> Result<Self, InvalidSchema> {
        let known = Self::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name));
        known.ok_or_else(|| InvalidSchema(format!("{name:?} is no schema type; use AVRO, PROTOBUF or JSON")))
    }
}

/// A schema that another one refers to, directly or not.
#[derive(Debug, Clone, Copy)]
pub struct Dependency<'a> {
    /// The reference's name: an Avro type, a Protobuf import or a `$ref`.
    pub name: &'a str,
    pub text: &'a str,
}

/// Why a schema is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// Why a value does not fit a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidValue {
    /// Such as `items[2].price`. Empty for the value as a whole.
    pub(crate) field: String,
    /// Does not quote the value, because brokers log it.
    pub(crate) reason: String,
}

impl fmt::Display for InvalidValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.field.is_empty() {
            f.write_str(&self.reason)
        } else {
            write!(f, "field {}: {}", self.field, self.reason)
        }
    }
}

impl std::error::Error for InvalidValue {}

/// What a search asks of a value, beyond the JSON of [`Schema::decode`].
pub trait View {
    /// Whether the search uses this name. A Protobuf field then appears under its `.proto` name, and an Avro union with
    /// such a branch names an ambiguous branch.
    fn uses_name(&self, name: &str) -> bool;

    /// Whether the search goes through the members of this field. An Avro union then names an ambiguous branch too.
    fn lists_members(&self, field: &str) -> bool;

    /// Whether a Protobuf field that is not set appears, with the default `json`.
    fn reads_default(&self, field: &str, json: &str) -> bool;

    /// Whether every Protobuf field appears under its `.proto` name alone.
    fn reads_proto_names(&self) -> bool {
        false
    }

    /// Whether enums appear as numbers. An Avro symbol's number is its position, from 0.
    fn reads_enum_numbers(&self) -> bool {
        false
    }
}

/// A parsed schema. A *payload* is a record's key or value without its [framing]. It includes Protobuf's message
/// indexes.
pub struct Schema(Parsed);

enum Parsed {
    Avro(avro::AvroSchema),
    Json(json::JsonSchema),
    Protobuf(Box<protobuf::ProtobufSchema>),
}

macro_rules! each_format {
    ($schema:expr, $parsed:ident => $call:expr) => {
        match &$schema.0 {
            Parsed::Avro($parsed) => $call,
            Parsed::Json($parsed) => $call,
            Parsed::Protobuf($parsed) => $call,
        }
    };
}

fn parsed_bytes(kind: SchemaType, text: &str, dependencies: &[Dependency<'_>]) -> usize {
    let texts = dependencies.iter().map(|dependency| dependency.text).chain([text]);
    texts.map(|text| memory::parsed_bytes(kind, text)).sum()
}

impl Schema {
    /// Parses a schema. Each dependency comes after those that it refers to.
    pub fn parse(kind: SchemaType, text: &str, dependencies: &[Dependency<'_>]) -> Result<Self, InvalidSchema> {
        limits::check(kind, text, dependencies)?;
        memory::reserve(parsed_bytes(kind, text, dependencies))?;
        Ok(Self(match kind {
            SchemaType::Avro => Parsed::Avro(avro::AvroSchema::parse(text, dependencies)?),
            SchemaType::Json => Parsed::Json(json::JsonSchema::parse(text, dependencies)?),
            SchemaType::Protobuf => Parsed::Protobuf(Box::new(protobuf::ProtobufSchema::parse(text, dependencies)?)),
        }))
    }

    /// Checks the rules that hold only for new schemas: Avro's names and defaults, and that Protobuf's types exist.
    /// Stored and imported schemas can break them.
    pub fn check_new(&self) -> Result<(), InvalidSchema> {
        match &self.0 {
            Parsed::Avro(schema) => schema.check_new(),
            Parsed::Json(_) => Ok(()),
            Parsed::Protobuf(schema) => schema.check_new(),
        }
    }

    pub fn kind(&self) -> SchemaType {
        match self.0 {
            Parsed::Avro(_) => SchemaType::Avro,
            Parsed::Json(_) => SchemaType::Json,
            Parsed::Protobuf(_) => SchemaType::Protobuf,
        }
    }

    /// Returns the text that a registry stores.
    pub fn print(&self) -> String {
        each_format!(self, schema => schema.print())
    }

    /// Returns the text that a registry stores with `normalize=true`.
    pub fn normalize(&self) -> Result<String, InvalidSchema> {
        each_format!(self, schema => schema.normalize())
    }

    /// Returns the text for the API's `format` parameter, or `None` if this type has no such format.
    pub fn format(&self, format: &str) -> Option<String> {
        each_format!(self, schema => schema.format(format))
    }

    /// Returns the reasons why this schema cannot read what `writer` wrote. They call this one "the reader".
    pub fn problems_reading(&self, writer: &Self) -> Vec<String> {
        match (&self.0, &writer.0) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.problems_reading(writer),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.problems_reading(writer),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.problems_reading(writer),
            _ => vec![format!("the reader's schema type is {}, and the writer's is {}", self.kind(), writer.kind())],
        }
    }

    /// Returns the name that record name strategies put in a subject: Avro's full name, the title of a JSON schema, or
    /// the full name of the Protobuf message that the payload selects.
    pub fn record_name(&self, payload: &[u8]) -> Option<String> {
        each_format!(self, schema => schema.record_name(payload))
    }

    /// Builds what [`Self::validate`] would build for its first value. That also reports a failure.
    pub fn compile(&self) {
        match &self.0 {
            Parsed::Avro(_) => {}
            Parsed::Json(schema) => schema.compile(),
            Parsed::Protobuf(schema) => schema.compile(),
        }
    }

    /// Fails for a JSON schema that a registry accepts, although [`Self::validate`] cannot run it.
    pub fn check_usable(&self) -> Result<(), InvalidValue> {
        if let Parsed::Json(schema) = &self.0 { schema.check_usable() } else { Ok(()) }
    }

    /// Checks that the whole payload is one value of this schema.
    pub fn validate(&self, payload: &[u8]) -> Result<(), InvalidValue> {
        memory::scoped(|| each_format!(self, schema => schema.validate(payload))).0
    }

    /// Returns the payload as one line of JSON, which [`Self::encode`] accepts.
    pub fn decode(&self, payload: &[u8]) -> Result<String, InvalidValue> {
        self.decode_for(payload, None)
    }

    /// Like [`Self::decode`], but with a view the JSON serves only that search.
    pub fn decode_for(&self, payload: &[u8], view: Option<&dyn View>) -> Result<String, InvalidValue> {
        match &self.0 {
            Parsed::Avro(schema) => schema.decode(payload, view),
            Parsed::Json(schema) => schema.decode(payload),
            Parsed::Protobuf(schema) => schema.decode(payload, view),
        }
    }

    /// Returns the payload for a JSON value. `message` selects a Protobuf message other than the first.
    pub fn encode(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, InvalidValue> {
        match (&self.0, message) {
            (Parsed::Protobuf(schema), _) => schema.encode(json, message),
            (Parsed::Avro(schema), None) => schema.encode(json),
            (Parsed::Json(schema), None) => schema.encode(json),
            (_, Some(_)) => {
                let reason = format!("only Protobuf has messages to select, and this schema is {}", self.kind());
                Err(InvalidValue { field: String::new(), reason })
            }
        }
    }
}
