//! Decides whether one schema can read what another wrote, with the verdicts of Confluent's registry.
//!
//! Messages are matched by name, and fields by number. Enums, groups, extensions, services and options do not matter.
//! The features of an edition count as the labels and encodings that they stand for.

use std::collections::{BTreeMap, BTreeSet};

use super::features::{Features, Presence};
use super::names::{Declared, Names, Steps, join};
use super::syntax::{Field, FieldType, Label, Message, Oneof, Type, label_name};
use crate::InvalidSchema;

const MAX_PROBLEMS: usize = 100;

type Done = Result<(), InvalidSchema>;

pub(super) fn problems<'a>(reader: &'a Names<'a>, writer: &'a Names<'a>) -> Result<Vec<String>, InvalidSchema> {
    let mut check = Check {
        reader,
        writer,
        pending: Vec::new(),
        seen: BTreeSet::new(),
        steps: Steps::default(),
        problems: Vec::new(),
    };
    let read = &reader.root.file;
    let written = &writer.root.file;
    if read.package != written.package {
        check.report(|| {
            format!("the reader's package is {:?}, and the writer's is {:?}", read.package, written.package)
        });
    }
    let packages = Scopes { reader: read.package.clone(), writer: written.package.clone() };
    check.match_messages(&packages, &read.messages, &written.messages);
    // A list of pending pairs, because a chain of fields can be far longer than the stack allows.
    while let Some((scopes, read, written)) = check.pending.pop() {
        check.message(&scopes, read, written)?;
    }
    Ok(check.problems)
}

/// The full names of the two messages being compared.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Scopes {
    reader: String,
    writer: String,
}

struct Check<'a> {
    reader: &'a Names<'a>,
    writer: &'a Names<'a>,
    pending: Vec<(Scopes, &'a Message, &'a Message)>,
    seen: BTreeSet<Scopes>,
    steps: Steps,
    problems: Vec<String>,
}

/// What matters about a field's type.
enum Shape<'a> {
    /// Scalars with the same representative can replace each other.
    Scalar(Type),
    Map(Type, FieldType),
    Message(String, Declared<'a>),
    Unknown(String),
}

impl<'a> Check<'a> {
    fn report(&mut self, problem: impl FnOnce() -> String) {
        if self.problems.len() < MAX_PROBLEMS {
            self.problems.push(problem());
        }
    }

    fn match_messages(&mut self, outer: &Scopes, read: &'a [Message], written: &'a [Message]) {
        let read = index(read, |message| &message.name);
        for (name, written) in index(written, |message| &message.name).into_iter().rev() {
            let scopes = Scopes { reader: join(&outer.reader, name), writer: join(&outer.writer, name) };
            match read.get(name) {
                Some(read) => self.compare_later(scopes, read, written),
                None if written.is_map_entry() => {}
                None => self.report(|| format!("the reader lacks the writer's message {}", scopes.writer)),
            }
        }
    }

    fn compare_later(&mut self, scopes: Scopes, read: &'a Message, written: &'a Message) {
        if self.seen.insert(scopes.clone()) {
            self.pending.push((scopes, read, written));
        }
    }

    fn message(&mut self, scopes: &Scopes, read: &'a Message, written: &'a Message) -> Done {
        self.steps.add(member_count(read) + member_count(written))?;
        let mut written_fields = by_number(&written.fields);
        self.moves_into_oneofs(scopes, read, written, &mut written_fields);
        let written_oneofs = index(&written.oneofs, |oneof| &oneof.name);
        for (name, read) in index(&read.oneofs, |oneof| &oneof.name) {
            if let Some(written) = written_oneofs.get(name) {
                self.oneof(scopes, read, written)?;
            }
        }
        for (number, read) in by_number(&read.fields) {
            match written_fields.remove(&number) {
                Some(written) => self.field(scopes, read, written)?,
                None if label(self.reader, &scopes.reader, read) == Some(Label::Required) => {
                    self.report(|| format!("{}: the reader requires it, and the writer lacks it", place(scopes, read)));
                }
                None => {}
            }
        }
        written_fields.retain(|_, field| label(self.writer, &scopes.writer, field) == Some(Label::Required));
        for written in written_fields.into_values() {
            self.report(|| format!("{}: the writer requires it, and the reader lacks it", place(scopes, written)));
        }
        self.match_messages(scopes, &read.messages, &written.messages);
        Ok(())
    }

