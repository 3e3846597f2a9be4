//! Reads the text of a schema into [`Types`].

mod attributes;
mod link;

use std::collections::BTreeMap;
use std::fmt::Display;

use self::attributes::{FIELD_KEYS, TYPE_KEYS};
use super::defaults::{self, has_huge_integer};
use super::steps::Steps;
use super::types::{Enum, Field, Id, Name, Named, Record, Shape, Type, Types};
use crate::InvalidSchema;
use crate::document::{Document, Object, Syntax};
use crate::limits::{MAX_DEPENDENCY_BYTES, MAX_STEPS};

/// A full name, a field's name or a symbol.
const MAX_NAME_BYTES: usize = 1024;
/// All uses of full names together. Each use repeats a namespace that the text states once.
const MAX_TOTAL_NAME_BYTES: usize = 2 * MAX_DEPENDENCY_BYTES;
/// Java's largest array.
const MAX_FIXED_SIZE: usize = i32::MAX as usize - 8;

type Parsed<T> = Result<T, InvalidSchema>;

pub(super) struct Parser {
    pub(super) types: Types,
    /// The first reason to refuse the schema if it is new.
    pub(super) flaw: Option<InvalidSchema>,
    /// The names of the fields that enclose the current position.
    path: Vec<String>,
    name_bytes: usize,
    /// The work of checking defaults.
    steps: Steps,
}

impl Parser {
    pub(super) fn new(types: Types) -> Self {
        Self { types, flaw: None, path: Vec::new(), name_bytes: 0, steps: Steps::new(MAX_STEPS) }
    }

    /// Adds the types of one text and returns the outermost. The text can use the names of earlier texts.
    pub(super) fn parse(&mut self, text: &str) -> Parsed<Id> {
        let document = Document::parse(text, Syntax::Avro).map_err(|error| InvalidSchema(error.to_string()))?;
        let start = self.types.len();
        let root = self.any_type(&document, None)?;
        let root = self.link(start, root)?;
        if self.flaw.is_none() {
            self.flaw = defaults::check_linked(&self.types, start, &mut self.steps).err();
        }
        Ok(root)
    }

    fn invalid(&self, reason: impl Display) -> InvalidSchema {
        if self.path.is_empty() {
            InvalidSchema(reason.to_string())
        } else {
            InvalidSchema(format!("field {}: {reason}", self.path.join(".")))
        }
    }

    fn note_flaw(&mut self, reason: impl Display) {
        if self.flaw.is_none() {
            self.flaw = Some(self.invalid(reason));
        }
    }

    fn add(&mut self, new: Type) -> Id {
        self.types.all.push(new);
        self.types.len() - 1
    }

    fn any_type(&mut self, document: &Document, namespace: Option<&str>) -> Parsed<Id> {
        match document {
            Document::String(name) => self.reference(name, namespace),
            Document::Object(object) => self.definition(object, namespace),
            Document::Array(branches) => {
                let branches = branches.iter().map(|branch| self.any_type(branch, namespace)).collect::<Parsed<_>>()?;
                Ok(self.add(Type::plain(Shape::Union(branches))))
            }
            other => Err(self.invalid(format!("a type must be a string, an object or an array, not {}", other.kind()))),
        }
    }

    fn reference(&mut self, name: &str, namespace: Option<&str>) -> Parsed<Id> {
        if let Some(shape) = Shape::primitive(name) {
            return Ok(self.add(Type::plain(shape)));
        }
        let full = match namespace {
            Some(namespace) if !name.contains('.') => format!("{namespace}.{name}"),
            _ => name.to_owned(),
        };
        self.count_name(&full)?;
        let known = self.types.by_name.get(&full).or_else(|| self.types.by_name.get(name)).copied();
        Ok(known.unwrap_or_else(|| self.add(Type::plain(Shape::Forward(full)))))
    }

    fn definition(&mut self, object: &Object, namespace: Option<&str>) -> Parsed<Id> {
        let keyword = self.required_text(object, "type", "a type's object")?;
        let is_named = matches!(keyword, "record" | "error" | "enum" | "fixed");
        let named = is_named.then(|| self.named(object, namespace)).transpose()?;
        let shape = match (keyword, &named) {
            ("record" | "error", Some(named)) => Shape::Record(self.record(object, &named.name, keyword == "error")?),
            ("enum", Some(named)) => Shape::Enum(self.enumeration(object, &named.name)?),
            ("fixed", Some(named)) => Shape::Fixed(self.fixed_size(object, &named.name)?),
            ("array", _) => Shape::Array(self.any_type(self.required(object, "items", "an array")?, namespace)?),
            ("map", _) => Shape::Map(self.any_type(self.required(object, "values", "a map")?, namespace)?),
            _ => match Shape::primitive(keyword) {
                Some(shape) => shape,
                None => return self.reference(keyword, namespace),
            },
        };
        let is_reserved = |key: &str| TYPE_KEYS.contains(&key) || (keyword == "enum" && key == "default");
        let properties = attributes::properties(object, is_reserved);
        let is_container = matches!(shape, Shape::Record(_) | Shape::Array(_) | Shape::Map(_));
        if is_container && let Some((key, _)) = properties.iter().find(|(_, value)| has_huge_integer(value)) {
            return Err(self.invalid(format!("property {key:?} has an integer beyond 64 bits; write it as a string")));
        }
        let id = self.add(Type { shape, named, properties });
        if is_named {
            self.define(id)?;
        }
        Ok(id)
    }

