//! Describes a schema to `prost-reflect`, with only what decides the encoding of its messages.
//!
//! That library has no editions. So every file becomes `proto2`, and [`Traits`] holds what that cannot say.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::descriptor_proto::ExtensionRange;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, MessageOptions, OneofDescriptorProto,
};

use crate::InvalidSchema;
use crate::protobuf::features::{Features, Presence};
use crate::protobuf::names::{Declared, Names, Source, Steps, camel_case, join, unknown_type};
use crate::protobuf::syntax::{Enum, Extend, Field, FieldType, Group, Label, MAX_NUMBER, Message, Syntax, Type, flag};

type Built<T> = Result<T, InvalidSchema>;

/// Each enum goes into a message of its name, and takes this name there. Two enums of one scope can then have a
/// constant of the same name, as Java's library allows.
const WRAPPED_ENUM: &str = "Enum";
/// The JSON mapping recognizes this enum by its name, so it is not wrapped.
pub(super) const NULL_VALUE: &str = "google.protobuf.NullValue";

#[derive(Default)]
pub(super) struct Traits {
    /// The fields whose zero is not written, by the full name of their message.
    implicit: BTreeMap<String, BTreeSet<i32>>,
    /// The text of each `[default = ...]`, by the full name of its field. The pool would refuse some that Confluent takes.
    pub(super) defaults: BTreeMap<String, String>,
    pub(super) closed_enums: BTreeSet<String>,
    /// The text of a `proto2` descriptor has a message where the producer has a group.
    pub(super) proto2_files: BTreeSet<String>,
}

impl Traits {
    pub(super) fn omits_zero(&self, message: &str, number: u32) -> bool {
        self.implicit.get(message).is_some_and(|numbers| numbers.contains(&(number as i32)))
    }
}

pub(super) fn build(names: &Names<'_>) -> Built<(DescriptorPool, Traits)> {
    let mut builder = Builder {
        names,
        sources: vec![names.root],
        current: 0,
        features: Features::of(&names.root.file),
        traits: Traits::default(),
        used: Vec::new(),
        extensions: 0,
        steps: Steps::default(),
    };
    let mut files = Vec::new();
    while builder.current < builder.sources.len() {
        files.push(builder.file()?);
        builder.current += 1;
    }
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files.into_iter().rev()).map_err(|error| InvalidSchema(error.to_string()))?;
    Ok((pool, builder.traits))
}

struct Builder<'a> {
    names: &'a Names<'a>,
    /// The files found so far. In the pool, each is named after its position here.
    sources: Vec<&'a Source>,
    current: usize,
    /// Those of the current file.
    features: Features,
    traits: Traits,
    /// The positions of the files that the current one needs.
    used: Vec<usize>,
    extensions: usize,
    steps: Steps,
}

impl<'a> Builder<'a> {
    fn file(&mut self) -> Built<FileDescriptorProto> {
        let file = &self.sources[self.current].file;
        self.features = Features::of(file);
        if matches!(file.syntax, None | Some(Syntax::Proto2)) {
            self.traits.proto2_files.insert(self.current.to_string());
        }
        // An `Any` can hold a type that is imported and not otherwise used.
        for path in file.imports.iter().chain(&file.public_imports) {
            if let Some(source) = self.names.import(path) {
                self.use_source(source);
            }
        }
        let types = self.types(&file.package, file.all_messages().collect(), &file.enums)?;
        Ok(FileDescriptorProto {
            name: Some(self.current.to_string()),
            package: Some(file.package.clone()),
            message_type: types.nested_type,
            enum_type: types.enum_type,
            extension: self.extends(&file.package, &file.extends)?,
            dependency: self.used.drain(..).map(|position| position.to_string()).collect(),
            ..FileDescriptorProto::default()
        })
    }

    fn use_source(&mut self, source: &'a Source) {
        let position = self.sources.iter().position(|known| std::ptr::eq(*known, source)).unwrap_or_else(|| {
            self.sources.push(source);
            self.sources.len() - 1
        });
        if position != self.current && !self.used.contains(&position) {
            self.used.push(position);
        }
    }

    /// Returns whether another file's declaration of this name takes precedence.
    fn is_replaced(&self, full_name: &str) -> bool {
        let found = self.names.find_type("", full_name);
        found.is_some_and(|(_, declared)| !std::ptr::eq(declared.source, self.sources[self.current]))
    }

