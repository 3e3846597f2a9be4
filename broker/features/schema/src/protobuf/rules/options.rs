//! Checks options against their declarations.

use std::collections::BTreeSet;

use super::{Checked, Rules, editions, refusal, refuse_if};
use crate::protobuf::names::outer;
use crate::protobuf::number;
use crate::protobuf::syntax::{Field, FieldType, Label, Message, Setting, Type, Value, with_groups};

/// What has options. `descriptor.proto` declares those of `File` in `FileOptions`, and so on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Target {
    File,
    Message,
    Field,
    Oneof,
    ExtensionRange,
    Enum,
    EnumValue,
    Service,
    Method,
}

impl Target {
    /// Returns its name in the option `targets`.
    fn constant(self) -> String {
        match self {
            Self::ExtensionRange => "TARGET_TYPE_EXTENSION_RANGE".to_owned(),
            Self::EnumValue => "TARGET_TYPE_ENUM_ENTRY".to_owned(),
            _ => format!("TARGET_TYPE_{self:?}").to_ascii_uppercase(),
        }
    }
}

/// The built-in `descriptor.proto` is older than these options, or than their values.
const NEWER_OPTIONS: [&str; 2] = ["feature_support", "edition_defaults"];

/// Where an option stands.
struct Site<'s> {
    scope: &'s str,
    target: Target,
    /// Names the declaration and the option in a refusal.
    place: String,
}

/// A field that an option sets, and the scope that declares it.
struct Member<'a> {
    scope: String,
    field: &'a Field,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Notation {
    Statement,
    /// Between braces, which allow more spellings.
    TextFormat,
}

impl<'a> Rules<'a> {
    pub(super) fn options(&mut self, scope: &str, place: &str, target: Target, options: &[Setting]) -> Checked {
        if self.file.edition() > 0 {
            editions::check_options(self.file.edition(), place, target, options)?;
        }
        let mut assigned = BTreeSet::new();
        for option in options {
            let site = Site { scope, target, place: format!("{place}, option {}", option.name.text) };
            let builtin = option.name.text.split('.').next().filter(|_| !option.name.custom).unwrap_or_default();
            if builtin == "features" {
                // Confluent prints an edition as a file without a syntax.
                let is_allowed = self.file.edition() > 0 || (self.file.syntax.is_none() && option.name.text == builtin);
                refuse_if(!is_allowed, &site.place, "only editions have features; remove it, or use an edition")?;
                if option.path.first().map_or(matches!(option.value, Value::Map(_)), |part| !part.custom) {
                    continue;
                }
            }
            if !NEWER_OPTIONS.contains(&builtin) {
                self.option(&site, option, &mut assigned)?;
            }
        }
        Ok(())
    }

    /// `assigned` holds the field numbers that lead to each value set so far.
    fn option(&mut self, site: &Site<'_>, option: &Setting, assigned: &mut BTreeSet<Vec<i32>>) -> Checked {
        let mut owner = format!("google.protobuf.{:?}Options", site.target);
        let mut numbers = Vec::new();
        for part in std::iter::once(&option.name).chain(&option.path) {
            let member = if part.custom {
                self.extension(site, site.scope, &owner, &part.text)?
            } else {
                Some(self.member(site, &owner, &part.text)?)
            };
            let Some(Member { scope, field }) = member else { return Ok(()) };
            numbers.push(field.number);
            self.steps.add(numbers.len() + field.options.len())?;
            check_target(site, field)?;
            let is_new = assigned.insert(numbers.clone());
            if numbers.len() > option.path.len() {
                refuse_if(!is_new && !is_repeated(field), &site.place, "it is set twice; remove one")?;
                // Confluent prints and merges the values of messages and lists without regard to their types.
                if self.is_generated && option.value.scalar().is_none() {
                    return Ok(());
                }
                return self.value(site, &scope, &field.kind, &option.value, Notation::Statement);
            }
            let inner = self.names.find_type(&scope, &field.kind.to_string()).filter(|_| !is_repeated(field));
            let problem =
                || refusal(&site.place, format_args!("{} is no single message; set it as a whole", field.name));
            (owner, _) = inner.ok_or_else(problem)?;
        }
        Ok(())
    }