    /// Takes the fields that the reader has in oneofs out of `plain`. Confluent does not compare their types.
    fn moves_into_oneofs(&mut self, scopes: &Scopes, read: &Message, written: &Message, plain: &mut Fields<'_>) {
        let in_oneofs: BTreeSet<_> =
            written.oneofs.iter().flat_map(|oneof| &oneof.fields).map(|field| field.number).collect();
        for oneof in &read.oneofs {
            let (moved, others): (Vec<_>, Vec<_>) =
                oneof.fields.iter().partition(|field| plain.remove(&field.number).is_some());
            let rival = moved.get(1).or_else(|| others.iter().find(|field| in_oneofs.contains(&field.number)));
            if let (Some(field), Some(rival)) = (moved.first(), rival) {
                self.report(|| {
                    let place = place(scopes, field);
                    let rival = &rival.name;
                    let oneof = &oneof.name;
                    format!(
                        "{place}: the writer can set it together with {rival}, and the reader's oneof {oneof} keeps one"
                    )
                });
            }
        }
    }

    fn oneof(&mut self, scopes: &Scopes, read: &Oneof, written: &Oneof) -> Done {
        let read_fields = by_number(&read.fields);
        for (number, field) in by_number(&written.fields) {
            match read_fields.get(&number) {
                Some(read) => self.field(scopes, read, field)?,
                None => self.report(|| {
                    format!(
                        "{}: the writer has it in oneof {}, and the reader does not",
                        place(scopes, field),
                        read.name
                    )
                }),
            }
        }
        Ok(())
    }

    fn field(&mut self, scopes: &Scopes, read: &Field, written: &Field) -> Done {
        let (read_shape, written_shape) = self.shapes(scopes, &read.kind, &written.kind)?;
        let is_number = matches!(read_shape, Shape::Scalar(scalar) if scalar != Type::Bytes);
        let is_message = matches!(read_shape, Shape::Message(..));
        let read_encoding = message_encoding(self.reader, &scopes.reader, read);
        let written_encoding = message_encoding(self.writer, &scopes.writer, written);
        let differ = |reader: &dyn std::fmt::Display, writer: &dyn std::fmt::Display| {
            format!("{}: it is {reader} for the reader, and {writer} for the writer", place(scopes, read))
        };
        if !self.same_shape(scopes, read_shape, written_shape)? {
            self.report(|| differ(&read.kind, &written.kind));
        } else if is_message && read_encoding != written_encoding {
            self.report(|| differ(&read_encoding, &written_encoding));
        } else if let Some(reader) = label(self.reader, &scopes.reader, read)
            && let Some(writer) = label(self.writer, &scopes.writer, written)
            && is_number
            && reader != writer
        {
            self.report(|| differ(&label_name(reader), &label_name(writer)));
        }
        Ok(())
    }

    fn same_shape(
        &mut self,
        scopes: &Scopes,
        mut read: Shape<'a>,
        mut written: Shape<'a>,
    ) -> Result<bool, InvalidSchema> {
        while let (Shape::Map(read_key, read_value), Shape::Map(written_key, written_value)) = (&read, &written) {
            if read_key != written_key {
                return Ok(false);
            }
            (read, written) = self.shapes(scopes, read_value, written_value)?;
        }
        Ok(match (read, written) {
            (Shape::Scalar(read), Shape::Scalar(written)) => read == written,
            (Shape::Message(reader, read), Shape::Message(writer, written)) => {
                self.same_message(Scopes { reader, writer }, read, written)
            }
            (Shape::Unknown(read), Shape::Unknown(written)) => read == written,
            _ => false,
        })
    }

    /// Two message types match if they have the same name within their packages. Their fields must then match too.
    fn same_message(&mut self, scopes: Scopes, read: Declared<'a>, written: Declared<'a>) -> bool {
        let is_same = local_name(&scopes.reader, read) == local_name(&scopes.writer, written);
        // Both sides share the built-in files.
        let is_shared = std::ptr::eq(read.source, written.source);
        if let (Some(read), Some(written)) = (read.message, written.message)
            && is_same
            && !is_shared
        {
            self.compare_later(scopes, read, written);
        }
        is_same
    }

