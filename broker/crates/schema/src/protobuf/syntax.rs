//! A `.proto` file as its author wrote it, without comments.

use std::fmt;

pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

/// The highest field number, which a range calls `max`.
pub(super) const MAX_NUMBER: i32 = (1 << 29) - 1;

#[derive(Clone, Default)]
pub(super) struct File {
    pub(super) syntax: Option<Syntax>,
    /// Empty if the file has none.
    pub(super) package: String,
    pub(super) imports: Vec<String>,
    pub(super) public_imports: Vec<String>,
    pub(super) options: Vec<Setting>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    pub(super) extends: Vec<Extend>,
    pub(super) services: Vec<Service>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
}

impl Syntax {
    pub(super) fn from_name(name: &str) -> Option<Self> {
        [Self::Proto2, Self::Proto3].into_iter().find(|syntax| syntax.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Proto2 => "proto2",
            Self::Proto3 => "proto3",
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Message {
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
    pub(super) label: Option<Label>,
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) fields: Vec<Field>,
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
}

impl Extend {
    /// Makes one block for each extended message, in the order of their first fields.
    pub(super) fn gather(fields: Vec<(String, Field)>) -> Vec<Self> {
        let blocks = group_by_name(fields).into_iter();
        blocks.map(|(message, fields)| Self { message, fields }).collect()
    }
}

#[derive(Clone, Default)]
pub(super) struct Enum {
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

/// An option with its value, such as `(validate.rules).string.min_len = 1`.
#[derive(Clone)]
pub(super) struct Setting {
    pub(super) name: OptionName,
    /// The parts after the first.
    pub(super) path: Vec<OptionName>,
    pub(super) value: Value,
}

#[derive(Clone)]
pub(super) struct OptionName {
    pub(super) text: String,
    /// Whether it stands in parentheses.
    pub(super) custom: bool,
}

impl Setting {
    pub(super) fn new(name: &str, value: Value) -> Self {
        Self { name: OptionName { text: name.to_owned(), custom: false }, path: Vec::new(), value }
    }

    /// Returns the value of the whole option: `(a).b = 1` gives `{b: 1}`.
    pub(super) fn whole_value(&self) -> Value {
        self.path.iter().rev().fold(self.value.clone(), |value, part| Value::Map(vec![(part.text.clone(), value)]))
    }
}

/// Returns the last value of a boolean option.
pub(super) fn flag(options: &[Setting], name: &str) -> Option<bool> {
    options.iter().rfind(|option| option.name.text == name).map(|option| option.value.is_true())
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Value {
    Text(String),
    /// `true`, `false` or an enum's constant.
    Word(String),
    /// As it was spelled.
    Number(String),
    List(Vec<Value>),
    Map(Vec<(String, Value)>),
}

impl Value {
    pub(super) fn scalar(&self) -> Option<&str> {
        match self {
            Self::Text(text) | Self::Word(text) | Self::Number(text) => Some(text),
            Self::List(_) | Self::Map(_) => None,
        }
    }

    pub(super) fn is_true(&self) -> bool {
        self.scalar().is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }

    /// Returns the items of a list. Any other value stands for a list of one.
    pub(super) fn items(&self) -> &[Self] {
        match self {
            Self::List(items) => items,
            single => std::slice::from_ref(single),
        }
    }

    /// Makes a map in which the values of a repeated key form a list.
    pub(super) fn map(entries: Vec<(String, Self)>) -> Self {
        let join = |(key, values): (String, Vec<Self>)| match <[Self; 1]>::try_from(values) {
            Ok([value]) => (key, value),
            Err(values) => (key, Self::List(values.iter().flat_map(Self::items).cloned().collect())),
        };
        Self::Map(group_by_name(entries).into_iter().map(join).collect())
    }
}

/// Groups items by name, in the order in which the names first appear.
pub(super) fn group_by_name<T>(items: Vec<(String, T)>) -> Vec<(String, Vec<T>)> {
    let mut positions = std::collections::BTreeMap::new();
    let mut groups: Vec<(String, Vec<T>)> = Vec::new();
    for (name, item) in items {
        let position = *positions.entry(name.clone()).or_insert(groups.len());
        match groups.get_mut(position) {
            Some((_, group)) => group.push(item),
            None => groups.push((name, vec![item])),
        }
    }
    groups
}
