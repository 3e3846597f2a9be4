//! Fetches the schemas that one refers to, and parses them together.

use std::collections::BTreeSet;

use goatq_schema::limits::{MAX_DEPENDENCIES, MAX_DEPENDENCY_BYTES};
use goatq_schema::{Dependency, Schema};

use super::{Definition, Reference, Selector};
use crate::{Admin, AdminError, ErrorKind, Result};

/// A parsed schema.
pub struct Resolved {
    pub schema: Schema,
    /// The length of its text and of the texts that it refers to.
    pub(super) bytes: usize,
}

struct NamedText {
    name: String,
    text: String,
}

/// A step of the depth-first walk.
enum Step {
    Fetch(Reference),
    /// Follows the steps for the schema's own references.
    Keep(NamedText),
}

/// Returns a reference's subject with its context, which defaults to that of the subject that refers to it.
fn qualify(subject: &str, referrer: Option<&str>) -> String {
    match referrer.and_then(|referrer| referrer.strip_prefix(":.")?.split_once(':')) {
        Some((context, _)) if !subject.starts_with(":.") => format!(":.{context}:{subject}"),
        _ => subject.to_owned(),
    }
}

impl Definition {
    /// Returns the references with the context of their subjects. `subject` holds this schema.
    pub fn qualified_references(&self, subject: Option<&str>) -> Vec<Reference> {
        let qualified = |found: &Reference| Reference { subject: qualify(&found.subject, subject), ..found.clone() };
        self.references.iter().map(qualified).collect()
    }
}

impl Admin {
    /// Parses a schema of `subject`.
    pub async fn resolve_schema(&self, definition: &Definition, subject: Option<&str>) -> Result<Resolved> {
        let texts = self.referenced_texts(definition.qualified_references(subject)).await?;
        let dependencies: Vec<_> = texts.iter().map(|NamedText { name, text }| Dependency { name, text }).collect();
        let schema = Schema::parse(definition.schema_type, &definition.schema, &dependencies)
            .map_err(|error| AdminError::new(ErrorKind::Invalid, format!("invalid schema: {error}")))?;
        let bytes = definition.schema.len() + texts.iter().map(|named| named.text.len()).sum::<usize>();
        Ok(Resolved { schema, bytes })
    }

    /// Returns each text after those that it refers to.
    async fn referenced_texts(&self, references: Vec<Reference>) -> Result<Vec<NamedText>> {
        let mut steps: Vec<_> = references.into_iter().rev().map(Step::Fetch).collect();
        let mut texts = Vec::new();
        let mut names = BTreeSet::new();
        let mut bytes = 0;
        while let Some(step) = steps.pop() {
            match step {
                Step::Keep(named) => texts.push(named),
                Step::Fetch(reference) if !names.insert(reference.name.clone()) => {}
                Step::Fetch(Reference { name, subject, version }) => {
                    let selector = Selector::Version { subject: subject.clone(), version: Some(version) };
                    let stored = self.schema(&selector).await;
                    let definition = stored.map_err(|error| error.about(format_args!("reference {name}")))?.definition;
                    bytes += definition.schema.len();
                    if names.len() > MAX_DEPENDENCIES || bytes > MAX_DEPENDENCY_BYTES {
                        let message = format!(
                            "the schema refers to more than {MAX_DEPENDENCIES} schemas or {MAX_DEPENDENCY_BYTES} bytes"
                        );
                        return Err(AdminError::new(ErrorKind::Invalid, message));
                    }
                    let references = definition.qualified_references(Some(&subject));
                    steps.push(Step::Keep(NamedText { name, text: definition.schema }));
                    steps.extend(references.into_iter().rev().map(Step::Fetch));
                }
            }
        }
        Ok(texts)
    }
}
