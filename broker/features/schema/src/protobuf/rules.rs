//! What `protoc` demands of a file beyond its grammar. Only new schemas are checked.
//!
//! Confluent's serializers and converters send some forms that `protoc` refuses. Each exception for them has a comment.

mod editions;
mod enums;
mod fields;
mod imports;
mod options;
mod ranges;

use std::collections::BTreeSet;
use std::fmt::Display;

use self::editions::Case;
use self::fields::Role;
use self::imports::Imports;
use self::options::Target;
use self::ranges::Taken;
use super::features::Features;
use super::names::{Names, Steps, camel_case, join, outer};
use super::syntax::{Enum, Extend, FieldType, File, MAX_NUMBER, Message, Service, Setting, Syntax, with_groups};
use crate::InvalidSchema;

type Checked<T = ()> = Result<T, InvalidSchema>;

/// Stands for the file in a refusal.
const FILE: &str = "the file";

pub(super) fn check<'a>(names: &'a Names<'a>, is_generated: bool) -> Checked {
    let file = &names.root.file;
    if let Some(mistake) = &file.tolerated {
        return Err(mistake.clone());
    }
    let mut steps = Steps::default();
    let imports = Imports::new(names, &mut steps)?;
    Rules { names, file, imports, is_generated, extension_numbers: BTreeSet::new(), steps }.top_level()
}

struct Rules<'a> {
    names: &'a Names<'a>,
    file: &'a File,
    imports: Imports<'a>,
    is_generated: bool,
    /// The extended messages, with the numbers that this file has used.
    extension_numbers: BTreeSet<(*const Message, i32)>,
    steps: Steps,
}

/// A declaration, by its full name.
struct Place {
    name: String,
    features: Features,
}

fn refusal(place: &str, problem: impl Display) -> InvalidSchema {
    InvalidSchema(format!("{place}: {problem}"))
}

fn refuse_if(is_wrong: bool, place: &str, problem: impl Display) -> Checked {
    if is_wrong { Err(refusal(place, problem)) } else { Ok(()) }
}

impl<'a> Rules<'a> {
    fn top_level(&mut self) -> Checked {
        let file = self.file;
        let place = Place { name: file.package.clone(), features: Features::of(file) };
        if !file.package.is_empty() {
            file.package.split('.').try_for_each(|part| check_name(&place, part, Case::Lower))?;
        }
        self.options(&file.package, FILE, Target::File, &file.options)?;
        let own = unique(&place, top_level_names(file))?;
        for source in self.imports.sources().filter(|source| source.file.package == file.package) {
            if let Some(name) = top_level_names(&source.file).find(|name| own.contains(name)) {
                let problem = format!("{:?} declares it too; rename or remove one", source.name);
                return Err(refusal(&join(&file.package, name), problem));
            }
        }
        file.all_messages().try_for_each(|message| self.message(&place, message))?;
        file.enums.iter().try_for_each(|item| self.enumeration(&place, item))?;
        file.extends.iter().try_for_each(|extend| self.extend(&place, extend))?;
        file.services.iter().try_for_each(|service| self.service(&place, service))
    }

    /// Checks what every declaration has: a name and options.
    fn declare(&mut self, parent: &Place, target: Target, name: &str, options: &[Setting]) -> Checked<Place> {
        let place = Place { name: join(&parent.name, name), features: parent.features.with(options) };
        self.options(&parent.name, &place.name, target, options)?;
        check_name(&place, name, Case::of(target))?;
        Ok(place)
    }

    fn message(&mut self, parent: &Place, message: &'a Message) -> Checked {
        let place = self.declare(parent, Target::Message, &message.name, &message.options)?;
        self.members(&place, message)?;
        for nested in message.all_messages() {
            self.message(&place, nested)?;
        }
        Ok(())
    }

