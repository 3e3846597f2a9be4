//! A `.proto` file as its author wrote it, without comments.

mod options;

use std::collections::BTreeSet;
use std::fmt;

pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

pub(super) use self::options::{OptionName, Setting, Value, flag, group_by_name};

/// The highest field number, which a range calls `max`.
pub(super) const MAX_NUMBER: i32 = (1 << 29) - 1;

#[derive(Clone, Default)]
pub(super) struct File {
    pub(super) syntax: Option<Syntax>,
    /// Empty if the file has none.
    pub(super) package: String,
    pub(super) imports: Vec<String>,
    pub(super) public_imports: Vec<String>,
    /// The stored text omits them.
    pub(super) weak_imports: Vec<String>,
    pub(super) option_imports: Vec<String>,
    pub(super) options: Vec<Setting>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    pub(super) extends: Vec<Extend>,
    pub(super) services: Vec<Service>,
    /// The first mistake in the text that Confluent's grammar tolerates. Only a new schema is refused for it.
    pub(super) tolerated: Option<crate::InvalidSchema>,
}

impl File {
    /// Returns 0 if the file uses no edition.
    pub(super) fn edition(&self) -> u16 {
        self.syntax.map_or(0, Syntax::edition)
    }

    /// Returns the messages of the top level, with those that groups declare.
    pub(super) fn all_messages(&self) -> impl Iterator<Item = &Message> {
        self.messages.iter().chain(self.extends.iter().flat_map(Extend::bodies))
    }

    /// Returns whether a field has the type that a group declares. Confluent's registry refuses such a file. From
    /// other files it drops some groups, and ids depend on that.
    pub(super) fn reuses_a_group(&self) -> bool {
        let mut messages: Vec<_> = self.all_messages().collect();
        let mut next = 0;
        while let Some(&message) = messages.get(next) {
            messages.extend(message.all_messages());
            next += 1;
        }
        let extends = || self.extends.iter().chain(messages.iter().flat_map(|message| &message.extends));
        let groups = messages.iter().flat_map(|message| message.all_groups()).map(|group| &group.body);
        let mut names: BTreeSet<_> = groups.chain(extends().flat_map(Extend::bodies)).map(|body| &*body.name).collect();
        for namesake in self.messages.iter().chain(messages.iter().flat_map(|message| &message.messages)) {
            names.remove(&*namesake.name);
        }
        let fields = messages.iter().flat_map(|message| message.plain_fields());
        let mut fields = fields.chain(extends().flat_map(|extend| &extend.fields));
        !names.is_empty()
            && fields.any(|field| field.kind.to_string().split(['.', ' ', '>']).any(|part| names.contains(part)))
    }
}

/// The year of each edition, and its number in a descriptor.
pub(super) const EDITIONS: [(u16, i32); 3] = [(2023, 1000), (2024, 1001), (2026, 1002)];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
    Edition(u16),
}

impl Syntax {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        [Self::Proto2, Self::Proto3].into_iter().find(|syntax| syntax.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Proto2 => "proto2",
            Self::Proto3 => "proto3",
            Self::Edition(_) => "editions",
        }
    }

    pub(super) fn edition(self) -> u16 {
        if let Self::Edition(year) = self { year } else { 0 }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    Export,
    Local,
}

#[derive(Clone, Default)]
pub(super) struct Message {
    pub(super) visibility: Option<Visibility>,
    pub(super) name: String,
    /// One list for each statement.
    pub(super) reserved: Vec<Vec<Reserved>>,
    pub(super) options: Vec<Setting>,
    /// The fields outside oneofs.
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<Oneof>,
    pub(super) groups: Vec<Group>,
    pub(super) extensions: Vec<Extensions>,
    pub(super) extends: Vec<Extend>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
}

impl Message {
    /// Returns the fields that are no groups, with those of oneofs.
    fn plain_fields(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.fields))
    }

    fn all_groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().chain(self.oneofs.iter().flat_map(|oneof| &oneof.groups))
    }

    pub(super) fn all_fields(&self) -> impl Iterator<Item = &Field> {
        self.plain_fields().chain(self.all_groups().map(|group| &group.field))
    }

    /// Returns the nested messages, with those that groups declare.
    pub(super) fn all_messages(&self) -> impl Iterator<Item = &Self> {
        let groups = self.all_groups().map(|group| &group.body);
        self.messages.iter().chain(groups).chain(self.extends.iter().flat_map(Extend::bodies))
    }

    pub(super) fn is_message_set(&self) -> bool {
        flag(&self.options, "message_set_wire_format") == Some(true)
    }

    /// Returns whether `protoc` made this message for a map field.
    pub(super) fn is_map_entry(&self) -> bool {
        flag(&self.options, "map_entry") == Some(true)
    }

    /// Returns the type of the map that this entry stands for.
    pub(super) fn map_type(&self) -> Option<FieldType> {
        let kind = |name| self.fields.iter().find(|field| field.name == name).map(|field| field.kind.clone());
        FieldType::map(kind("key")?, kind("value")?)
    }
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) label: Option<Label>,
    pub(super) kind: FieldType,
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) options: Vec<Setting>,
    /// That of a bytes field has C escapes, as in a descriptor.
    pub(super) default: Option<String>,
    pub(super) json_name: Option<String>,
}

impl Field {
    pub(super) fn new(label: Option<Label>, kind: FieldType, name: &str, number: i32) -> Self {
        Self { label, kind, name: name.to_owned(), number, options: Vec::new(), default: None, json_name: None }
    }

