//! From the schema in a request to the content that the registry would store.

use std::sync::Arc;

use goatq_schema::SchemaType;
use goatq_schema::limits::MAX_DEPENDENCIES;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Call, describe};
use crate::access::Right;
use crate::cache::Parsed;
use crate::content::{Content, Definition, LATEST, Reference};
use crate::contract::{Metadata, RuleSet};
use crate::outcome::Refusal;
use crate::references::{Unresolved, too_many_references};
use crate::state::Include;
use crate::subject::Subject;
use crate::{StoredSchema, json};

/// The body of a request to register, look up or check a schema.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Submission {
    #[serde(deserialize_with = "json::scalar")]
    pub(super) version: Option<i32>,
    #[serde(deserialize_with = "json::scalar")]
    pub(super) id: Option<i32>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Metadata>,
    rule_set: Option<RuleSet>,
    schema: Option<String>,
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
    propagate_schema_tags: Option<bool>,
}

impl Submission {
    pub(super) fn into_definition(self) -> Result<Definition, Refusal> {
        let tags = [&self.schema_tags_to_add, &self.schema_tags_to_remove];
        if tags.into_iter().flatten().any(|tags| !tags.is_empty()) || self.propagate_schema_tags == Some(true) {
            return Err(Refusal::invalid_schema("this registry does not edit tags; write them in the schema's text"));
        }
        let schema = self.schema.filter(|text| !text.trim().is_empty()).unwrap_or_default();
        let name = self.schema_type.as_deref().filter(|_| !schema.is_empty()).unwrap_or(SchemaType::Avro.name());
        let schema_type = SchemaType::ALL.into_iter().find(|kind| kind.name() == name);
        let schema_type =
            schema_type.ok_or_else(|| Refusal::invalid_schema("the type must be AVRO, PROTOBUF or JSON"))?;
        let references = self.references.unwrap_or_default();
        if references.len() > MAX_DEPENDENCIES {
            return Err(too_many_references().into());
        }
        if references.iter().any(|it| it.name.is_empty() || it.subject.is_empty() || it.version == 0) {
            return Err(Refusal::invalid_schema("each reference needs a name, a subject and a version"));
        }
        Ok(Definition { schema_type, references, metadata: self.metadata, rule_set: self.rule_set, schema })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Age {
    /// The schema must pass its format's stricter checks, and may not refer to a deleted version.
    New,
    /// The schema may come from a registry that accepted more.
    Existing,
}

/// A valid schema in its printed form.
pub(super) struct Draft {
    pub(super) content: Content,
    pub(super) parsed: Arc<Parsed>,
}

impl Call<'_> {
    pub(super) fn draft(&self, subject: &Subject, definition: Definition, age: Age) -> Result<Draft, Refusal> {
        self.draft_as(subject, definition, age, self.normalizes(subject))
    }

    pub(super) fn normalizes(&self, subject: &Subject) -> bool {
        self.query.flag("normalize") || self.registry.effective_config(subject).normalize == Some(true)
    }

    pub(super) fn draft_as(
        &self,
        subject: &Subject,
        mut definition: Definition,
        age: Age,
        normalize: bool,
    ) -> Result<Draft, Refusal> {
        if definition.schema.is_empty() {
            return Err(Refusal::invalid_schema("it is empty; put its text in the field 'schema'"));
        }
        definition.rule_set.take_if(|rules| rules.is_empty());
        let submitted = Content::new(definition);
        let config = self.registry.effective_config(subject);
        let is_strict = age == Age::New && config.validate_new_schemas != Some(false);
        let targets = if is_strict { Include::Live } else { Include::All };
        let parsed = self.parse(subject, &submitted, targets)?;
        if is_strict {
            parsed.check_new()?;
        }

        let mut definition = Definition::clone(&submitted);
        for reference in definition.references.iter_mut().filter(|reference| reference.version == LATEST) {
            let latest = self.registry.latest(&subject.resolve(&reference.subject));
            reference.version = latest.map_or(LATEST, |latest| latest.version);
        }
        if !normalize {
            parsed.printed().clone_into(&mut definition.schema);
            let content = if definition == *submitted { submitted } else { Content::new(definition) };
            return Ok(Draft { content, parsed });
        }
        parsed.normalized()?.clone_into(&mut definition.schema);
        definition.references = sorted(definition.references);
        let content = Content::new(definition);
        Ok(Draft { parsed: self.parse(subject, &content, targets)?, content })
    }

    /// Parses a schema for a user who must be able to read all that it refers to.
    pub(super) fn parse(&self, subject: &Subject, content: &Content, targets: Include) -> Result<Arc<Parsed>, Refusal> {
        match self.registry.source(subject, content, targets, &|target| self.may(Right::READ, target)) {
            Ok(source) => Ok(self.cx.cache.parse(source)?),
            Err(Unresolved::Invalid(error)) => Err(error.into()),
            Err(Unresolved::Denied(target)) => Err(Right::READ.denial(Some(&target), &describe(&target))),
        }
    }

    /// Parses a version whatever the user's rights on its references are.
    pub(super) fn parse_stored(&self, stored: &StoredSchema) -> Result<Arc<Parsed>, Refusal> {
        self.registry.parse_stored(stored, self.cx.cache).map_err(|error| {
            let reason = if self.may_read_references(stored) { &error.0 } else { HIDDEN_REASON };
            let StoredSchema { subject, version, .. } = stored;
            Refusal::invalid_schema(&format!("version {version} of subject '{subject}' does not parse: {reason}"))
        })
    }

    pub(super) fn may_read_references(&self, stored: &StoredSchema) -> bool {
        let readable = |target: &Subject| self.may(Right::READ, target);
        let source = self.registry.source(&stored.subject, &stored.content, Include::All, &readable);
        !matches!(source, Err(Unresolved::Denied(_)))
    }
}

/// Replaces a reason that may quote a referenced schema.
pub(super) const HIDDEN_REASON: &str = "the reasons need the right Read on the subjects that this version refers to";

fn sorted(mut references: Vec<Reference>) -> Vec<Reference> {
    references.sort_by(|a, b| (&a.subject, a.version).cmp(&(&b.subject, b.version)));
    let mut distinct = Vec::new();
    for reference in references {
        if !distinct.contains(&reference) {
            distinct.push(reference);
        }
    }
    distinct
}
