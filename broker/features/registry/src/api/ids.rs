//! Reads a schema by its id or GUID. That needs Read or Write on some subject that holds the schema.

use std::collections::BTreeMap;
use std::iter;

use goatq_schema::framing::SchemaId;
use serde_json::json;

use super::view::View;
use super::{Call, Handled};
use crate::access::Right;
use crate::outcome::{Code, Refusal};
use crate::request::Shape;
use crate::state::Include;
use crate::subject::{DEFAULT_CONTEXT, Subject};
use crate::{Outcome, StoredSchema};

impl<'a> Call<'a> {
    pub(super) fn get_by_id(&self, id: i32, hint: &Subject, shape: Shape) -> Handled {
        let stored = self.find_id(id, hint)?;
        let max_id = self.query.flag("fetchMaxId").then(|| self.registry.highest_id(stored.subject.context()));
        View { id: None, max_id, ..self.view(stored)? }.respond(shape)
    }

    pub(super) fn subjects_of_id(&self, id: i32, hint: &Subject) -> Handled {
        Ok(Outcome::json(&self.query.page(self.newest_holders(id, hint)?.into_keys(), usize::MAX)?))
    }

    pub(super) fn versions_of_id(&self, id: i32, hint: &Subject) -> Handled {
        let holders = self.newest_holders(id, hint)?.into_iter();
        let versions = holders.map(|(subject, version)| json!({ "subject": subject, "version": version }));
        Ok(Outcome::json(&self.query.page(versions, usize::MAX)?))
    }

    pub(super) fn get_by_guid(&self, guid: Option<SchemaId>) -> Handled {
        let guid =
            guid.ok_or_else(|| Refusal::new(Code::SchemaNotFound, "Schema not found: a GUID looks like a UUID"))?;
        let mut holders = self.contexts().flat_map(|context| self.registry.holders(context, guid)).peekable();
        let first = *holders.peek().ok_or_else(|| not_found(guid))?;
        let stored = holders.find(|stored| self.may_use(stored)).ok_or_else(|| denial(guid, first))?;
        View { subject: None, version: None, id: None, ..self.view(stored)? }.respond(Shape::Object)
    }

    pub(super) fn ids_of_guid(&self, guid: Option<SchemaId>) -> Handled {
        let id_in = |context| {
            let stored = self.registry.holders(context, guid?).find(|stored| self.may_use(stored))?;
            Some(json!({ "context": context, "id": stored.id }))
        };
        Ok(Outcome::json(&self.contexts().filter_map(id_in).collect::<Vec<_>>()))
    }

    pub(super) fn contexts(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        iter::once(DEFAULT_CONTEXT).chain(self.registry.contexts.iter().map(String::as_str))
    }

    /// The hint selects the context. The user's rights select only which holder the response names.
    fn find_id(&self, id: i32, hint: &Subject) -> Result<&'a StoredSchema, Refusal> {
        let id = SchemaId::Number(id);
        let hint = self.registry.unalias(hint.clone());
        let in_subject = |subject: &Subject| self.registry.holders_in(subject, id).next();
        let in_context = || self.registry.holders(hint.context(), id).next();
        let found = if hint.is_context() {
            in_context()
        } else if hint.is_qualified() {
            in_subject(&hint)
        } else {
            let in_namesake = || self.registry.namesakes(&hint).find_map(|namesake| in_subject(&namesake));
            in_subject(&hint).or_else(in_namesake).or_else(in_context)
        };
        let found = found.ok_or_else(|| not_found(id))?;
        let other = || self.registry.holders(found.subject.context(), id).find(|stored| self.may_use(stored));
        Some(found).filter(|found| self.may_use(found)).or_else(other).ok_or_else(|| denial(id, found))
    }

    fn may_use(&self, stored: &StoredSchema) -> bool {
        self.may(Right::USE, &stored.subject)
    }

    /// Returns the visible subjects that hold an id, each with its newest such version.
    fn newest_holders(&self, id: i32, hint: &Subject) -> Result<BTreeMap<&'a Subject, i32>, Refusal> {
        let context = self.find_id(id, hint)?.subject.context();
        let include = self.query.include();
        let holders = self.registry.holders(context, SchemaId::Number(id));
        let listed = holders.filter(|stored| include == Include::All || !stored.deleted);
        let mut newest = BTreeMap::new();
        for stored in listed.filter(|stored| self.may(Right::DESCRIBE, &stored.subject)) {
            newest.insert(&stored.subject, stored.version);
        }
        Ok(newest)
    }
}

fn not_found(id: SchemaId) -> Refusal {
    Refusal::new(Code::SchemaNotFound, format!("Schema {id} not found"))
}

fn denial(id: SchemaId, holder: &StoredSchema) -> Refusal {
    Right::USE.denial(Some(&holder.subject), &format!("a subject that holds schema {id}"))
}
