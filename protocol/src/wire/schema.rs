//! Message schemas as data, for tools that display messages and tests that generate them.

use super::VersionRange;

/// One field of a [`Message`](super::Message).
#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// Kafka's name in snake case.
    pub name: &'static str,
    /// The field's type.
    pub kind: Kind,
    /// The message versions that carry the field.
    pub versions: VersionRange,
    /// The versions in which it can be null.
    pub nullable: VersionRange,
    /// Its tag, if it is a tagged field.
    pub tag: Option<u32>,
}

/// The type of a field.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Bool,
    Int8,
    Int16,
    Uint16,
    Int32,
    Uint32,
    Int64,
    Float64,
    Uuid,
    String,
    Bytes,
    Records,
    Struct(&'static [Field]),
    Array(&'static Kind),
}
