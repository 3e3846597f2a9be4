//! Registers a schema, or imports it with its id.

use goatq_schema::framing::SchemaId;

use super::draft::{Age, Draft, Submission};
use super::lookup::Match;
use super::view::View;
use super::{Call, Handled};
use crate::access::Right;
use crate::content::{Definition, LATEST};
use crate::contract::{RuleSet, VERSION_PROPERTY};
use crate::outcome::{Code, Refusal};
use crate::request::Shape;
use crate::state::Include;
use crate::subject::Subject;
use crate::{Change, Record, StoredSchema, json};

/// Where a request wants its schema.
struct Wish {
    subject: Subject,
    /// [`LATEST`] asks for a new version, unless the latest one has the schema.
    version: Option<i32>,
    id: Option<i32>,
}

impl<'a> Call<'a> {
    pub(super) fn register(&self, subject: &Subject) -> Handled {
        let subject = self.open(Right::WRITE, subject)?;
        let submission: Submission = json::body(self.body)?;
        subject.check_name()?;
        let version = submission.version.filter(|&version| version != 0);
        let wish = Wish { subject, version, id: submission.id.filter(|&id| id >= 0) };
        let definition = submission.into_definition()?;
        definition.rule_set.iter().try_for_each(RuleSet::check)?;

        // Serializers register their schema whenever they start, so this succeeds in every mode.
        if let Some(found) = self.find_registered(&wish, &definition)? {
            return self.respond_registered(found);
        }
        self.check_mode(&wish)?;
        self.check_right_to_id(&wish)?;
        let draft = match wish.id {
            Some(_) => self.draft(&wish.subject, definition, Age::Existing)?,
            None => self.draft(&wish.subject, self.complete(&wish, definition)?, Age::New)?,
        };
        let known_id = wish.id.or_else(|| Some(self.registry.with_guid(&wish.subject, draft.content.guid)?.id));
        if wish.version.is_none()
            && let Some(found) = self.find_match(&wish.subject, &draft, Include::Live, known_id)
        {
            return self.respond_registered(Match { is_exact: true, ..found });
        }
        if wish.id.is_none() {
            self.require_compatible(&wish.subject, &draft)?;
        }
        self.add_version(&wish, draft, known_id)
    }

