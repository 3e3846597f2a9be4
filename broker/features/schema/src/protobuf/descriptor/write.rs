//! Turns a syntax tree into the descriptor that Confluent's registry serves.
//!
//! It differs from `protoc`'s: names stay as written, the fields of oneofs come first, map entries come last, and groups
//! are missing unless a field reuses the type of one.

use std::collections::BTreeSet;

use super::{model, options};
use crate::protobuf::names::{Names, join};
use crate::protobuf::syntax::{
    EDITIONS, Enum, Extend, Extensions, Field, FieldType, File, Group, Label, Message, Method, Range, Reserved,
    Service, Setting, Syntax, Type, Value,
};

pub(super) fn file(file: &File, names: &Names<'_>) -> model::File {
    let writer = Writer { names, is_proto3: file.syntax == Some(Syntax::Proto3), has_groups: file.reuses_a_group() };
    let mut seen = BTreeSet::new();
    let imports = file.imports.iter().chain(&file.public_imports);
    let dependencies: Vec<_> = imports.filter(|path| names.import(path).is_some() && seen.insert(*path)).collect();
    let position = |path| dependencies.iter().zip(0..).find(|(known, _)| **known == path).map(|(_, index)| index);
    model::File {
        name: Some("default".to_owned()),
        package: Some(file.package.clone()).filter(|package| !package.is_empty()),
        public_dependencies: file.public_imports.iter().filter_map(position).collect(),
        weak_dependencies: Vec::new(),
        dependencies: dependencies.into_iter().cloned().collect(),
        messages: writer.messages(&file.package, &file.messages, file.all_messages().collect()),
        enums: file.enums.iter().map(enumeration).collect(),
        services: file.services.iter().map(service).collect(),
        extensions: writer.extends(&file.package, &file.extends),
        options: options::write(options::FILE, &file.options),
        syntax: file.syntax.map(|syntax| syntax.name().to_owned()),
        edition: EDITIONS.into_iter().find(|(year, _)| *year == file.edition()).map(|(_, number)| number),
    }
}

struct Writer<'a> {
    names: &'a Names<'a>,
    is_proto3: bool,
    has_groups: bool,
}

impl Writer<'_> {
    fn messages(&self, scope: &str, plain: &[Message], with_groups: Vec<&Message>) -> Vec<model::MessageType> {
        let messages = if self.has_groups { with_groups } else { plain.iter().collect() };
        let mut all = Vec::new();
        for message in messages {
            let scope = join(scope, &message.name);
            let nested = self.messages(&scope, &message.messages, message.all_messages().collect());
            all.push(self.message(&scope, message, nested));
        }
        all
    }

    fn message(&self, scope: &str, message: &Message, nested: Vec<model::MessageType>) -> model::MessageType {
        let (reserved_ranges, reserved_names) = reserved(&message.reserved, 1);
        let mut out = model::MessageType {
            name: Some(message.name.clone()),
            fields: Vec::new(),
            oneofs: Vec::new(),
            messages: nested,
            enums: message.enums.iter().map(enumeration).collect(),
            extension_ranges: message.extensions.iter().flat_map(extension_ranges).collect(),
            extensions: self.extends(scope, &message.extends),
            options: options::write(options::MESSAGE, &message.options),
            reserved_ranges,
            reserved_names,
        };
        for oneof in &message.oneofs {
            let oneof_index = add_oneof(&mut out, oneof.name.clone(), &oneof.options);
            let label = Some(Label::Optional.into());
            let member = |field| model::Field { oneof_index, label, ..self.field(scope, field) };
            out.fields.extend(oneof.fields.iter().map(member));
            out.fields.extend(self.groups(scope, &oneof.groups).map(|group| model::Field {
                oneof_index,
                label,
                ..group
            }));
        }
        out.fields.extend(self.groups(scope, &message.groups));
        for field in &message.fields {
            let mut member = self.field(scope, field);
            if let FieldType::Map(key, value) = &field.kind {
                let entry = self.map_entry(scope, &field.name, *key, value);
                member.label = Some(Label::Repeated.into());
                member.type_name.clone_from(&entry.name);
                out.messages.push(entry);
            } else if self.is_proto3 && field.label == Some(Label::Optional) {
                member.oneof_index = add_oneof(&mut out, format!("_{}", field.name), &[]);
                member.proto3_optional = Some(true);
            }
            out.fields.push(member);
        }
        out
    }

    fn groups(&self, scope: &str, groups: &[Group]) -> impl Iterator<Item = model::Field> {
        let groups = groups.iter().filter(|_| self.has_groups);
        groups.map(move |group| model::Field { kind: Some(Type::Group.into()), ..self.field(scope, &group.field) })
    }

    fn map_entry(&self, scope: &str, field: &str, key: Type, value: &FieldType) -> model::MessageType {
        let fields = [Field::new(None, FieldType::Scalar(key), "key", 1), Field::new(None, value.clone(), "value", 2)];
        model::MessageType {
            name: Some(entry_name(field)),
            fields: fields.iter().map(|field| self.field(scope, field)).collect(),
            options: options::write(options::MESSAGE, &[Setting::new("map_entry", Value::Word("true".to_owned()))]),
            ..model::MessageType::default()
        }
    }

    fn field(&self, scope: &str, field: &Field) -> model::Field {
        let (kind, type_name) = match &field.kind {
            FieldType::Scalar(scalar) => (Some(*scalar), None),
            other => {
                let name = other.to_string();
                let declared = self.names.find_type(scope, &name).map(|(_, declared)| declared);
                (declared.map(|declared| declared.message.map_or(Type::Enum, |_| Type::Message)), Some(name))
            }
        };
        model::Field {
            name: Some(field.name.clone()),
            number: Some(field.number),
            label: field.label.map(i32::from),
            kind: kind.map(i32::from),
            type_name,
            default_value: field.default.clone(),
            json_name: field.json_name.clone(),
            options: options::write(options::FIELD, &field.options),
            ..model::Field::default()
        }
    }

    fn extends(&self, scope: &str, extends: &[Extend]) -> Vec<model::Field> {
        let mut fields = Vec::new();
        for extend in extends {
            let member = |field| model::Field { extendee: Some(extend.message.clone()), ..self.field(scope, field) };
            fields.extend(extend.fields.iter().map(member));
            let groups = self.groups(scope, &extend.groups);
            fields.extend(groups.map(|group| model::Field { extendee: Some(extend.message.clone()), ..group }));
        }
        fields
    }
}