    fn member(&mut self, site: &Site<'_>, owner: &str, name: &str) -> Checked<Member<'a>> {
        let message = self.names.find_type("", owner).and_then(|(_, declared)| declared.message);
        self.steps.add(1 + message.map_or(0, |message| message.all_fields().count() / 16))?;
        let field = message.and_then(|message| message.all_fields().find(|field| is_called(field, name)));
        let field =
            field.ok_or_else(|| refusal(&site.place, format_args!("{owner} has no field {name}; correct the name")))?;
        Ok(Member { scope: owner.to_owned(), field })
    }

    /// Returns `None` for an extension that may be in an import whose text the registry lacks.
    fn extension(&mut self, site: &Site<'_>, mut scope: &str, owner: &str, name: &str) -> Checked<Option<Member<'a>>> {
        loop {
            self.steps.search(scope)?;
            let Some((full, found)) = self.names.find_extension(scope, name) else { break };
            // Converters use Confluent's options without importing them.
            if self.imports.has_options_of(found.source) || self.is_generated || outer(&full) == "confluent" {
                let fits =
                    self.names.find_type(outer(&full), found.extendee).is_some_and(|(extendee, _)| extendee == owner);
                refuse_if(!fits, &site.place, format_args!("{full} extends {}, not {owner}; move it", found.extendee))?;
                return Ok(Some(Member { scope: outer(&full).to_owned(), field: found.field }));
            }
            if scope.is_empty() {
                break;
            }
            scope = outer(scope);
        }
        refuse_if(
            !self.imports.is_partial,
            &site.place,
            format_args!("{name} is unknown; import the file that declares it"),
        )?;
        Ok(None)
    }

    fn value(&mut self, site: &Site<'_>, scope: &str, kind: &FieldType, value: &Value, notation: Notation) -> Checked {
        let fits = match (kind, value) {
            (FieldType::Scalar(Type::String | Type::Bytes), _) => matches!(value, Value::Text(_)),
            (FieldType::Scalar(scalar), Value::Word(word) | Value::Number(word)) => {
                fits_scalar(*scalar, word) || (notation == Notation::TextFormat && fits_text_format(*scalar, word))
            }
            (FieldType::Map(key, item), Value::Map(entries)) => {
                for (name, value) in entries {
                    let key = FieldType::Scalar(*key);
                    self.value(site, scope, if name == "key" { &key } else { item }, value, Notation::TextFormat)?;
                }
                entries.iter().all(|(name, _)| name == "key" || name == "value")
            }
            (FieldType::Named(name), _) => {
                self.steps.search(scope)?;
                // A stored reference can name a type that does not exist.
                let Some((full, declared)) = self.names.find_type(scope, name) else { return Ok(()) };
                match (declared.message, declared.enumeration, value) {
                    (Some(message), _, Value::Map(entries)) => return self.entries(site, &full, message, entries),
                    (_, Some(item), Value::Word(word)) => {
                        self.steps.add(item.constants.len() / 16)?;
                        item.constants.iter().any(|constant| constant.name == *word)
                    }
                    (_, Some(_), Value::Number(word)) => {
                        notation == Notation::TextFormat && fits_scalar(Type::Int32, word)
                    }
                    _ => false,
                }
            }
            _ => false,
        };
        refuse_if(!fits, &site.place, format_args!("expected a value of the type {kind}"))
    }

    fn entries(&mut self, site: &Site<'_>, owner: &str, message: &Message, entries: &[(String, Value)]) -> Checked {
        let mut present = BTreeSet::new();
        for (key, value) in entries {
            let member = match key.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
                // The content of an `Any` and the item of a message set go by the name of their type.
                Some(name) if name.contains('/') || self.names.find_type(owner, name).is_some() => {
                    let kind = FieldType::Named(name.rsplit('/').next().unwrap_or(name).to_owned());
                    self.value(site, owner, &kind, value, Notation::TextFormat)?;
                    None
                }
                Some(name) => self.extension(site, outer(owner), owner, name)?,
                None => Some(self.member(site, owner, key)?),
            };
            let Some(Member { scope, field }) = member else { continue };
            present.insert(field.number);
            let is_surplus = matches!(value, Value::List(_)) && !is_repeated(field);
            refuse_if(is_surplus, &site.place, format_args!("{key} is not repeated; give it one value"))?;
            for item in value.items() {
                self.value(site, &scope, &field.kind, item, Notation::TextFormat)?;
            }
        }
        self.steps.add((message.all_fields().count() + message.oneofs.len()) / 16)?;
        for field in message.all_fields().filter(|field| field.label == Some(Label::Required)) {
            refuse_if(
                !present.contains(&field.number),
                &site.place,
                format_args!("{} is required; set it", field.name),
            )?;
        }
        for oneof in &message.oneofs {
            let set = with_groups(&oneof.fields, &oneof.groups).filter(|field| present.contains(&field.number));
            refuse_if(
                set.count() > 1,
                &site.place,
                format_args!("several fields of {} are set; keep one", oneof.name),
            )?;
        }
        Ok(())
    }
}

/// A group also goes by the name of its type.
fn is_called(field: &Field, name: &str) -> bool {
    field.name == name || (field.name.eq_ignore_ascii_case(name) && field.kind.to_string().ends_with(name))
}

fn is_repeated(field: &Field) -> bool {
    field.label == Some(Label::Repeated) || matches!(field.kind, FieldType::Map(..))
}

fn check_target(site: &Site<'_>, field: &Field) -> Checked {
    let options = field.options.iter().filter(|option| !option.name.custom && option.name.text == "targets");
    let targets: Vec<_> = options.flat_map(|option| option.value.items()).filter_map(Value::scalar).collect();
    let fits = targets.is_empty() || targets.contains(&site.target.constant().as_str());
    refuse_if(!fits, &site.place, format_args!("{} is only for {}; move it", field.name, targets.join(", ")))
}

/// Returns whether a word is a number or a boolean of this type.
pub(super) fn fits_scalar(scalar: Type, word: &str) -> bool {
    let integer = number::literal(word);
    let unsigned = word.strip_prefix('-').unwrap_or(word);
    match scalar {
        Type::Bool => matches!(word, "true" | "false"),
        Type::Float | Type::Double => {
            let is_decimal =
                unsigned.starts_with(|first| matches!(first, '0'..='9' | '.')) && word.parse::<f64>().is_ok();
            integer.is_some() || is_decimal || matches!(unsigned, "inf" | "nan")
        }
        Type::Int32 | Type::Sint32 | Type::Sfixed32 => integer.is_some_and(|it| i32::try_from(it).is_ok()),
        Type::Int64 | Type::Sint64 | Type::Sfixed64 => integer.is_some_and(|it| i64::try_from(it).is_ok()),
        Type::Uint32 | Type::Fixed32 => unsigned == word && integer.is_some_and(|it| u32::try_from(it).is_ok()),
        Type::Uint64 | Type::Fixed64 => unsigned == word && integer.is_some_and(|it| u64::try_from(it).is_ok()),
        Type::String | Type::Bytes | Type::Enum | Type::Message | Type::Group => false,
    }
}

fn fits_text_format(scalar: Type, word: &str) -> bool {
    match scalar {
        Type::Bool => matches!(word, "True" | "False" | "t" | "f" | "0" | "1"),
        Type::Float | Type::Double => word.parse::<f64>().is_ok(),
        _ => false,
    }
}