    fn members(&mut self, place: &Place, message: &'a Message) -> Checked {
        let maps = message.fields.iter().filter(|field| matches!(field.kind, FieldType::Map(..)));
        let entries: Vec<_> = maps.map(|field| camel_case(&format!("_{}_entry", field.name))).collect();
        let names = declared_names(message.all_messages(), &message.enums, &message.extends)
            .chain(message.all_fields().map(|field| &field.name))
            .chain(message.oneofs.iter().map(|oneof| &oneof.name));
        unique(place, names.chain(&entries))?;
        self.numbers(place, message)?;
        fields::check_json_names(place, message)?;
        editions::check_exports(place, message, outer(&place.name) == self.file.package)?;
        // Confluent prints the entry of a map as a message.
        let role = if message.is_map_entry() { Role::InMapEntry } else { Role::Plain };
        let is_incomplete = role == Role::InMapEntry && message.map_type().is_none();
        refuse_if(is_incomplete, &place.name, "the map entry lacks a valid key or value; use a map field")?;
        for field in with_groups(&message.fields, &message.groups) {
            self.field(place, field, role)?;
        }
        for oneof in &message.oneofs {
            let Place { name, features } = self.declare(place, Target::Oneof, &oneof.name, &oneof.options)?;
            refuse_if(oneof.fields.is_empty() && oneof.groups.is_empty(), &name, "the oneof is empty; add a field")?;
            let parent = Place { name: place.name.clone(), features };
            for field in with_groups(&oneof.fields, &oneof.groups) {
                self.field(&parent, field, Role::InOneof)?;
            }
        }
        for statement in &message.extensions {
            self.options(outer(&place.name), &place.name, Target::ExtensionRange, &statement.options)?;
        }
        message.enums.iter().try_for_each(|item| self.enumeration(place, item))?;
        message.extends.iter().try_for_each(|extend| self.extend(place, extend))
    }

    fn numbers(&self, place: &Place, message: &Message) -> Checked {
        let is_set = message.is_message_set();
        let is_extendable = is_set || !message.extensions.is_empty();
        refuse_if(is_extendable && self.is_proto3(), &place.name, "proto3 has no extension ranges; use an Any")?;
        let mut taken = Taken::reserved(&place.name, &message.reserved, 1)?;
        for &range in message.extensions.iter().flat_map(|statement| &statement.ranges) {
            // The text of a descriptor does not say which messages are sets.
            let is_high = range.first.max(range.last()) > MAX_NUMBER && !is_set && !self.is_generated;
            refuse_if(is_high, &place.name, format_args!("extension numbers end at {MAX_NUMBER}; use max"))?;
            taken.add_range(&place.name, range, 1, "an extension range")?;
        }
        for field in message.all_fields() {
            let name = join(&place.name, &field.name);
            refuse_if(is_set, &name, "a message set has only extensions; remove the field")?;
            ranges::check_field_number(&name, field.number, MAX_NUMBER)?;
            taken.check_free(&name, &field.name, field.number)?;
            taken.add_field(field);
        }
        Ok(())
    }

    fn service(&mut self, parent: &Place, service: &Service) -> Checked {
        let place = self.declare(parent, Target::Service, &service.name, &service.options)?;
        unique(&place, service.methods.iter().map(|method| &method.name))?;
        for method in &service.methods {
            let method_place = self.declare(&place, Target::Method, &method.name, &method.options)?;
            for argument in [&method.request, &method.response] {
                self.find_message(&parent.name, &method_place.name, &argument.message)?;
            }
        }
        Ok(())
    }

    fn is_proto3(&self) -> bool {
        self.file.syntax == Some(Syntax::Proto3)
    }
}

fn check_name(place: &Place, name: &str, case: Case) -> Checked {
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    refuse_if(!is_valid, &place.name, "the name is not valid; use a letter, and then letters, digits and underscores")?;
    case.check(place, name)
}

fn top_level_names(file: &File) -> impl Iterator<Item = &String> {
    let services = file.services.iter().map(|service| &service.name);
    declared_names(file.all_messages(), &file.enums, &file.extends).chain(services)
}

fn declared_names<'a>(
    messages: impl Iterator<Item = &'a Message>,
    enums: &'a [Enum],
    extends: &'a [Extend],
) -> std::vec::IntoIter<&'a String> {
    let mut names: Vec<_> = messages.map(|message| &message.name).collect();
    names.extend(enums.iter().map(|item| &item.name));
    names.extend(enums.iter().flat_map(|item| &item.constants).map(|constant| &constant.name));
    names.extend(extends.iter().flat_map(Extend::all_fields).map(|field| &field.name));
    names.into_iter()
}

fn unique<'a>(scope: &Place, mut names: impl Iterator<Item = &'a String>) -> Checked<BTreeSet<&'a String>> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(refusal(
            &join(&scope.name, name),
            "the name is declared twice in its scope, which includes the constants of enums; rename or remove one",
        )),
        None => Ok(seen),
    }
}
