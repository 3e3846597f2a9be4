//! Finds the version of a subject that has a given schema.

use goatq_schema::framing::SchemaId;

use super::draft::{Age, Draft, Submission};
use super::view::View;
use super::{Call, Handled};
use crate::access::Right;
use crate::content::Definition;
use crate::contract::VERSION_PROPERTY;
use crate::outcome::{Code, Refusal};
use crate::request::Shape;
use crate::state::Include;
use crate::subject::Subject;
use crate::{StoredSchema, json};

/// How many of a subject's newest versions a look-up parses, when none has exactly the schema's content.
const MAX_COMPARED_VERSIONS: usize = 1000;

#[derive(Clone, Copy)]
pub(super) struct Match<'a> {
    pub(super) stored: &'a StoredSchema,
    pub(super) is_exact: bool,
}

impl<'a> Call<'a> {
    pub(super) fn look_up(&self, subject: &Subject) -> Handled {
        let subject = self.open(Right::USE, subject)?;
        let definition = json::body::<Submission>(self.body)?.into_definition()?;
        let normalize = self.normalizes(&subject);
        let found = self.look_up_in(&subject, &definition, normalize)?.or_else(|| {
            let mut namesakes = self.registry.namesakes(&subject).filter(|namesake| self.may(Right::USE, namesake));
            namesakes.find_map(|namesake| self.look_up_in(&namesake, &definition, normalize).ok()?)
        });
        let found = found.ok_or_else(|| self.schema_not_found(&subject))?;
        self.view_match(found)?.respond(Shape::Object)
    }

    /// Tries the schema as it is, then with the metadata and rules that registering it would add.
    fn look_up_in(
        &self,
        subject: &Subject,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Option<Match<'a>>, Refusal> {
        if definition.schema.is_empty() {
            return Ok(None);
        }
        let find = |definition| {
            let draft = self.draft_as(subject, definition, Age::Existing, normalize)?;
            Ok::<_, Refusal>(self.find_match(subject, &draft, self.query.include(), None))
        };
        let found = find(definition.clone())?;
        let (None, Some(latest)) = (found, self.registry.latest(subject)) else { return Ok(found) };
        let mut amended = definition.clone();
        self.registry.effective_config(subject).amend(&mut amended, Some(&latest.content));
        if amended == *definition { Ok(None) } else { find(amended) }
    }

    /// Returns the newest version with the draft's content, or else with an equivalent schema. `id` narrows the search.
    pub(super) fn find_match(
        &self,
        subject: &Subject,
        draft: &Draft,
        include: Include,
        id: Option<i32>,
    ) -> Option<Match<'a>> {
        let qualifies = |stored: &&StoredSchema| {
            (include == Include::All || !stored.deleted) && id.is_none_or(|id| id == stored.id)
        };
        let mut same_guid = self.registry.holders_in(subject, SchemaId::Guid(draft.content.guid)).filter(qualifies);
        if let Some(stored) = same_guid.find(|stored| stored.content == draft.content) {
            return Some(Match { stored, is_exact: true });
        }
        let newest = self.registry.versions(subject, include).rev().take(MAX_COMPARED_VERSIONS);
        let stored = newest.filter(qualifies).find(|stored| self.is_equivalent(draft, stored))?;
        Some(Match { stored, is_exact: false })
    }

    /// This also finds texts that another registry printed differently. A draft may leave the references out.
    pub(super) fn is_equivalent(&self, draft: &Draft, stored: &StoredSchema) -> bool {
        let ours = &draft.content;
        let theirs = &stored.content;
        ours.schema_type == theirs.schema_type
            && (ours.references.is_empty() || ours.references == theirs.references)
            && ours.rules() == theirs.rules()
            && has_same_metadata(ours, stored)
            && self.registry.parse_stored(stored, self.cx.cache).is_ok_and(|it| it.shape() == draft.parsed.shape())
    }

    pub(super) fn view_match(&self, found: Match<'a>) -> Result<View<'a>, Refusal> {
        let view = self.view(found.stored)?;
        Ok(if found.is_exact { view.without_status() } else { view })
    }

    pub(super) fn schema_not_found(&self, subject: &Subject) -> Refusal {
        if self.registry.has_subject(subject, self.query.include()) {
            // Some clients compare the whole message.
            Refusal::new(Code::SchemaNotFound, "Schema not found")
        } else {
            Refusal::subject_not_found(subject)
        }
    }
}

/// Only one side needs to have the version property.
fn has_same_metadata(ours: &Definition, stored: &StoredSchema) -> bool {
    let stated_version = |definition: &Definition| definition.property(VERSION_PROPERTY)?.parse::<i32>().ok();
    let unversioned = |definition: &Definition| {
        let mut metadata = definition.metadata.clone().unwrap_or_default();
        metadata.properties.remove(VERSION_PROPERTY);
        metadata
    };
    match (stated_version(ours), stated_version(&stored.content)) {
        (Some(version), None) if version != stored.version => false,
        (Some(_), None) | (None, Some(_)) => unversioned(ours) == unversioned(&stored.content),
        _ => ours.metadata == stored.content.metadata,
    }
}
