//! Finds the schemas that one refers to, directly or not.

use std::collections::BTreeSet;
use std::sync::Arc;

use goatq_schema::limits::MAX_DEPENDENCIES;
use goatq_schema::{InvalidSchema, Schema};

use crate::cache::{Parsed, Source};
use crate::content::{Content, Reference};
use crate::state::Include;
use crate::subject::Subject;
use crate::{Cache, Registry, StoredSchema};

pub(crate) enum Unresolved {
    Denied(Subject),
    Invalid(InvalidSchema),
}

impl Registry {
    pub fn parse(&self, schema: &StoredSchema, cache: &Cache) -> Result<Arc<Schema>, InvalidSchema> {
        Ok(self.parse_stored(schema, cache)?.schema.clone())
    }

    /// Like [`Self::parse`], for a schema that will validate values.
    pub fn compile(&self, schema: &StoredSchema, cache: &Cache) -> Result<Arc<Schema>, InvalidSchema> {
        let parsed = self.parse_stored(schema, cache)?;
        cache.compile(&parsed);
        Ok(parsed.schema.clone())
    }

    pub(crate) fn parse_stored(&self, stored: &StoredSchema, cache: &Cache) -> Result<Arc<Parsed>, InvalidSchema> {
        match self.source(&stored.subject, &stored.content, Include::All, &|_| true) {
            Ok(source) => cache.parse(source),
            Err(Unresolved::Invalid(error)) => Err(error),
            Err(Unresolved::Denied(subject)) => Err(InvalidSchema(format!("subject '{subject}' is not readable"))),
        }
    }

    /// Resolves the references that `content` has in `subject`. It stops at the first target that is not `readable`.
    pub(crate) fn source(
        &self,
        subject: &Subject,
        content: &Content,
        include: Include,
        readable: &dyn Fn(&Subject) -> bool,
    ) -> Result<Source, Unresolved> {
        let mut walk = Walk { registry: self, include, readable, names: BTreeSet::new(), dependencies: Vec::new() };
        walk.visit(subject, &content.references)?;
        Ok(Source { content: content.clone(), dependencies: walk.dependencies })
    }
}

/// The first reference with a name defines it. That ends cycles, and the limit on names bounds the recursion.
struct Walk<'a> {
    registry: &'a Registry,
    include: Include,
    readable: &'a dyn Fn(&Subject) -> bool,
    names: BTreeSet<&'a str>,
    dependencies: Vec<(String, Content)>,
}

impl<'a> Walk<'a> {
    fn visit(&mut self, parent: &Subject, references: &'a [Reference]) -> Result<(), Unresolved> {
        for reference in references {
            let target = self.target(parent, reference)?;
            if !self.names.insert(&reference.name) {
                continue;
            }
            if self.names.len() > MAX_DEPENDENCIES {
                return Err(Unresolved::Invalid(too_many_references()));
            }
            self.visit(&target.subject, &target.content.references)?;
            self.dependencies.push((reference.name.clone(), target.content.clone()));
        }
        Ok(())
    }

    fn target(&self, parent: &Subject, reference: &Reference) -> Result<&'a StoredSchema, Unresolved> {
        let Reference { name, subject, version } = reference;
        let subject = parent.resolve(subject);
        if !(self.readable)(&subject) {
            return Err(Unresolved::Denied(subject));
        }
        self.registry.version(&subject, *version, self.include).ok_or_else(|| {
            Unresolved::Invalid(InvalidSchema(format!(
                "reference '{name}' names version {version} of subject '{subject}', which is missing or deleted; \
                 register that schema first"
            )))
        })
    }
}

pub(crate) fn too_many_references() -> InvalidSchema {
    InvalidSchema(format!("the schema has over {MAX_DEPENDENCIES} references, with indirect ones; merge some of them"))
}