    /// Returns a nameless message that holds these types.
    fn types(&mut self, scope: &str, messages: Vec<&Message>, enums: &[Enum]) -> Built<DescriptorProto> {
        let mut out = DescriptorProto::default();
        for message in messages {
            let scope = join(scope, &message.name);
            if !self.is_replaced(&scope) {
                let mut nested = self.types(&scope, message.all_messages().collect(), &message.enums)?;
                self.members(&scope, message, &mut nested)?;
                out.nested_type.push(nested);
            }
        }
        for item in enums {
            match join(scope, &item.name) {
                name if self.is_replaced(&name) => {}
                name if name == NULL_VALUE => out.enum_type.push(enumeration(&item.name, item)),
                _ => out.nested_type.push(DescriptorProto {
                    enum_type: vec![enumeration(WRAPPED_ENUM, item)],
                    ..named_message(&item.name)
                }),
            }
        }
        Ok(out)
    }

    fn members(&mut self, scope: &str, message: &Message, out: &mut DescriptorProto) -> Built<()> {
        out.name = Some(message.name.clone());
        if message.is_map_entry() {
            let Some(FieldType::Map(key, value)) = message.map_type() else {
                return Err(InvalidSchema(format!("the map entry {scope} lacks a valid key or value")));
            };
            *out = self.map_entry(scope, &message.name, key, &value)?;
            return Ok(());
        }
        self.add_fields(scope, &message.fields, &message.groups, None, out)?;
        for (index, oneof) in (0..).zip(&message.oneofs) {
            out.oneof_decl.push(OneofDescriptorProto { name: Some(oneof.name.clone()), options: None });
            self.add_fields(scope, &oneof.fields, &oneof.groups, Some(index), out)?;
        }
        separate_json_names(&mut out.field);
        let is_implicit =
            |field: &&Field| field.label.is_none() && self.features.with(&field.options).presence == Presence::Implicit;
        let implicit = message.fields.iter().filter(is_implicit).map(|field| field.number).collect();
        self.traits.implicit.insert(scope.to_owned(), implicit);
        for field in &message.fields {
            if let Some(text) = &field.default {
                self.traits.defaults.insert(join(scope, &field.name), text.clone());
            }
        }
        for range in message.extensions.iter().flat_map(|statement| &statement.ranges) {
            // prost-reflect compares each range with each field.
            self.steps.add(out.field.len())?;
            let end = Some(range.last().saturating_add(1));
            out.extension_range.push(ExtensionRange { start: Some(range.first), end, options: None });
        }
        out.extension = self.extends(scope, &message.extends)?;
        Ok(())
    }

    fn add_fields(
        &mut self,
        scope: &str,
        fields: &[Field],
        groups: &[Group],
        oneof_index: Option<i32>,
        out: &mut DescriptorProto,
    ) -> Built<()> {
        for field in fields {
            let member = if let FieldType::Map(key, value) = &field.kind {
                let name = format!("{}Entry_", field.name);
                out.nested_type.push(self.map_entry(scope, &name, *key, value)?);
                FieldDescriptorProto {
                    json_name: field.json_name.clone(),
                    name: Some(field.name.clone()),
                    number: Some(field.number),
                    label: Some(Label::Repeated.into()),
                    r#type: Some(Type::Message.into()),
                    type_name: Some(format!(".{}", join(scope, &name))),
                    ..FieldDescriptorProto::default()
                }
            } else {
                self.field(scope, field)?
            };
            out.field.push(FieldDescriptorProto { oneof_index, ..member });
        }
        for group in groups {
            out.field.push(FieldDescriptorProto { oneof_index, ..self.group(scope, group)? });
        }
        Ok(())
    }

