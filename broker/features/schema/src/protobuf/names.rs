//! Finds what a name refers to.
//!
//! As in Confluent's registry, a file sees the declarations of all its references and of all built-in files, whether it
//! imports them or not.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::builtin;
use super::features::Features;
use super::syntax::{Enum, Extend, Field, File, Message};
use crate::InvalidSchema;
use crate::limits::MAX_STEPS;

/// The full name of a declaration, with its package.
pub(super) const MAX_NAME_BYTES: usize = 1024;
/// The full names of a schema and its references together.
const MAX_TOTAL_NAME_BYTES: usize = 16 << 20;

/// A file, and the name that imports it.
pub(super) struct Source {
    pub(super) name: String,
    pub(super) file: File,
}

#[derive(Clone, Copy)]
pub(super) struct Declared<'a> {
    pub(super) source: &'a Source,
    /// `None` for an enum.
    pub(super) message: Option<&'a Message>,
    pub(super) enumeration: Option<&'a Enum>,
    /// Those of the file, with the type's own.
    pub(super) features: Features,
    pub(super) is_exported: bool,
}

/// A field of an `extend` block.
#[derive(Clone, Copy)]
pub(super) struct Extension<'a> {
    pub(super) source: &'a Source,
    pub(super) extendee: &'a str,
    pub(super) field: &'a Field,
}

impl<'a> Declared<'a> {
    pub(super) fn map_entry(self) -> Option<&'a Message> {
        self.message.filter(|message| message.is_map_entry())
    }
}

pub(super) struct Names<'a> {
    pub(super) root: &'a Source,
    pub(super) dependencies: &'a [Source],
    table: Table<'a>,
}

static BUILT_IN: LazyLock<Table<'static>> = LazyLock::new(|| Table::new(builtin::sources().iter()).unwrap_or_default());

impl<'a> Names<'a> {
    pub(super) fn new(root: &'a Source, dependencies: &'a [Source]) -> Result<Self, InvalidSchema> {
        Ok(Self { root, dependencies, table: Table::new(dependencies.iter().chain([root]))? })
    }

    pub(super) fn import(&self, path: &str) -> Option<&'a Source> {
        self.dependencies.iter().rfind(|source| source.name == path).or_else(|| builtin::import(path))
    }

    /// Returns the full name and the declaration of a message or enum that `scope` calls `name`.
    pub(super) fn find_type(&self, scope: &str, name: &str) -> Option<(String, Declared<'a>)> {
        search(scope, name, |full| self.table.types.get(full).or_else(|| BUILT_IN.types.get(full)).copied())
    }

    /// The same for a field of an `extend` block, such as a custom option.
    pub(super) fn find_extension(&self, scope: &str, name: &str) -> Option<(String, Extension<'a>)> {
        search(scope, name, |full| self.table.extensions.get(full).or_else(|| BUILT_IN.extensions.get(full)).copied())
    }
}

/// Tries `name` in `scope`, and then in each scope around it.
fn search<T>(mut scope: &str, name: &str, get: impl Fn(&str) -> Option<T>) -> Option<(String, T)> {
    if let Some(full) = name.strip_prefix('.') {
        return get(full).map(|found| (full.to_owned(), found));
    }
    while name.len() <= MAX_NAME_BYTES {
        let full = join(scope, name);
        if let Some(found) = get(&full) {
            return Some((full, found));
        }
        if scope.is_empty() {
            break;
        }
        scope = outer(scope);
    }
    None
}

/// Returns the scope around a full name.
pub(super) fn outer(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(outer, _)| outer)
}

/// Returns the default JSON name of a field: `unit_price` gives `unitPrice`.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for (first, rest) in words.filter_map(|word| word.split_at_checked(1)) {
        camel += &(first.to_ascii_uppercase() + rest);
    }
    camel
}

pub(super) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

pub(super) fn unknown_type(scope: &str, name: &str) -> InvalidSchema {
    let user = if scope.is_empty() { "the schema" } else { scope };
    InvalidSchema(format!(
        "{user} uses the unknown type {name}; declare it, or add a reference to the schema that does"
    ))
}

/// Counts the work of one pass over a schema.
#[derive(Default)]
pub(super) struct Steps(usize);

impl Steps {
    pub(super) fn add(&mut self, steps: usize) -> Result<(), InvalidSchema> {
        self.0 += steps;
        if self.0 > MAX_STEPS {
            return Err(InvalidSchema(format!(
                "checking the schema takes over {MAX_STEPS} steps; split or flatten it"
            )));
        }
        Ok(())
    }

    /// Counts one search for a name.
    pub(super) fn search(&mut self, scope: &str) -> Result<(), InvalidSchema> {
        self.add(scope.split('.').count())
    }
}

#[derive(Default)]
struct Table<'a> {
    types: BTreeMap<String, Declared<'a>>,
    extensions: BTreeMap<String, Extension<'a>>,
    name_bytes: usize,
}

impl<'a> Table<'a> {
    /// A later declaration replaces an earlier one of the same name.
    fn new(sources: impl Iterator<Item = &'a Source>) -> Result<Self, InvalidSchema> {
        let mut table = Self::default();
        for source in sources {
            let file = &source.file;
            let package = table.full_name("", &file.package)?;
            table.add(
                source,
                Features::of(file),
                &package,
                file.all_messages().collect(),
                &file.enums,
                &file.extends,
            )?;
        }
        Ok(table)
    }

    fn add(
        &mut self,
        source: &'a Source,
        features: Features,
        scope: &str,
        messages: Vec<&'a Message>,
        enums: &'a [Enum],
        extends: &'a [Extend],
    ) -> Result<(), InvalidSchema> {
        for extend in extends {
            for field in extend.all_fields() {
                let name = self.full_name(scope, &field.name)?;
                self.extensions.insert(name, Extension { source, extendee: &extend.message, field });
            }
        }
        let declared = |visibility, options| Declared {
            source,
            message: None,
            enumeration: None,
            features: features.with(options),
            is_exported: features.is_exported(visibility, scope == source.file.package),
        };
        for message in messages {
            let name = self.full_name(scope, &message.name)?;
            self.add(source, features, &name, message.all_messages().collect(), &message.enums, &message.extends)?;
            self.types
                .insert(name, Declared { message: Some(message), ..declared(message.visibility, &message.options) });
        }
        for item in enums {
            let name = self.full_name(scope, &item.name)?;
            self.types.insert(name, Declared { enumeration: Some(item), ..declared(item.visibility, &item.options) });
        }
        Ok(())
    }

    fn full_name(&mut self, scope: &str, name: &str) -> Result<String, InvalidSchema> {
        let full = join(scope, name);
        self.name_bytes += full.len();
        if full.len() > MAX_NAME_BYTES || self.name_bytes > MAX_TOTAL_NAME_BYTES {
            return Err(InvalidSchema(format!(
                "a full name may have {MAX_NAME_BYTES} bytes, and all of them {MAX_TOTAL_NAME_BYTES}; shorten the \
                 names, starting with {full:.80}"
            )));
        }
        Ok(full)
    }
}
