//! Bounds on schemas and on the work that they cause.

use crate::{Dependency, InvalidSchema, SchemaType};

/// The text of one Avro or JSON schema. A stored record with its escapes must also fit `_schemas`.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// The text of one Protobuf schema. Most of a large file is comments, which a registry does not store.
const MAX_PROTOBUF_BYTES: usize = 6 << 20;
/// What a registry stores of it.
pub(crate) const MAX_PRINTED_PROTOBUF_BYTES: usize = 2 << 20;
/// The schemas that one refers to, directly or not.
pub const MAX_DEPENDENCIES: usize = 1024;
/// The text of those together.
pub const MAX_DEPENDENCY_BYTES: usize = 8 << 20;
/// The memory of one JSON value as a tree.
pub(crate) const MAX_VALUE_MEMORY: usize = 512 << 20;
/// Nesting within a schema or a value.
pub(crate) const MAX_DEPTH: usize = 100;
/// The steps of one compatibility check, or of reading one value beyond one step for each of its bytes.
pub(crate) const MAX_STEPS: usize = 1_000_000;

/// Returns the limit on the text that a client sends.
pub fn max_text_bytes(kind: SchemaType) -> usize {
    match kind {
        SchemaType::Avro | SchemaType::Json => MAX_SCHEMA_BYTES,
        SchemaType::Protobuf => MAX_PROTOBUF_BYTES,
    }
}

pub(crate) fn check(kind: SchemaType, text: &str, dependencies: &[Dependency<'_>]) -> Result<(), InvalidSchema> {
    let referenced = dependencies.iter().map(|dependency| dependency.text.len()).sum();
    let sizes = [
        (text.len(), max_text_bytes(kind), "bytes", "move parts of it to other subjects and refer to them"),
        (dependencies.len(), MAX_DEPENDENCIES, "references, with indirect ones", "merge some of them"),
        (referenced, MAX_DEPENDENCY_BYTES, "bytes in its references", "remove those that it does not use"),
    ];
    match sizes.into_iter().find(|(size, limit, ..)| size > limit) {
        Some((size, limit, what, remedy)) => {
            Err(InvalidSchema(format!("the schema has {size} {what}, and the limit is {limit}; {remedy}")))
        }
        None => Ok(()),
    }
}
