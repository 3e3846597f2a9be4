//! Turns a descriptor into a syntax tree. Map entries stay messages, and groups become messages.
//!
//! An edition becomes a file without a syntax that keeps its features, as in Confluent's registry. Ids depend on that.

use super::{model, options};
use crate::InvalidSchema;
use crate::protobuf::syntax::{
    Argument, Constant, Enum, Extend, Extensions, Field, FieldType, File, Label, Message, Method, Oneof, Range,
    Reserved, Service, Syntax, Type,
};

pub(super) fn file(file: model::File) -> Result<File, InvalidSchema> {
    let syntax = Syntax::from_name(file.syntax());
    let is_proto3 = syntax == Some(Syntax::Proto3);
    let [public, weak] = [&file.public_dependencies, &file.weak_dependencies].map(|indexes| {
        let mut sorted = indexes.clone();
        sorted.sort_unstable();
        sorted
    });
    let mut imports = Vec::new();
    let mut public_imports = Vec::new();
    for (index, path) in (0..).zip(&file.dependencies) {
        if public.binary_search(&index).is_ok() {
            public_imports.push(path.clone());
        } else if weak.binary_search(&index).is_err() {
            imports.push(path.clone());
        }
    }
    Ok(File {
        syntax,
        package: file.package().to_owned(),
        imports,
        public_imports,
        options: options::read(options::FILE, file.options()),
        messages: messages(&file.messages, is_proto3)?,
        enums: file.enums.iter().map(enumeration).collect(),
        extends: extends(&file.extensions, is_proto3),
        services: file.services.iter().map(service).collect(),
        ..File::default()
    })
}

fn messages(descriptors: &[model::MessageType], is_proto3: bool) -> Result<Vec<Message>, InvalidSchema> {
    let mut all = Vec::new();
    for descriptor in descriptors {
        let nested = messages(&descriptor.messages, is_proto3)?;
        all.push(message(descriptor, nested, is_proto3)?);
    }
    Ok(all)
}

fn message(message: &model::MessageType, messages: Vec<Message>, is_proto3: bool) -> Result<Message, InvalidSchema> {
    let empty_oneof = |oneof: &model::Oneof| Oneof {
        name: oneof.name().to_owned(),
        options: options::read(options::ONEOF, oneof.options()),
        ..Oneof::default()
    };
    let mut oneofs: Vec<_> = message.oneofs.iter().map(empty_oneof).collect();
    let mut fields = Vec::new();
    for member in &message.fields {
        let Some(index) = member.oneof_index.filter(|_| !member.proto3_optional()) else {
            fields.push(field(member, is_proto3));
            continue;
        };
        let oneof = usize::try_from(index).ok().and_then(|index| oneofs.get_mut(index)).ok_or_else(|| {
            let message = message.name();
            let field = member.name();
            InvalidSchema(format!(
                "field {field} is in oneof {index}, which {message} lacks; generate the descriptor again"
            ))
        })?;
        oneof.fields.push(Field { label: None, ..field(member, is_proto3) });
    }
    oneofs.retain(|oneof| !oneof.fields.is_empty());
    let exclusive = |range: &model::Range| Range::new(range.start(), range.end().wrapping_sub(1));
    let extensions = |range: &model::Range| Extensions {
        ranges: vec![exclusive(range)],
        options: options::read(options::EXTENSION_RANGE, range.options()),
    };
    Ok(Message {
        visibility: None,
        name: message.name().to_owned(),
        reserved: reserved(message.reserved_ranges.iter().map(exclusive), &message.reserved_names),
        options: options::read(options::MESSAGE, message.options()),
        fields,
        oneofs,
        groups: Vec::new(),
        extensions: message.extension_ranges.iter().map(extensions).collect(),
        extends: extends(&message.extensions, is_proto3),
        messages,
        enums: message.enums.iter().map(enumeration).collect(),
    })
}

fn field(field: &model::Field, is_proto3: bool) -> Field {
    let label = match Label::try_from(field.label()).unwrap_or(Label::Optional) {
        _ if field.proto3_optional() => Some(Label::Optional),
        Label::Optional | Label::Required if is_proto3 => None,
        label => Some(label),
    };
    let kind = match (&field.type_name, Type::try_from(field.kind()).unwrap_or(Type::Double)) {
        (Some(name), _) => FieldType::from_name(name),
        (None, Type::Message | Type::Enum | Type::Group) => FieldType::Named("(unnamed)".to_owned()),
        (None, scalar) => FieldType::Scalar(scalar),
    };
    Field {
        options: options::read(options::FIELD, field.options()),
        default: field.default_value.clone().filter(|_| !is_proto3),
        json_name: field.json_name.clone(),
        ..Field::new(label, kind, field.name(), field.number())
    }
}

fn extends(fields: &[model::Field], is_proto3: bool) -> Vec<Extend> {
    Extend::gather(fields.iter().map(|member| (member.extendee().to_owned(), field(member, is_proto3))).collect())
}

fn reserved(ranges: impl Iterator<Item = Range>, names: &[String]) -> Vec<Vec<Reserved>> {
    ranges.map(Reserved::Numbers).chain(names.iter().cloned().map(Reserved::Name)).map(|item| vec![item]).collect()
}

fn enumeration(item: &model::Enum) -> Enum {
    let constant = |value: &model::EnumValue| Constant {
        name: value.name().to_owned(),
        number: value.number(),
        options: options::read(options::ENUM_VALUE, value.options()),
    };
    let ranges = item.reserved_ranges.iter().map(|range| Range::new(range.start(), range.end()));
    Enum {
        visibility: None,
        name: item.name().to_owned(),
        reserved: reserved(ranges, &item.reserved_names),
        options: options::read(options::ENUM, item.options()),
        constants: item.values.iter().map(constant).collect(),
    }
}

fn service(service: &model::Service) -> Service {
    let method = |method: &model::Method| Method {
        name: method.name().to_owned(),
        request: Argument { stream: method.client_streaming(), message: method.input_type().to_owned() },
        response: Argument { stream: method.server_streaming(), message: method.output_type().to_owned() },
        options: options::read(options::METHOD, method.options()),
    };
    Service {
        name: service.name().to_owned(),
        options: options::read(options::SERVICE, service.options()),
        methods: service.methods.iter().map(method).collect(),
    }
}
