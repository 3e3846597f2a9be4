//! Describes a schema to `prost-reflect`, with only what decides the encoding of its messages.

use std::collections::BTreeSet;

use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::descriptor_proto::ExtensionRange;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto, FieldDescriptorProto, FieldOptions,
    FileDescriptorProto, MessageOptions, OneofDescriptorProto,
};

use crate::InvalidSchema;
use crate::protobuf::names::{Names, Source, Steps, join, unknown_type};
use crate::protobuf::syntax::{Enum, Extend, Field, FieldType, Group, Label, Message, Syntax, Type, flag};

type Built<T> = Result<T, InvalidSchema>;

/// Each enum goes into a message of its name, and takes this name there. Two enums of one scope can then have a
/// constant of the same name, as Java's library allows.
const WRAPPED_ENUM: &str = "Enum";
/// The JSON mapping recognizes this enum by its name, so it is not wrapped.
pub(super) const NULL_VALUE: &str = "google.protobuf.NullValue";

pub(super) fn build(names: &Names<'_>) -> Built<DescriptorPool> {
    let mut builder = Builder {
        names,
        sources: vec![names.root],
        current: 0,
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
    Ok(pool)
}

struct Builder<'a> {
    names: &'a Names<'a>,
    /// The files found so far. In the pool, each is named after its position here.
    sources: Vec<&'a Source>,
    current: usize,
    /// The positions of the files that the current one needs.
    used: Vec<usize>,
    extensions: usize,
    steps: Steps,
}

impl<'a> Builder<'a> {
    fn file(&mut self) -> Built<FileDescriptorProto> {
        let file = &self.sources[self.current].file;
        // An `Any` can hold a type that is imported and not otherwise used.
        for path in file.imports.iter().chain(&file.public_imports) {
            if let Some(source) = self.names.import(path) {
                self.use_source(source);
            }
        }
        let types = self.types(&file.package, &file.messages, &file.enums)?;
        Ok(FileDescriptorProto {
            name: Some(self.current.to_string()),
            package: Some(file.package.clone()),
            message_type: types.nested_type,
            enum_type: types.enum_type,
            extension: self.extends(&file.package, &file.extends)?,
            dependency: self.used.drain(..).map(|position| position.to_string()).collect(),
            syntax: Some(file.syntax.unwrap_or(Syntax::Proto2).name().to_owned()),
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
    fn types(&mut self, scope: &str, messages: &[Message], enums: &[Enum]) -> Built<DescriptorProto> {
        let mut out = DescriptorProto::default();
        for message in messages {
            let scope = join(scope, &message.name);
            if !self.is_replaced(&scope) {
                let mut nested = self.types(&scope, &message.messages, &message.enums)?;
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
        separate_similar_names(&mut out.field);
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
                    ..nested_field(&field.name, field.number, Label::Repeated, Type::Message, &join(scope, &name))
                }
            } else {
                self.field(scope, field)?
            };
            out.field.push(FieldDescriptorProto { oneof_index, ..member });
        }
        for group in groups {
            let mut nested = named_message(&group.name);
            self.add_fields(scope, &group.fields, &[], None, &mut nested)?;
            out.nested_type.push(nested);
            let (name, label) = (group.name.to_ascii_lowercase(), group.label.unwrap_or(Label::Optional));
            let member = nested_field(&name, group.number, label, Type::Group, &join(scope, &group.name));
            out.field.push(FieldDescriptorProto { oneof_index, ..member });
        }
        Ok(())
    }

    fn map_entry(&mut self, scope: &str, name: &str, key: Type, value: &FieldType) -> Built<DescriptorProto> {
        let key = self.field(scope, &Field::new(None, FieldType::Scalar(key), "key", 1))?;
        let value = self.field(scope, &Field::new(None, value.clone(), "value", 2))?;
        let options = Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() });
        Ok(DescriptorProto { field: vec![key, value], options, ..named_message(name) })
    }

    fn field(&mut self, scope: &str, field: &Field) -> Built<FieldDescriptorProto> {
        let (kind, type_name) = match &field.kind {
            FieldType::Scalar(scalar) => (*scalar, None),
            other => self.resolve(scope, &other.to_string()).map(|(kind, name)| (kind, Some(name)))?,
        };
        let is_proto3 = self.sources[self.current].file.syntax == Some(Syntax::Proto3);
        let packed = flag(&field.options, "packed");
        Ok(FieldDescriptorProto {
            name: Some(field.name.clone()),
            number: Some(field.number),
            label: Some(field.label.unwrap_or(Label::Optional).into()),
            r#type: Some(kind.into()),
            type_name,
            json_name: field.json_name.clone(),
            options: packed.map(|_| FieldOptions { packed, ..FieldOptions::default() }),
            proto3_optional: Some(is_proto3 && field.label == Some(Label::Optional)),
            ..FieldDescriptorProto::default()
        })
    }

    fn resolve(&mut self, scope: &str, name: &str) -> Built<(Type, String)> {
        self.steps.search(scope)?;
        let (full, declared) = self.names.find_type(scope, name).ok_or_else(|| unknown_type(scope, name))?;
        self.use_source(declared.source);
        Ok(match declared.message {
            Some(_) => (Type::Message, format!(".{full}")),
            None if full == NULL_VALUE => (Type::Enum, format!(".{full}")),
            None => (Type::Enum, format!(".{full}.{WRAPPED_ENUM}")),
        })
    }

    fn extends(&mut self, scope: &str, extends: &[Extend]) -> Built<Vec<FieldDescriptorProto>> {
        let mut fields = Vec::new();
        for extend in extends.iter().filter(|extend| !extend.fields.is_empty()) {
            let (_, extendee) = self.resolve(scope, &extend.message)?;
            // Custom options are no part of a payload.
            if extendee.starts_with(".google.protobuf.") {
                continue;
            }
            for field in &extend.fields {
                // prost-reflect finds an extension by searching them all.
                self.extensions += 1;
                self.steps.add(self.extensions)?;
                fields.push(FieldDescriptorProto { extendee: Some(extendee.clone()), ..self.field(scope, field)? });
            }
        }
        Ok(fields)
    }
}

/// `prost-reflect` refuses `username` beside `user_name`, which `protoc` accepts. The later field gets its number as a
/// suffix, and keeps its JSON name.
fn separate_similar_names(fields: &mut [FieldDescriptorProto]) {
    let mut seen = BTreeSet::new();
    for field in fields {
        if !seen.insert(field.name().replace('_', "").to_ascii_lowercase()) {
            let mut words = field.name().split('_');
            let mut json_name = words.next().unwrap_or_default().to_owned();
            for (first, rest) in words.filter_map(|word| word.split_at_checked(1)) {
                json_name += &(first.to_ascii_uppercase() + rest);
            }
            field.json_name.get_or_insert(json_name);
            field.name = Some(format!("{}#{}", field.name(), field.number()));
        }
    }
}

fn named_message(name: &str) -> DescriptorProto {
    DescriptorProto { name: Some(name.to_owned()), ..DescriptorProto::default() }
}

/// Returns a field whose message type was made for it.
fn nested_field(name: &str, number: i32, label: Label, kind: Type, message: &str) -> FieldDescriptorProto {
    FieldDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        label: Some(label.into()),
        r#type: Some(kind.into()),
        type_name: Some(format!(".{message}")),
        ..FieldDescriptorProto::default()
    }
}

fn enumeration(name: &str, item: &Enum) -> EnumDescriptorProto {
    // prost-reflect wants zero first, but a normalized enum begins with its negative constants.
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