/// Returns the index of the new oneof.
fn add_oneof(message: &mut model::MessageType, name: String, settings: &[Setting]) -> Option<i32> {
    let options = Some(options::write(options::ONEOF, settings).unwrap_or_default());
    message.oneofs.push(model::Oneof { name: Some(name), options });
    i32::try_from(message.oneofs.len() - 1).ok()
}

/// `unit_prices` gives `UnitPricesEntry`, but `prices` gives `pricesEntry`.
fn entry_name(field: &str) -> String {
    if !field.contains('_') {
        return format!("{field}Entry");
    }
    let words = field.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| first.to_ascii_uppercase() + &rest.to_ascii_lowercase()).collect::<String>() + "Entry"
}

/// `past_last` is 1 where the end of a range is exclusive.
fn range(range: Range, past_last: i32) -> model::Range {
    model::Range { start: Some(range.first), end: Some(range.last().wrapping_add(past_last)), options: None }
}

fn extension_ranges(statement: &Extensions) -> impl Iterator<Item = model::Range> {
    let options = Some(options::write(options::EXTENSION_RANGE, &statement.options).unwrap_or_default());
    statement.ranges.iter().map(move |numbers| model::Range { options: options.clone(), ..range(*numbers, 1) })
}

fn reserved(statements: &[Vec<Reserved>], past_last: i32) -> (Vec<model::Range>, Vec<String>) {
    let mut ranges = Vec::new();
    let mut names = Vec::new();
    for item in statements.iter().flatten() {
        match item {
            Reserved::Numbers(numbers) => ranges.push(range(*numbers, past_last)),
            Reserved::Name(name) => names.push(name.clone()),
        }
    }
    (ranges, names)
}

fn enumeration(item: &Enum) -> model::Enum {
    let values = item.constants.iter().map(|constant| model::EnumValue {
        name: Some(constant.name.clone()),
        number: Some(constant.number),
        options: options::write(options::ENUM_VALUE, &constant.options),
    });
    let (reserved_ranges, reserved_names) = reserved(&item.reserved, 0);
    model::Enum {
        name: Some(item.name.clone()),
        values: values.collect(),
        options: options::write(options::ENUM, &item.options),
        reserved_ranges,
        reserved_names,
    }
}

fn service(service: &Service) -> model::Service {
    let method = |method: &Method| model::Method {
        name: Some(method.name.clone()),
        input_type: Some(method.request.message.clone()),
        output_type: Some(method.response.message.clone()),
        options: options::write(options::METHOD, &method.options),
        client_streaming: Some(method.request.stream),
        server_streaming: Some(method.response.stream),
    };
    model::Service {
        name: Some(service.name.clone()),
        methods: service.methods.iter().map(method).collect(),
        options: options::write(options::SERVICE, &service.options),
    }
}