    fn named(&mut self, object: &Object, namespace: Option<&str>) -> Parsed<Box<Named>> {
        let name = self.required_text(object, "name", "a record, enum or fixed type")?;
        let name = Name::new(name, attributes::text(object, "namespace").or(namespace));
        self.count_name(name.full())?;
        if Shape::primitive(name.full()).is_some() {
            return Err(self.invalid(format!("{} is a primitive type; choose another name", name.full())));
        }
        for part in name.full().split('.') {
            self.check_name(part)?;
        }
        let mut aliases = Vec::new();
        for alias in self.aliases(object)? {
            let alias = Name::new(alias, name.namespace());
            self.count_name(alias.full())?;
            self.check_name(alias.simple())?;
            aliases.push(alias);
        }
        let doc = attributes::text(object, "doc").map(Into::into);
        Ok(Box::new(Named { name, doc, aliases: attributes::distinct(aliases) }))
    }

    fn record(&mut self, object: &Object, name: &Name, is_error: bool) -> Parsed<Record> {
        let first_inner = self.types.len();
        let mut record = Record { fields: Vec::new(), positions: BTreeMap::new(), is_error, first_inner };
        let owner = format!("record {}", name.full());
        for field in self.required_array(object, "fields", &owner)? {
            let Document::Object(field) = field else {
                return Err(self.invalid(format!("each field of {owner} must be an object, not {}", field.kind())));
            };
            let field_name = self.required_text(field, "name", format_args!("each field of {owner}"))?;
            self.check_name(field_name)?;
            if record.positions.insert(field_name.into(), record.fields.len()).is_some() {
                return Err(self.invalid(format!("{owner} has two fields named {field_name}; rename one")));
            }
            self.path.push(field_name.into());
            record.fields.push(self.field(field, field_name, name.namespace())?);
            self.path.pop();
        }
        Ok(record)
    }

    fn field(&mut self, object: &Object, name: &str, namespace: Option<&str>) -> Parsed<Field> {
        let type_id = self.any_type(self.required(object, "type", "a field")?, namespace)?;
        let default = object.get("default").map(|default| self.default(default, type_id)).transpose()?;
        Ok(Field {
            name: name.into(),
            type_id,
            doc: attributes::text(object, "doc").map(Into::into),
            default,
            order: self.order(object)?,
            aliases: attributes::distinct(self.aliases(object)?.into_iter().map(Into::into).collect()),
            properties: attributes::properties(object, |key| FIELD_KEYS.contains(&key)),
        })
    }

    fn default(&mut self, written: &Document, type_id: Id) -> Parsed<Document> {
        let default = match (written, &self.types[type_id].shape) {
            (Document::String(text), Shape::Float | Shape::Double) => {
                let number = attributes::java_double(text).ok_or_else(|| self.invalid("the default is no number"))?;
                Document::Number(number.into())
            }
            _ => written.clone(),
        };
        if self.flaw.is_none()
            && let Err(reason) = defaults::check(&self.types, type_id, &default, None, &mut self.steps)
        {
            self.note_flaw(reason);
        }
        Ok(default)
    }

    fn enumeration(&mut self, object: &Object, name: &Name) -> Parsed<Enum> {
        let default = attributes::text(object, "default").map(Into::into);
        let mut parsed = Enum { symbols: Vec::new(), positions: BTreeMap::new(), default };
        let owner = format!("enum {}", name.full());
        for symbol in self.required_array(object, "symbols", &owner)? {
            let Document::String(symbol) = symbol else {
                return Err(self.invalid(format!("each symbol of {owner} must be a string, not {}", symbol.kind())));
            };
            self.check_name(symbol)?;
            if parsed.positions.insert(symbol.clone(), parsed.symbols.len()).is_some() {
                return Err(self.invalid(format!("{owner} has the symbol {symbol} twice; remove one")));
            }
            parsed.symbols.push(symbol.clone());
        }
        if parsed.default.as_ref().is_some_and(|default| !parsed.positions.contains_key(default)) {
            return Err(self.invalid(format!("the default of {owner} must be one of its symbols")));
        }
        Ok(parsed)
    }

    fn fixed_size(&self, object: &Object, name: &Name) -> Parsed<usize> {
        let size = object.get("size").and_then(|size| usize::try_from(size.as_number()?.as_i64()?).ok());
        size.filter(|&size| size <= MAX_FIXED_SIZE).ok_or_else(|| {
            self.invalid(format!("fixed {} needs \"size\", an integer from 0 to {MAX_FIXED_SIZE}", name.full()))
        })
    }

    fn check_length(&self, name: &str) -> Parsed<()> {
        if name.len() > MAX_NAME_BYTES {
            let size = name.len();
            return Err(self.invalid(format!("a name has {size} bytes, and the limit is {MAX_NAME_BYTES}; shorten it")));
        }
        Ok(())
    }

    fn count_name(&mut self, full: &str) -> Parsed<()> {
        self.name_bytes += full.len();
        if self.name_bytes > MAX_TOTAL_NAME_BYTES {
            let reason = format!("the full names exceed {MAX_TOTAL_NAME_BYTES} bytes together; shorten the namespaces");
            return Err(InvalidSchema(reason));
        }
        self.check_length(full)
    }

    fn check_name(&mut self, name: &str) -> Parsed<()> {
        self.check_length(name)?;
        let starts_well = name.starts_with(|first: char| !first.is_ascii_digit());
        if !starts_well || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            self.note_flaw(format_args!("{name:?} is no valid name; use A-Z, a-z, _ and, after the start, 0-9"));
        }
        Ok(())
    }
}
