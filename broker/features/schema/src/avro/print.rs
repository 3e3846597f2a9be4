//! Turns [`Types`] back into JSON, with the keys in Java's order. A named type is defined at its first use.

use std::collections::BTreeSet;

use super::normalize;
use super::types::{Field, Id, Named, Shape, Type, Types};
use crate::InvalidSchema;
use crate::document::{Document, Object};
use crate::limits::MAX_DEPTH;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Stored,
    /// Has full names, and [normalized](normalize) properties, aliases and defaults. Parsing and printing it gives the
    /// normalized text.
    Normal,
}

/// Returns the JSON for `root`, without the definitions of the `referenced` names.
pub(super) fn document(
    types: &Types,
    root: Id,
    referenced: &BTreeSet<String>,
    form: Form,
) -> Result<Document, InvalidSchema> {
    let mut defined = BTreeSet::new();
    defined.extend(referenced.iter().map(String::as_str));
    Printer { types, form, defined }.any_type(root, None, 0)
}

struct Printer<'a> {
    types: &'a Types,
    form: Form,
    defined: BTreeSet<&'a str>,
}

impl Printer<'_> {
    fn any_type(&mut self, id: Id, namespace: Option<&str>, depth: usize) -> Result<Document, InvalidSchema> {
        if depth > MAX_DEPTH {
            return Err(InvalidSchema(format!("types nest deeper than the limit of {MAX_DEPTH} levels; flatten them")));
        }
        let types = self.types;
        let printed = &types[id];
        if let Some(named) = &printed.named
            && !self.defined.insert(named.name.full())
        {
            return Ok(named.name.within(namespace.filter(|_| self.form == Form::Stored)).into());
        }
        let mut object = self.head(printed, namespace);
        match &printed.shape {
            Shape::Union(branches) => {
                let branches = branches.iter().map(|&branch| self.any_type(branch, namespace, depth + 1));
                return branches.collect::<Result<_, _>>().map(Document::Array);
            }
            Shape::Array(item) => object.insert("items", self.any_type(*item, namespace, depth + 1)?),
            Shape::Map(value) => object.insert("values", self.any_type(*value, namespace, depth + 1)?),
            Shape::Record(record) => {
                let namespace = printed.named.as_ref().and_then(|named| named.name.namespace());
                let fields = record.fields.iter().map(|field| self.field(field, namespace, depth + 1));
                object.insert("fields", Document::Array(fields.collect::<Result<_, _>>()?));
            }
            Shape::Enum(enumeration) => {
                object.insert("symbols", strings(&enumeration.symbols));
                insert_text(&mut object, "default", enumeration.default.as_deref());
            }
            Shape::Fixed(size) => object.insert("size", Document::Number((*size as i64).into())),
            primitive if printed.properties.len() == 0 => return Ok(primitive.keyword().into()),
            _ => {}
        }
        self.add_properties(&mut object, &printed.properties, normalize::leading_keys(printed))?;
        if let Some(named) = printed.named.as_ref().filter(|named| !named.aliases.is_empty()) {
            object.insert("aliases", self.type_aliases(named));
        }
        Ok(Document::Object(object))
    }

    /// Returns the keys that precede a type's content.
    fn head(&self, printed: &Type, namespace: Option<&str>) -> Object {
        let mut object = Object::default();
        let is_error = matches!(&printed.shape, Shape::Record(record) if record.is_error && self.form == Form::Stored);
        object.insert("type", if is_error { "error" } else { printed.shape.keyword() }.into());
        let Some(Named { name, doc, .. }) = printed.named.as_deref() else { return object };
        if self.form == Form::Normal {
            object.insert("name", name.full().into());
            insert_text(&mut object, "doc", doc.as_deref().filter(|doc| !doc.is_empty()));
        } else {
            object.insert("name", name.simple().into());
            if name.namespace() != namespace {
                object.insert("namespace", name.namespace().unwrap_or("").into());
            }
            insert_text(&mut object, "doc", doc.as_deref());
        }
        object
    }

    fn field(&mut self, field: &Field, namespace: Option<&str>, depth: usize) -> Result<Document, InvalidSchema> {
        let mut object = Object::default();
        object.insert("name", field.name.as_str().into());
        object.insert("type", self.any_type(field.type_id, namespace, depth)?);
        insert_text(&mut object, "doc", field.doc.as_deref());
        let default = match self.form {
            Form::Stored => field.default.clone(),
            Form::Normal => normalize::default(self.types, field)?,
        };
        if let Some(default) = default {
            object.insert("default", default);
        }
        insert_text(&mut object, "order", field.order);
        if !field.aliases.is_empty() {
            object.insert("aliases", self.aliases(field.aliases.clone()));
        }
        self.add_properties(&mut object, &field.properties, &[])?;
        Ok(Document::Object(object))
    }

    fn type_aliases(&self, named: &Named) -> Document {
        let namespace = named.name.namespace();
        let aliases = named.aliases.iter().map(|alias| match self.form {
            Form::Stored => alias.within(namespace).to_owned(),
            Form::Normal if alias.namespace().is_none() && namespace.is_some() => format!(".{}", alias.full()),
            Form::Normal => alias.full().to_owned(),
        });
        self.aliases(aliases.collect())
    }

    fn aliases(&self, mut aliases: Vec<String>) -> Document {
        if self.form == Form::Normal {
            aliases.sort_by(|left, right| left.encode_utf16().cmp(right.encode_utf16()));
        }
        strings(&aliases)
    }

    fn add_properties(&self, object: &mut Object, properties: &Object, leading: &[&str]) -> Result<(), InvalidSchema> {
        let properties = match self.form {
            Form::Stored => properties,
            Form::Normal => &normalize::properties(properties, leading)?,
        };
        for (key, value) in properties.iter() {
            object.insert(key, value.clone());
        }
        Ok(())
    }
}

fn insert_text(object: &mut Object, key: &str, text: Option<&str>) {
    if let Some(text) = text {
        object.insert(key, text.into());
    }
}

fn strings(texts: &[String]) -> Document {
    Document::Array(texts.iter().map(|text| text.as_str().into()).collect())
}
