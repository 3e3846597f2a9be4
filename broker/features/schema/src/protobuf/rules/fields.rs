//! The rules for fields and extensions.

use std::collections::BTreeMap;

use super::enums::starts_with_zero;
use super::options::{Target, fits_scalar};
use super::{Checked, FILE, Place, Rules, ranges, refusal, refuse_if};
use crate::protobuf::features::{self, Presence};
use crate::protobuf::names::{Declared, camel_case, join};
use crate::protobuf::number;
use crate::protobuf::syntax::{Extend, Extensions, Field, FieldType, Label, MAX_NUMBER, Message, Type, Value, flag};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Plain,
    InOneof,
    InMapEntry,
    Extension,
}

/// A field whose type has been found.
struct Typed<'a> {
    field: &'a Field,
    role: Role,
    /// A map is a repeated message.
    kind: Type,
    is_repeated: bool,
    is_map: bool,
    /// The named type of the field, or of a map's values.
    declared: Option<Declared<'a>>,
}

impl Typed<'_> {
    fn is_packable(&self) -> bool {
        self.is_repeated && !matches!(self.kind, Type::String | Type::Bytes | Type::Message)
    }
}

impl<'a> Rules<'a> {
    pub(super) fn field(&mut self, parent: &Place, field: &'a Field, role: Role) -> Checked {
        let place = self.declare(parent, Target::Field, &field.name, &field.options)?;
        let (is_map, value) =
            if let FieldType::Map(_, value) = &field.kind { (true, &**value) } else { (false, &field.kind) };
        refuse_if(is_map && role != Role::Plain, &place.name, "a map cannot stand here; wrap it in a message")?;
        let (kind, declared) = match value {
            FieldType::Scalar(scalar) => (*scalar, None),
            FieldType::Map(..) => return Err(refusal(&place.name, "a map cannot hold maps; wrap them in a message")),
            FieldType::Named(name) => {
                let (_, declared) = self.find_type(&parent.name, &place.name, name)?;
                (declared.message.map_or(Type::Enum, |_| Type::Message), Some(declared))
            }
        };
        let kind = if is_map { Type::Message } else { kind };
        let is_repeated = is_map || field.label == Some(Label::Repeated);
        let typed = Typed { field, role, kind, is_repeated, is_map, declared };
        self.enum_field(&place, &typed)?;
        self.default_value(&place, &typed)?;
        check_options(&place.name, &typed)?;
        if self.file.edition() > 0 && role != Role::InMapEntry {
            check_features(&place.name, &typed)?;
        }
        Ok(())
    }

    fn enum_field(&mut self, place: &Place, typed: &Typed<'_>) -> Checked {
        let Some(Declared { enumeration: Some(item), features, .. }) = typed.declared else { return Ok(()) };
        if features.closed_enums != Some(true) {
            return Ok(());
        }
        let needs_open = self.is_proto3() || is_implicit(place, typed);
        refuse_if(needs_open, &place.name, "proto3 and implicit presence need an open enum, and this one is closed")?;
        if typed.is_map {
            self.steps.add(item.constants.len())?;
            refuse_if(!starts_with_zero(item, true), &place.name, "the enum of a map must start with the number 0")?;
        }
        Ok(())
    }

    fn default_value(&mut self, place: &Place, typed: &Typed<'_>) -> Checked {
        let Some(text) = &typed.field.default else { return Ok(()) };
        let name = &place.name;
        let is_zero = self.is_proto3() || is_implicit(place, typed);
        refuse_if(is_zero, name, "proto3 and implicit presence allow no default; remove it")?;
        let is_single = !typed.is_repeated && typed.kind != Type::Message;
        refuse_if(!is_single, name, "repeated fields and messages have no default; remove it")?;
        let fits = match typed.declared.and_then(|declared| declared.enumeration) {
            Some(item) => {
                self.steps.add(item.constants.len())?;
                item.constants.iter().any(|constant| constant.name == *text)
            }
            None => matches!(typed.kind, Type::String | Type::Bytes) || fits_scalar(typed.kind, text),
        };
        refuse_if(!fits, name, format_args!("the default {text} is no value of {}; correct it", typed.field.kind))
    }