    fn group(&mut self, scope: &str, group: &Group) -> Built<FieldDescriptorProto> {
        Ok(FieldDescriptorProto { r#type: Some(Type::Group.into()), ..self.field(scope, &group.field)? })
    }

    fn map_entry(&mut self, scope: &str, name: &str, key: Type, value: &FieldType) -> Built<DescriptorProto> {
        let key = self.field(scope, &Field::new(None, FieldType::Scalar(key), "key", 1))?;
        let mut value = self.field(scope, &Field::new(None, value.clone(), "value", 2))?;
        // The file's message encoding does not apply to maps.
        if value.r#type() == Type::Group {
            value.set_type(Type::Message);
        }
        let options = Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() });
        Ok(DescriptorProto { field: vec![key, value], options, ..named_message(name) })
    }

    fn field(&mut self, scope: &str, field: &Field) -> Built<FieldDescriptorProto> {
        let features = self.features.with(&field.options);
        let (kind, type_name) = match &field.kind {
            FieldType::Scalar(scalar) => (*scalar, None),
            other => {
                let (name, declared) = self.resolve(scope, &other.to_string())?;
                let kind = match declared.message {
                    Some(message) if features.delimited && !message.is_map_entry() => Type::Group,
                    Some(_) => Type::Message,
                    None => Type::Enum,
                };
                (kind, Some(name))
            }
        };
        let label = if features.presence == Presence::Required { Some(Label::Required) } else { field.label };
        let packed =
            (label == Some(Label::Repeated)).then(|| flag(&field.options, "packed").unwrap_or(features.packed));
        Ok(FieldDescriptorProto {
            name: Some(field.name.clone()),
            number: Some(field.number),
            label: Some(label.unwrap_or(Label::Optional).into()),
            r#type: Some(kind.into()),
            type_name,
            json_name: field.json_name.clone(),
            options: packed.map(|_| FieldOptions { packed, ..FieldOptions::default() }),
            ..FieldDescriptorProto::default()
        })
    }

    fn resolve(&mut self, scope: &str, name: &str) -> Built<(String, Declared<'a>)> {
        self.steps.search(scope)?;
        let (full, declared) = self.names.find_type(scope, name).ok_or_else(|| unknown_type(scope, name))?;
        self.use_source(declared.source);
        let is_wrapped = declared.message.is_none() && full != NULL_VALUE;
        let full = if is_wrapped { join(&full, WRAPPED_ENUM) } else { full };
        if is_wrapped && declared.features.closed_enums == Some(true) {
            self.traits.closed_enums.insert(full.clone());
        }
        Ok((format!(".{full}"), declared))
    }

    fn extends(&mut self, scope: &str, extends: &[Extend]) -> Built<Vec<FieldDescriptorProto>> {
        let mut fields = Vec::new();
        for extend in extends.iter().filter(|extend| extend.all_fields().next().is_some()) {
            let (extendee, declared) = self.resolve(scope, &extend.message)?;
            // Custom options are no part of a payload. The items of a message set pass as unknown fields.
            if extendee.starts_with(".google.protobuf.") || declared.message.is_some_and(Message::is_message_set) {
                continue;
            }
            let first = fields.len();
            for field in extend.fields.iter().filter(|field| field.number <= MAX_NUMBER) {
                fields.push(self.field(scope, field)?);
            }
            for group in &extend.groups {
                fields.push(self.group(scope, group)?);
            }
            for field in &mut fields[first..] {
                // prost-reflect finds an extension by searching them all.
                self.extensions += 1;
                self.steps.add(self.extensions)?;
                field.extendee = Some(extendee.clone());
            }
        }
        Ok(fields)
    }
}

/// `proto2` allows `user_name` beside `userName`. Such fields go by their own names in JSON.
fn separate_json_names(fields: &mut [FieldDescriptorProto]) {
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for field in fields {
        users.entry(field.json_name.clone().unwrap_or_else(|| camel_case(field.name()))).or_default().push(field);
    }
    for field in users.into_values().filter(|fields| fields.len() > 1).flatten() {
        field.json_name.clone_from(&field.name);
    }
}

fn named_message(name: &str) -> DescriptorProto {
    DescriptorProto { name: Some(name.to_owned()), ..DescriptorProto::default() }
}

fn enumeration(name: &str, item: &Enum) -> EnumDescriptorProto {
    // The first constant is the default, but a normalized enum begins with its negative constants.
    let (zero, others): (Vec<_>, Vec<_>) = item.constants.iter().partition(|constant| constant.number == 0);
    let values = zero.into_iter().chain(others).map(|constant| EnumValueDescriptorProto {
        name: Some(constant.name.clone()),
        number: Some(constant.number),
        options: None,
    });
    EnumDescriptorProto {
        name: Some(name.to_owned()),
        value: values.collect(),
        options: Some(EnumOptions { allow_alias: Some(true), ..EnumOptions::default() }),
        ..EnumDescriptorProto::default()
    }
}
