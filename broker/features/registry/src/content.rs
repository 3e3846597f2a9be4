//! What an id stands for: a schema's text with its references, metadata and rules.

use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use goatq_schema::SchemaType;
use goatq_schema::framing::Guid;
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use crate::contract::{Metadata, RuleSet};
use crate::json;

/// In a reference or a request, the version that stands for the latest one.
pub(crate) const LATEST: i32 = -1;
/// A string's place in a list or a map. The allocator also rounds its length up, by an eighth on average.
const PART_BYTES: usize = 96;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reference {
    #[serde(deserialize_with = "json::or_default")]
    pub(crate) name: String,
    /// Relative to the context of the schema that has the reference.
    #[serde(deserialize_with = "json::or_default")]
    pub(crate) subject: String,
    #[serde(deserialize_with = "version")]
    pub(crate) version: i32,
}

fn version<'de, D: serde::Deserializer<'de>>(input: D) -> Result<i32, D::Error> {
    Ok(json::scalar(input)?.unwrap_or_default())
}

/// The fields have the names and the order that they have in records and responses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Definition {
    pub(crate) schema_type: SchemaType,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rule_set: Option<RuleSet>,
    pub(crate) schema: String,
}

impl Definition {
    pub(crate) fn property(&self, key: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(key).map(String::as_str)
    }

    /// Returns the rule set, unless it is empty.
    pub(crate) fn rules(&self) -> Option<&RuleSet> {
        self.rule_set.as_ref().filter(|rules| !rules.is_empty())
    }
}

/// A shared definition with its GUID. Different definitions can have one GUID, so equality compares them whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) guid: Guid,
    /// The size of the definition's parts.
    pub(crate) bytes: usize,
    /// The same with the structures that hold them.
    pub(crate) memory: usize,
    definition: Arc<Definition>,
}

impl Content {
    pub(crate) fn new(definition: Definition) -> Self {
        let mut md5 = Md5::new();
        let mut bytes = 0;
        let mut memory = size_of::<Definition>();
        let mut add = |part: &[u8]| {
            md5.update(part);
            bytes += part.len() + 1;
            memory += part.len() + part.len() / 8 + PART_BYTES;
        };
        add(definition.schema.as_bytes());
        for reference in &definition.references {
            add(reference.name.as_bytes());
            add(reference.subject.as_bytes());
            add(&reference.version.to_be_bytes());
        }
        if let Some(metadata) = &definition.metadata {
            add(&[1]);
            metadata.digest(&mut add);
        }
        if let Some(rule_set) = &definition.rule_set {
            add(&[1]);
            rule_set.digest(&mut add);
        }
        Self { guid: Guid(md5.finalize().into()), bytes, memory, definition: Arc::new(definition) }
    }
}

impl Deref for Content {
    type Target = Definition;

    fn deref(&self) -> &Definition {
        &self.definition
    }
}

impl Hash for Content {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.guid.0.hash(state);
    }
}
