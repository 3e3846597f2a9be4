//! The mode of a subject or a context. These routes do not follow aliases.

use serde_json::{Map, Value, json};

use super::config::{no_setting, own_setting};
use super::{Call, Handled, describe};
use crate::access::Right;
use crate::outcome::{Code, Refusal};
use crate::record::Key;
use crate::settings::Mode;
use crate::state::select;
use crate::subject::{GLOBAL_CONTEXT, Selection, Subject};
use crate::{Change, Outcome, Record, StoredSchema, json};

impl Call<'_> {
    pub(super) fn get_mode(&self, scope: &Subject) -> Handled {
        self.require_to_see_settings(scope)?;
        let mode = if self.query.flag("defaultToGlobal") {
            Some(self.registry.effective_mode(scope))
        } else {
            own_setting(&self.registry.modes, scope)
        };
        Ok(Outcome::json(&json!({ "mode": mode.ok_or_else(|| no_setting(Code::NoMode, scope, "mode"))? })))
    }

    pub(super) fn set_mode(&self, scope: &Subject) -> Handled {
        self.require_on_scope(Right::ALTER_CONFIGS, scope)?;
        let body: Map<String, Value> = json::body(self.body)?;
        scope.check_scope()?;
        let name = body.get("mode");
        let response = Outcome::json(&json!({ "mode": name }));
        if name.is_some_and(Value::is_null) {
            let change = Change::new("deleted mode", scope, String::new());
            return Ok(response.writing(vec![Key::Mode(scope.clone()).tombstone()], change));
        }
        let is_global = scope.is_context() && scope.context() == GLOBAL_CONTEXT;
        let mode =
            name.and_then(Value::as_str).and_then(json::variant).filter(|&mode| mode != Mode::Forward || is_global);
        let mode =
            mode.ok_or_else(|| Refusal::new(Code::InvalidMode, "Invalid mode; use READWRITE, READONLY or IMPORT"))?;

        let mut records = Vec::new();
        let mut details = json::name_of(&mode);
        if mode == Mode::Import && self.registry.effective_mode(scope) != Mode::Import && !self.query.flag("force") {
            let versions = self.versions_to_clear(scope)?;
            records = self.erase(&versions);
            records.push(Record::clear_subject(scope));
            details = format!("{details}, which permanently deleted {} soft-deleted versions", versions.len());
        }
        records.push(Record::mode(scope, mode));
        Ok(response.writing(records, Change::new("set mode", scope, details)))
    }

    /// An import starts from nothing: it refuses live versions, and removes soft-deleted ones.
    fn versions_to_clear<'s>(&'s self, scope: &'s Subject) -> Result<Vec<&'s StoredSchema>, Refusal> {
        let subjects = || select(&self.registry.subjects, Selection::under(scope));
        if subjects().any(|(_, versions)| !versions.live.is_empty()) {
            let message =
                format!("Cannot import into {} while schemas exist; add force=true to keep them", describe(scope));
            return Err(Refusal::new(Code::NotPermitted, message));
        }
        if let Some((subject, _)) = subjects().find(|(subject, _)| !self.may(Right::DELETE, subject)) {
            let resource = "a soft-deleted subject that IMPORT mode removes unless the request has force=true";
            return Err(Right::DELETE.denial(Some(subject), resource));
        }
        let versions: Vec<_> = subjects().flat_map(|(_, versions)| versions.all.values()).collect();
        versions.iter().try_for_each(|stored| self.require_unreferenced(stored))?;
        self.require_unneeded(&versions)?;
        Ok(versions)
    }

    pub(super) fn delete_mode(&self, scope: &Subject) -> Handled {
        self.require_on_scope(Right::ALTER_CONFIGS, scope)?;
        let recursive = self.query.flag("recursive");
        let response = match own_setting(&self.registry.modes, scope) {
            Some(mode) => json!({ "mode": mode }),
            None if recursive => scope.check_scope().map(|()| json!({}))?,
            None => return Err(Refusal::subject_not_found(scope)),
        };
        let mut records = vec![Key::Mode(scope.clone()).tombstone()];
        if recursive && scope.is_context() {
            let modes = select(&self.registry.modes, Selection::prefix(scope.as_str()));
            for (subject, _) in modes.filter(|(subject, _)| !subject.is_context()) {
                if !self.may(Right::ALTER_CONFIGS, subject) {
                    return Err(Right::ALTER_CONFIGS.denial(Some(subject), "a subject in the context that has a mode"));
                }
                records.push(Key::Mode(subject.clone()).tombstone());
            }
        }
        let details =
            if recursive { format!("with the modes of {} subjects", records.len() - 1) } else { String::new() };
        Ok(Outcome::json(&response).writing(records, Change::new("deleted mode", scope, details)))
    }
}
