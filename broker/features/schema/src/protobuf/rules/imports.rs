//! The declarations that a file can see, and how `protoc` finds a type among them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checked, FILE, Rules, refusal, refuse_if};
use crate::protobuf::names::{Declared, Names, Source, Steps, join, outer, unknown_type};
use crate::protobuf::syntax::Message;

/// Serializers send no references for the files in these folders, and not all of them are built in.
const KNOWN_FOLDERS: [&str; 3] = ["google/protobuf/", "google/type/", "confluent/"];

type Sources<'a> = BTreeMap<&'a str, &'a Source>;

pub(super) struct Imports<'a> {
    for_types: Sources<'a>,
    for_options: Sources<'a>,
    /// The visible packages, and those around them.
    packages: BTreeSet<&'a str>,
    /// Whether an import has no text here, so that its options cannot be checked.
    pub(super) is_partial: bool,
}

impl<'a> Imports<'a> {
    pub(super) fn new(names: &Names<'a>, steps: &mut Steps) -> Checked<Self> {
        let file = &names.root.file;
        let paths: Vec<_> = file.imports.iter().chain(&file.public_imports).chain(&file.weak_imports).collect();
        let mut seen = BTreeSet::new();
        let mut is_partial = false;
        for path in paths.iter().copied().chain(&file.option_imports) {
            refuse_if(!seen.insert(path), FILE, format_args!("{path:?} is imported twice; remove one import"))?;
            if names.import(path).is_none() {
                let is_known = KNOWN_FOLDERS.iter().any(|folder| path.starts_with(folder));
                refuse_if(
                    !is_known,
                    FILE,
                    format_args!("the import {path:?} is unknown; add a reference of that name"),
                )?;
                is_partial = true;
            }
        }
        let for_types = with_public(names, paths, steps)?;
        let for_options = with_public(names, file.option_imports.iter().collect(), steps)?;
        let mut packages = BTreeSet::new();
        for source in for_types.values().copied().chain([names.root]) {
            let mut package = source.file.package.as_str();
            while packages.insert(package) {
                package = outer(package);
            }
        }
        Ok(Self { for_types, for_options, packages, is_partial })
    }

    /// Returns the imported files. The built-in source of a whole folder declares more than any of its files.
    pub(super) fn sources(&self) -> impl Iterator<Item = &'a Source> {
        self.for_types.values().copied().filter(|source| !source.name.ends_with('/'))
    }

    fn has_types_of(&self, source: &Source) -> bool {
        source.name.is_empty() || self.for_types.contains_key(&*source.name)
    }

    pub(super) fn has_options_of(&self, source: &Source) -> bool {
        self.has_types_of(source) || self.for_options.contains_key(&*source.name)
    }
}

/// Returns these files, and all that they pass on with `import public`.
fn with_public<'a>(names: &Names<'a>, mut paths: Vec<&'a String>, steps: &mut Steps) -> Checked<Sources<'a>> {
    let mut sources = Sources::new();
    while let Some(path) = paths.pop() {
        steps.add(1 + names.dependencies.len() / 16)?;
        if let Some(source) = names.import(path)
            && sources.insert(&source.name, source).is_none()
        {
            paths.extend(&source.file.public_imports);
        }
    }
    Ok(sources)
}

impl<'a> Rules<'a> {
    pub(super) fn find_type(&mut self, scope: &str, place: &str, name: &str) -> Checked<(String, Declared<'a>)> {
        self.steps.search(scope)?;
        let nearest = self.names.find_type(scope, name).ok_or_else(|| unknown_type(place, name))?;
        // Printing drops weak imports, and converters write full names without a leading dot.
        let (full, declared) = if self.is_generated { nearest } else { self.find_imported(scope, place, name)? };
        let is_usable = declared.is_exported || std::ptr::eq(declared.source, self.names.root);
        refuse_if(!is_usable, place, format_args!("{full} is local to its file; declare it with export"))?;
        Ok((full, declared))
    }

    /// The innermost scope that has the first part of the name must have the rest too.
    fn find_imported(&self, scope: &str, place: &str, name: &str) -> Checked<(String, Declared<'a>)> {
        let visible =
            |full: &str| self.names.find_type("", full).filter(|(_, it)| self.imports.has_types_of(it.source));
        let first = name.split('.').next().unwrap_or_default();
        let has_first = |scope: &str| {
            let full = join(scope, first);
            visible(&full).is_some() || (first != name && self.imports.packages.contains(&*full))
        };
        let mut home = scope;
        while !home.is_empty() && !has_first(home) {
            home = outer(home);
        }
        let full = join(home, name);
        visible(&full).ok_or_else(|| match self.names.find_type(scope, name) {
            Some((meant, it)) if self.imports.has_types_of(it.source) => {
                refusal(place, format_args!("{name} means {full} here, which does not exist; write .{meant}"))
            }
            Some((_, it)) => {
                refusal(place, format_args!("{name} is not imported; import it from {:?}", it.source.name))
            }
            None => unknown_type(place, name),
        })
    }

    pub(super) fn find_message(&mut self, scope: &str, place: &str, name: &str) -> Checked<(String, &'a Message)> {
        let (full, declared) = self.find_type(scope, place, name)?;
        let message =
            declared.message.ok_or_else(|| refusal(place, format_args!("{full} is an enum; use a message")))?;
        Ok((full, message))
    }
}