    /// Returns everything that goes between the field's brackets. Confluent quotes only the default of a string.
    pub(super) fn bracketed(&self) -> Vec<Setting> {
        let default = self.default.clone().map(|text| match self.kind {
            FieldType::Scalar(Type::String) => Value::Text(text),
            FieldType::Scalar(Type::Bool) | FieldType::Named(_) | FieldType::Map(..) => Value::Word(text),
            FieldType::Scalar(Type::Bytes) if !super::parse::is_word(&text) => Value::Word(format!("\"{text}\"")),
            FieldType::Scalar(_) => Value::Number(text),
        });
        let mut options = self.options.clone();
        options.extend(default.map(|value| Setting::new("default", value)));
        options.extend(self.json_name.clone().map(|name| Setting::new("json_name", Value::Text(name))));
        options
    }
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum FieldType {
    Scalar(Type),
    /// A message or an enum.
    Named(String),
    Map(Type, Box<FieldType>),
}

impl FieldType {
    pub(super) fn from_name(name: &str) -> Self {
        let scalar = SCALARS.into_iter().find(|(known, _)| *known == name);
        scalar.map_or_else(|| Self::Named(name.to_owned()), |(_, scalar)| Self::Scalar(scalar))
    }

    /// Returns `None` if a map cannot have such a key.
    pub(super) fn map(key: Self, value: Self) -> Option<Self> {
        match key {
            Self::Scalar(Type::Bytes | Type::Float | Type::Double) | Self::Named(_) | Self::Map(..) => None,
            Self::Scalar(key) => Some(Self::Map(key, Box::new(value))),
        }
    }
}

impl fmt::Display for FieldType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scalar(scalar) => {
                f.write_str(SCALARS.into_iter().find(|(_, known)| known == scalar).map_or("group", |(name, _)| name))
            }
            Self::Named(name) => f.write_str(name),
            Self::Map(key, value) => write!(f, "map<{}, {value}>", Self::Scalar(*key)),
        }
    }
}

const SCALARS: [(&str, Type); 15] = [
    ("string", Type::String),
    ("bytes", Type::Bytes),
    ("bool", Type::Bool),
    ("int32", Type::Int32),
    ("int64", Type::Int64),
    ("uint32", Type::Uint32),
    ("uint64", Type::Uint64),
    ("sint32", Type::Sint32),
    ("sint64", Type::Sint64),
    ("fixed32", Type::Fixed32),
    ("fixed64", Type::Fixed64),
    ("sfixed32", Type::Sfixed32),
    ("sfixed64", Type::Sfixed64),
    ("float", Type::Float),
    ("double", Type::Double),
];

pub(super) fn label_name(label: Label) -> &'static str {
    match label {
        Label::Optional => "optional",
        Label::Required => "required",
        Label::Repeated => "repeated",
    }
}

#[derive(Clone, Default)]
pub(super) struct Oneof {
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) fields: Vec<Field>,
    pub(super) groups: Vec<Group>,
}

#[derive(Clone)]
pub(super) struct Group {
    /// Its type is the body, and its name is the body's in lower case.
    pub(super) field: Field,
    pub(super) body: Message,
}

pub(super) fn with_groups<'a>(fields: &'a [Field], groups: &'a [Group]) -> impl Iterator<Item = &'a Field> {
    fields.iter().chain(groups.iter().map(|group| &group.field))
}

#[derive(Clone)]
pub(super) enum Reserved {
    Numbers(Range),
    Name(String),
}

/// `5`, or `5 to 9`.
#[derive(Clone, Copy)]
pub(super) struct Range {
    pub(super) first: i32,
    pub(super) to: Option<i32>,
}

impl Range {
    /// Returns the shortest way to write these numbers.
    pub(super) fn new(first: i32, last: i32) -> Self {
        Self { first, to: (first != last).then_some(last) }
    }

    pub(super) fn last(self) -> i32 {
        self.to.unwrap_or(self.first)
    }
}

#[derive(Clone)]
pub(super) struct Extensions {
    pub(super) ranges: Vec<Range>,
    pub(super) options: Vec<Setting>,
}

#[derive(Clone)]
pub(super) struct Extend {
    pub(super) message: String,
    pub(super) fields: Vec<Field>,
    pub(super) groups: Vec<Group>,
}

impl Extend {
    pub(super) fn all_fields(&self) -> impl Iterator<Item = &Field> {
        with_groups(&self.fields, &self.groups)
    }

    fn bodies(&self) -> impl Iterator<Item = &Message> {
        self.groups.iter().map(|group| &group.body)
    }

    /// Makes one block for each extended message, in the order of their first fields.
    pub(super) fn gather(fields: Vec<(String, Field)>) -> Vec<Self> {
        let blocks = group_by_name(fields).into_iter();
        blocks.map(|(message, fields)| Self { message, fields, groups: Vec::new() }).collect()
    }
}

#[derive(Clone, Default)]
pub(super) struct Enum {
    pub(super) visibility: Option<Visibility>,
    pub(super) name: String,
    pub(super) reserved: Vec<Vec<Reserved>>,
    pub(super) options: Vec<Setting>,
    pub(super) constants: Vec<Constant>,
}

#[derive(Clone)]
pub(super) struct Constant {
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) options: Vec<Setting>,
}

#[derive(Clone, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) options: Vec<Setting>,
    pub(super) methods: Vec<Method>,
}

#[derive(Clone)]
pub(super) struct Method {
    pub(super) name: String,
    pub(super) request: Argument,
    pub(super) response: Argument,
    pub(super) options: Vec<Setting>,
}

#[derive(Clone)]
pub(super) struct Argument {
    pub(super) stream: bool,
    pub(super) message: String,
}