    /// Returns the version that already satisfies the request as it was sent.
    fn find_registered(&self, wish: &Wish, definition: &Definition) -> Result<Option<Match<'a>>, Refusal> {
        if definition.schema.is_empty() || self.registry.effective_config(&wish.subject).amends_schemas() {
            return Ok(None);
        }
        let draft = self.draft(&wish.subject, definition.clone(), Age::Existing)?;
        let inexact = |stored| Match { stored, is_exact: false };
        if wish.version == Some(LATEST) {
            let latest = self.registry.latest(&wish.subject).filter(|latest| wish.id.is_none_or(|id| id == latest.id));
            return Ok(latest.filter(|latest| self.is_equivalent(&draft, latest)).map(inexact));
        }
        let found = self.find_match(&wish.subject, &draft, Include::Live, wish.id);
        Ok(match (found, wish.version, wish.id) {
            (_, None, _) => found,
            (Some(found), Some(version), Some(_)) if found.stored.version == version => Some(found),
            (Some(_), Some(version), Some(id)) => {
                self.registry.version(&wish.subject, version, Include::Live).filter(|it| it.id == id).map(inexact)
            }
            _ => None,
        })
    }

    fn check_mode(&self, wish: &Wish) -> Result<(), Refusal> {
        self.require_writable(&wish.subject)?;
        let problem = match (self.registry.effective_mode(&wish.subject).imports(), wish.id) {
            (true, None) => "is in import mode; send an id, or set the mode to READWRITE",
            (false, Some(_)) => "is not in import mode; send no id, or set the mode to IMPORT",
            _ => return Ok(()),
        };
        Err(Refusal::new(Code::NotPermitted, format!("Subject '{}' {problem}", wish.subject)))
    }

    /// Ids belong to the whole context. Choosing a free one can use up the others, or revive one that old records name.
    fn check_right_to_id(&self, wish: &Wish) -> Result<(), Refusal> {
        let context = wish.subject.context();
        match wish.id.filter(|&id| self.registry.holders(context, SchemaId::Number(id)).next().is_none()) {
            Some(_) => self.require_on_scope(Right::ALTER_CONFIGS, &Subject::in_context(context, "")),
            None => Ok(()),
        }
    }

    /// Adds what a new version takes from the latest one and from the config.
    fn complete(&self, wish: &Wish, mut definition: Definition) -> Result<Definition, Refusal> {
        let latest = self.registry.latest(&wish.subject).map(|latest| &*latest.content);
        if let Some(latest) = latest.filter(|_| definition.schema.is_empty()) {
            definition = Definition { metadata: definition.metadata, rule_set: definition.rule_set, ..latest.clone() };
        }
        self.registry.effective_config(&wish.subject).amend(&mut definition, latest);
        if wish.version.is_some() || definition.property(VERSION_PROPERTY).is_some() {
            let version = self.next_version(&wish.subject)?.to_string();
            definition.metadata.get_or_insert_default().properties.insert(VERSION_PROPERTY.to_owned(), version);
        }
        Ok(definition)
    }

    fn add_version(&self, wish: &Wish, draft: Draft, known_id: Option<i32>) -> Handled {
        let subject = &wish.subject;
        let context = wish.subject.context();
        let version = self.choose_version(wish)?;
        let id = known_id.or_else(|| self.registry.highest_id(context).checked_add(1));
        let id =
            id.ok_or_else(|| not_permitted(format!("Context '{context}' has no ids left; use another context")))?;
        let stored = StoredSchema {
            subject: subject.clone(),
            version,
            id,
            content: draft.content,
            deleted: false,
            timestamp_ms: 0,
        };
        self.require_vacant(&stored)?;

        let mut records = Vec::new();
        if subject.is_qualified() && !self.registry.contexts.contains(context) {
            records.push(Record::context(context));
        }
        // The new version replaces soft-deleted ones with its id.
        let replaced = self.registry.holders_in(subject, SchemaId::Number(id));
        let replaced = replaced.filter(|old| old.deleted && old.version < version);
        let unreferenced = replaced.filter(|old| self.registry.all_referrers(old).next().is_none());
        records.extend(unreferenced.map(|old| old.key().tombstone()));
        records.push(Record::schema(&stored));

        let action = if wish.id.is_some() { "imported schema" } else { "registered schema" };
        let change = Change::new(action, subject, format!("version {version}, id {id}, type {}", stored.kind()));
        let view = View { subject: None, ..self.view(&stored)?.without_status() };
        Ok(view.respond(Shape::Object)?.writing(records, change))
    }

    fn next_version(&self, subject: &Subject) -> Result<i32, Refusal> {
        let highest = self.registry.versions(subject, Include::All).next_back().map_or(0, |last| last.version.max(0));
        let exhausted = || not_permitted(format!("Subject '{subject}' has no versions left; use another subject"));
        highest.checked_add(1).ok_or_else(exhausted)
    }

    fn choose_version(&self, wish: &Wish) -> Result<i32, Refusal> {
        let wanted = wish.version.filter(|&version| version > 0);
        if let (Some(version), Some(_)) = (wanted, wish.id) {
            return Ok(version);
        }
        let next = self.next_version(&wish.subject)?;
        match wanted {
            Some(version) if version != next => Err(Refusal::invalid_schema(&format!(
                "the request names version {version}, and the next one is {next}"
            ))),
            _ => Ok(next),
        }
    }

    /// Refuses to give an id, a GUID or a version a second meaning.
    fn require_vacant(&self, new: &StoredSchema) -> Result<(), Refusal> {
        let StoredSchema { subject, version, id, content, .. } = new;
        let differs =
            |id| self.registry.holders(subject.context(), id).next().is_some_and(|old| old.content != *content);
        if differs(SchemaId::Guid(content.guid)) {
            let message = "Another schema has this schema's GUID; change its text, for example its description";
            return Err(not_permitted(message.to_owned()));
        }
        if differs(SchemaId::Number(*id)) {
            return Err(not_permitted(format!("Id {id} belongs to another schema; import into another context")));
        }
        if self.registry.version(subject, *version, Include::All).is_some_and(|old| old.id != *id) {
            return Err(not_permitted(format!(
                "Version {version} of subject '{subject}' has another id; delete it permanently, or use another version"
            )));
        }
        Ok(())
    }

    fn respond_registered(&self, found: Match<'a>) -> Handled {
        View { subject: None, ..self.view_match(found)? }.respond(Shape::Object)
    }
}

fn not_permitted(message: String) -> Refusal {
    Refusal::new(Code::NotPermitted, message)
}