    pub(super) fn extend(&mut self, parent: &Place, extend: &'a Extend) -> Checked {
        let block = if parent.name.is_empty() { FILE } else { &parent.name };
        // Printing drops the groups of the block.
        let is_empty = extend.all_fields().next().is_none() && !self.is_generated;
        refuse_if(is_empty, block, format_args!("extend {} is empty; add a field", extend.message))?;
        let (full, message) = self.find_message(&parent.name, block, &extend.message)?;
        let is_options = full.starts_with("google.protobuf.") && full.ends_with("Options");
        refuse_if(
            self.is_proto3() && !is_options,
            block,
            format_args!("proto3 extends only options, not {full}; use an Any"),
        )?;
        self.steps.add(message.options.len())?;
        let is_set = message.is_message_set();
        for field in extend.all_fields() {
            self.field(parent, field, Role::Extension)?;
            let name = join(&parent.name, &field.name);
            let number = field.number;
            ranges::check_field_number(&name, number, if is_set || self.is_generated { i32::MAX } else { MAX_NUMBER })?;
            refuse_if(
                field.label == Some(Label::Required),
                &name,
                "an extension cannot be required; make it optional",
            )?;
            let is_renamed = field.json_name.as_ref().is_some_and(|json| *json != camel_case(&field.name));
            refuse_if(is_renamed, &name, "an extension has no json_name; remove it")?;
            let is_item = matches!(field.kind, FieldType::Named(_)) && field.label != Some(Label::Repeated);
            refuse_if(is_set && !is_item, &name, "the extension of a message set must be an optional message")?;
            let is_new = self.extension_numbers.insert((std::ptr::from_ref(message), number));
            refuse_if(!is_new, &name, format_args!("another extension of {full} has the number {number}; change one"))?;
            self.steps.add(message.extensions.iter().map(|it| it.ranges.len() + it.options.len()).sum())?;
            let has_number =
                |it: &&Extensions| it.ranges.iter().any(|&range| (range.first..=ranges::last(range)).contains(&number));
            match message.extensions.iter().find(has_number) {
                Some(statement) => check_declaration(&name, field, statement)?,
                // Releases of Protobuf keep adding ranges to `descriptor.proto`.
                None if full.starts_with("google.protobuf.") && number >= FIRST_DESCRIPTOR_EXTENSION => {}
                None => {
                    return Err(refusal(&name, format_args!("{full} has no extension range with {number}; add one")));
                }
            }
        }
        Ok(())
    }
}

const FIRST_DESCRIPTOR_EXTENSION: i32 = 990;

fn is_implicit(place: &Place, typed: &Typed<'_>) -> bool {
    place.features.presence == Presence::Implicit && typed.role == Role::Plain && !typed.is_repeated
}

/// A range that declares its extensions takes no others.
fn check_declaration(name: &str, field: &Field, range: &Extensions) -> Checked {
    let declarations = range.options.iter().filter(|option| option.name.text == "declaration");
    let mut declarations = declarations.flat_map(|option| option.value.items()).peekable();
    let declares = |declaration: &Value| {
        let text = |key| declaration.get(key).and_then(Value::scalar).unwrap_or_default();
        number::literal(text("number")) == Some(field.number.into())
            && text("full_name").strip_prefix('.') == Some(name)
            && text("type").ends_with(&field.kind.to_string())
            && (text("repeated") == "true") == (field.label == Some(Label::Repeated))
            && text("reserved") != "true"
    };
    let is_allowed = declarations.peek().is_none() || declarations.any(declares);
    refuse_if(!is_allowed, name, "no declaration of its range has this number, name, type and label; add one")
}

fn check_options(name: &str, typed: &Typed<'_>) -> Checked {
    let is_long = matches!(typed.kind, Type::Int64 | Type::Uint64 | Type::Sint64 | Type::Fixed64 | Type::Sfixed64);
    for option in typed.field.options.iter().filter(|option| !option.name.custom) {
        let (applies, users) = match (option.name.text.as_str(), option.value.scalar()) {
            ("packed", Some("true")) => (typed.is_packable(), "repeated numbers"),
            ("lazy" | "unverified_lazy", Some("true")) => (typed.kind == Type::Message, "messages"),
            ("jstype", Some("JS_STRING" | "JS_NUMBER")) => (is_long, "64-bit integers"),
            _ => continue,
        };
        refuse_if(!applies, name, format_args!("the option {} is only for {users}; remove it", option.name.text))?;
    }
    Ok(())
}

fn check_features(name: &str, typed: &Typed<'_>) -> Checked {
    let has_text = match &typed.field.kind {
        FieldType::Map(key, value) => *key == Type::String || **value == FieldType::Scalar(Type::String),
        _ => typed.kind == Type::String,
    };
    for (feature, value) in features::stated(&typed.field.options) {
        let applies = match (feature, value) {
            ("field_presence", "IMPLICIT") if typed.kind == Type::Message => false,
            ("field_presence", _) => typed.role == Role::Plain && !typed.is_repeated,
            ("repeated_field_encoding", "PACKED") => typed.is_packable(),
            ("repeated_field_encoding", _) => typed.is_repeated,
            ("utf8_validation", _) => has_text,
            ("message_encoding", _) => typed.kind == Type::Message && !typed.is_map,
            _ => true,
        };
        refuse_if(
            !applies,
            name,
            format_args!("features.{feature} = {value} does not apply to such a field; remove it"),
        )?;
    }
    Ok(())
}

pub(super) fn check_json_names(place: &Place, message: &Message) -> Checked {
    if flag(&message.options, "deprecated_legacy_json_field_conflicts") == Some(true) {
        return Ok(());
    }
    for uses_custom in [false, true] {
        let mut seen = BTreeMap::new();
        for field in message.all_fields() {
            let default = camel_case(&field.name);
            let custom = field.json_name.clone().filter(|custom| uses_custom && *custom != default);
            let is_custom = custom.is_some();
            let json = custom.unwrap_or(default);
            let wrong = |problem: &str| Err(refusal(&join(&place.name, &field.name), problem));
            if json.starts_with('[') && json.ends_with(']') {
                return wrong("a JSON name in brackets stands for an extension; remove them");
            }
            if let Some((other, is_other_custom)) = seen.insert(json, (&field.name, is_custom))
                && (place.features.unique_json_names || (is_custom && is_other_custom))
            {
                return wrong(&format!("{other} has the same JSON name; rename one"));
            }
        }
    }
    Ok(())
}
