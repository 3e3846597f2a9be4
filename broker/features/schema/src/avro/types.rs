//! The parsed form: a table of types that refer to each other by position.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Index;

use crate::document::{Document, Object};

/// A position in [`Types`].
pub(super) type Id = usize;

/// Each type comes after those that it defines within itself.
#[derive(Default)]
pub(super) struct Types {
    pub(super) all: Vec<Type>,
    /// The first definition of each full name.
    pub(super) by_name: BTreeMap<String, Id>,
}

impl Types {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns a copy of the first `count` types.
    pub(super) fn first(&self, count: usize) -> Self {
        let mut by_name = self.by_name.clone();
        by_name.retain(|_, id| *id < count);
        Self { all: self.all[..count].to_vec(), by_name }
    }
}

impl Index<Id> for Types {
    type Output = Type;

    fn index(&self, id: Id) -> &Type {
        &self.all[id]
    }
}

#[derive(Clone)]
pub(super) struct Type {
    pub(super) shape: Shape,
    /// Records, enums and fixed types have this.
    pub(super) named: Option<Box<Named>>,
    /// The keys that Avro does not reserve. Logical types are among them.
    pub(super) properties: Object,
}

impl Type {
    pub(super) fn plain(shape: Shape) -> Self {
        Self { shape, named: None, properties: Object::default() }
    }

    /// Returns the name that identifies the type within a union.
    pub(super) fn name(&self) -> &str {
        self.named.as_ref().map_or(self.shape.keyword(), |named| named.name.full())
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.shape.keyword())?;
        self.named.as_ref().map_or(Ok(()), |named| write!(f, " {}", named.name.full()))
    }
}

#[derive(Clone)]
pub(super) enum Shape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Record),
    Enum(Enum),
    Fixed(usize),
    /// A full name whose definition has not ended yet. After parsing, no type refers to one of these.
    Forward(String),
}

impl Shape {
    pub(super) fn primitive(keyword: &str) -> Option<Self> {
        [Self::Null, Self::Boolean, Self::Int, Self::Long, Self::Float, Self::Double, Self::Bytes, Self::String]
            .into_iter()
            .find(|shape| shape.keyword() == keyword)
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum(_) => "enum",
            Self::Fixed(_) => "fixed",
            Self::Forward(_) => "type that is defined later",
        }
    }
}

#[derive(Clone)]
pub(super) struct Named {
    pub(super) name: Name,
    pub(super) doc: Option<String>,
    pub(super) aliases: Vec<Name>,
}

/// A name with its namespace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(String);

impl Name {
    /// A namespace within `name` takes precedence. An empty namespace is none.
    pub(super) fn new(name: &str, namespace: Option<&str>) -> Self {
        match name.rsplit_once('.').unwrap_or((namespace.unwrap_or(""), name)) {
            ("", simple) => Self(simple.into()),
            (namespace, simple) => Self(format!("{namespace}.{simple}")),
        }
    }

    pub(super) fn full(&self) -> &str {
        &self.0
    }

    pub(super) fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, simple)| simple)
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        self.0.rsplit_once('.').map(|(namespace, _)| namespace)
    }

    /// Returns the name as a text in `namespace` refers to it.
    pub(super) fn within(&self, namespace: Option<&str>) -> &str {
        let simple = self.simple();
        let is_keyword = Shape::primitive(simple).is_some()
            || matches!(simple, "array" | "map" | "union" | "record" | "enum" | "fixed");
        if self.namespace() == namespace && !is_keyword { simple } else { self.full() }
    }
}

#[derive(Clone)]
pub(super) struct Record {
    pub(super) fields: Vec<Field>,
    pub(super) positions: BTreeMap<String, usize>,
    /// Whether the text says `error` in place of `record`.
    pub(super) is_error: bool,
    /// The first of the types that are defined within this record.
    pub(super) first_inner: Id,
}

impl Record {
    pub(super) fn field(&self, name: &str) -> Option<&Field> {
        self.positions.get(name).map(|&position| &self.fields[position])
    }
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) type_id: Id,
    pub(super) doc: Option<String>,
    pub(super) default: Option<Document>,
    /// `None` is ascending.
    pub(super) order: Option<&'static str>,
    pub(super) aliases: Vec<String>,
    pub(super) properties: Object,
}

#[derive(Clone)]
pub(super) struct Enum {
    pub(super) symbols: Vec<String>,
    pub(super) positions: BTreeMap<String, usize>,
    pub(super) default: Option<String>,
}
