//! Finds what a name refers to.
//!
//! As in Confluent's registry, a file sees the declarations of all its references and of all built-in files, whether it
//! imports them or not.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::builtin;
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
}

impl<'a> Declared<'a> {
    pub(super) fn map_entry(self) -> Option<&'a Message> {
        self.message.filter(|message| message.is_map_entry())
    }
}

pub(super) struct Names<'a> {
    pub(super) root: &'a Source,
    dependencies: &'a [Source],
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
    pub(super) fn find_extension(&self, scope: &str, name: &str) -> Option<(String, &'a Field)> {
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
        scope = scope.rsplit_once('.').map_or("", |(outer, _)| outer);
    }
    None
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
    extensions: BTreeMap<String, &'a Field>,
    name_bytes: usize,
}

impl<'a> Table<'a> {
    /// A later declaration replaces an earlier one of the same name.
    fn new(sources: impl Iterator<Item = &'a Source>) -> Result<Self, InvalidSchema> {
        let mut table = Self::default();
        for source in sources {
            let file = &source.file;
            let package = table.full_name("", &file.package)?;
            table.add(source, &package, &file.messages, &file.enums, &file.extends)?;
        }
        Ok(table)
    }

    fn add(
        &mut self,
        source: &'a Source,
        scope: &str,
        messages: &'a [Message],
        enums: &[Enum],
        extends: &'a [Extend],
    ) -> Result<(), InvalidSchema> {
        for field in extends.iter().flat_map(|extend| &extend.fields) {
            let name = self.full_name(scope, &field.name)?;
            self.extensions.insert(name, field);
        }
        for message in messages {
            let name = self.full_name(scope, &message.name)?;
            self.add(source, &name, &message.messages, &message.enums, &message.extends)?;
            self.types.insert(name, Declared { source, message: Some(message) });
        }
        for item in enums {
            let name = self.full_name(scope, &item.name)?;
            self.types.insert(name, Declared { source, message: None });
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