    fn shapes(
        &mut self,
        scopes: &Scopes,
        read: &FieldType,
        written: &FieldType,
    ) -> Result<(Shape<'a>, Shape<'a>), InvalidSchema> {
        let read_shape = shape(self.reader, &scopes.reader, read, &mut self.steps)?;
        let written_shape = shape(self.writer, &scopes.writer, written, &mut self.steps)?;
        Ok(match (read_shape, written_shape) {
            // If one side does not know the message, only the spelling can be compared.
            (Shape::Message(..), unknown @ Shape::Unknown(_)) => (Shape::Unknown(read.to_string()), unknown),
            (unknown @ Shape::Unknown(_), Shape::Message(..)) => (unknown, Shape::Unknown(written.to_string())),
            shapes => shapes,
        })
    }
}

/// Returns the features of a field, if the file of its message can have any.
fn features(names: &Names<'_>, message: &str, field: &Field) -> Option<Features> {
    let (_, declared) = names.find_type("", message)?;
    let file = &declared.source.file;
    (file.syntax.is_none() || file.edition() > 0).then(|| declared.features.with(&field.options))
}

fn label(names: &Names<'_>, message: &str, field: &Field) -> Option<Label> {
    match (field.label, features(names, message, field).map(|features| features.presence)) {
        (_, Some(Presence::Required)) => Some(Label::Required),
        (None, Some(Presence::Explicit)) => Some(Label::Optional),
        (label, _) => label,
    }
}

fn message_encoding(names: &Names<'_>, message: &str, field: &Field) -> &'static str {
    if features(names, message, field).is_some_and(|features| features.delimited) {
        "delimited"
    } else {
        "length-prefixed"
    }
}

fn shape<'a>(names: &Names<'a>, scope: &str, kind: &FieldType, steps: &mut Steps) -> Result<Shape<'a>, InvalidSchema> {
    steps.add(1)?;
    let name = match kind {
        FieldType::Scalar(scalar) => return Ok(Shape::Scalar(representative(*scalar))),
        FieldType::Map(key, value) => return Ok(Shape::Map(representative(*key), (**value).clone())),
        FieldType::Named(name) => name,
    };
    steps.search(scope)?;
    let Some((full, declared)) = names.find_type(scope, name) else { return Ok(Shape::Unknown(name.clone())) };
    steps.add(declared.message.map_or(0, |message| message.options.len()))?;
    let entry = declared.map_entry();
    steps.add(entry.map_or(0, |entry| entry.fields.len()))?;
    match entry.and_then(Message::map_type) {
        Some(map) => shape(names, scope, &map, steps),
        None if declared.message.is_some() => Ok(Shape::Message(full, declared)),
        None => Ok(Shape::Scalar(representative(Type::Enum))),
    }
}

fn representative(scalar: Type) -> Type {
    match scalar {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}

fn local_name<'n>(full: &'n str, declared: Declared<'_>) -> &'n str {
    full.strip_prefix(&declared.source.file.package).and_then(|rest| rest.strip_prefix('.')).unwrap_or(full)
}

fn place(scopes: &Scopes, field: &Field) -> String {
    format!("field {} ({}) of message {}", field.name, field.number, scopes.reader)
}

fn member_count(message: &Message) -> usize {
    let in_oneofs: usize = message.oneofs.iter().map(|oneof| 1 + oneof.fields.len()).sum();
    message.fields.len() + message.messages.len() + in_oneofs
}

type Fields<'a> = BTreeMap<i32, &'a Field>;

fn by_number(fields: &[Field]) -> Fields<'_> {
    index(fields, |field| field.number)
}

/// The last of several items with one key wins.
fn index<'a, T, K: Ord>(items: &'a [T], key: impl Fn(&'a T) -> K) -> BTreeMap<K, &'a T> {
    let mut index = BTreeMap::new();
    index.extend(items.iter().map(|item| (key(item), item)));
    index
}
