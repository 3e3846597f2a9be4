//! Deletes versions, subjects and contexts. A soft-deleted version keeps its id readable; a hard delete removes it.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Call, Handled};
use crate::access::Right;
use crate::outcome::{Code, Refusal};
use crate::record::Key;
use crate::state::{Include, select};
use crate::subject::{Selection, Subject};
use crate::{Change, Outcome, Record, Response, StoredSchema};

impl Call<'_> {
    pub(super) fn delete_version(&self, subject: &Subject, version: i32) -> Handled {
        let subject = self.open(Right::DELETE, subject)?;
        let stored = self.registry.version(&subject, version, Include::All);
        let stored = stored.ok_or_else(|| self.missing_version(&subject, version, Include::All))?;
        let version = stored.version;
        let permanent = self.query.flag("permanent");
        let what = format!("Version {version} of subject '{subject}'");
        if stored.deleted && !permanent {
            return Err(already_deleted(Code::VersionSoftDeleted, &what));
        }
        self.require_writable(&subject)?;
        self.require_unreferenced(stored)?;
        let (action, records) = match (permanent, stored.deleted) {
            (false, _) => ("deleted version", vec![Record::schema(&StoredSchema { deleted: true, ..stored.clone() })]),
            (true, false) => return Err(not_deleted_yet(Code::VersionNotSoftDeleted, &what)),
            (true, true) => {
                self.require_unneeded(&[stored])?;
                let mut records = self.erase(&[stored]);
                if self.registry.versions(&subject, Include::All).nth(1).is_none() {
                    records.extend(self.erase_settings(&subject));
                }
                ("permanently deleted version", records)
            }
        };
        let change = Change::new(action, &subject, format!("version {version}, id {}", stored.id));
        Ok(Outcome::json(&version).writing(records, change))
    }

    pub(super) fn delete_subject(&self, subject: &Subject) -> Handled {
        let subject = self.open(Right::DELETE, subject)?;
        let last = self.registry.versions(&subject, Include::All).next_back();
        let last = last.ok_or_else(|| Refusal::subject_not_found(&subject))?;
        let permanent = self.query.flag("permanent");
        let include = if permanent { Include::All } else { Include::Live };
        let versions: Vec<_> = self.registry.versions(&subject, include).collect();
        let what = format!("Subject '{subject}'");
        if versions.is_empty() {
            return Err(already_deleted(Code::SubjectSoftDeleted, &what));
        }
        self.require_writable(&subject)?;
        for stored in &versions {
            self.require_unreferenced(stored)?;
            if permanent && !stored.deleted {
                return Err(not_deleted_yet(Code::SubjectNotSoftDeleted, &what));
            }
        }
        let (action, records) = if permanent {
            self.require_unneeded(&versions)?;
            ("permanently deleted subject", [self.erase(&versions), self.erase_settings(&subject)].concat())
        } else {
            // Compaction drops the subject's earlier record of this type, so this one covers deleted versions too.
            ("deleted subject", vec![Record::delete_subject(&subject, last.version)])
        };
        let numbers: Vec<i32> = versions.iter().map(|stored| stored.version).collect();
        let change = Change::new(action, &subject, format!("{} versions", numbers.len()));
        Ok(Outcome::json(&numbers).writing(records, change))
    }

    pub(super) fn delete_context(&self, scope: &Subject) -> Handled {
        self.require_on_scope(Right::ALTER_CONFIGS, scope)?;
        scope.check_scope()?;
        let context = scope.context();
        if select(&self.registry.subjects, Selection::Qualified(scope.as_str())).next().is_some() {
            let message = format!("Context '{context}' is not empty; delete its subjects permanently first");
            return Err(Refusal::new(Code::ContextNotEmpty, message));
        }
        let records = vec![Key::Context(context.to_owned()).tombstone()];
        let response = Response { status: 204, body: Bytes::new() };
        Ok(Outcome::from(response).writing(records, Change::new("deleted context", scope, String::new())))
    }

    pub(super) fn require_unreferenced(&self, stored: &StoredSchema) -> Result<(), Refusal> {
        if self.registry.referrers(stored).next().is_none() {
            return Ok(());
        }
        let StoredSchema { subject, version, .. } = stored;
        let message = format!(
            "Other schemas refer to version {version} of subject '{subject}'; delete them first. The version's route \
             'referencedby' lists their ids"
        );
        Err(Refusal::new(Code::Referenced, message))
    }

    /// Refuses to erase what another soft-deleted schema refers to. Its records would stop decoding, or would decode
    /// under the next schema that gets the version's number.
    pub(super) fn require_unneeded(&self, versions: &[&StoredSchema]) -> Result<(), Refusal> {
        let erased: BTreeSet<_> = versions.iter().map(|stored| stored.place()).collect();
        for stored in versions {
            if let Some(referrer) = self.registry.all_referrers(stored).find(|it| !erased.contains(&it.place())) {
                let StoredSchema { subject, version, .. } = stored;
                let message = format!(
                    "The soft-deleted schema {} refers to version {version} of subject '{subject}'; delete it \
                     permanently first",
                    referrer.id
                );
                return Err(Refusal::new(Code::Referenced, message));
            }
        }
        Ok(())
    }

    /// Returns the records that remove versions. They first save each context's highest id from compaction.
    pub(super) fn erase(&self, versions: &[&StoredSchema]) -> Vec<Record> {
        let contexts: BTreeSet<&str> = versions.iter().map(|stored| stored.subject.context()).collect();
        let marks = contexts.into_iter().map(|context| Record::highest_id(context, self.registry.highest_id(context)));
        marks.chain(versions.iter().map(|stored| stored.key().tombstone())).collect()
    }

    fn erase_settings(&self, subject: &Subject) -> Vec<Record> {
        let mode = self.registry.modes.contains_key(subject).then(|| Key::Mode(subject.clone()));
        let config = self.registry.configs.contains_key(subject).then(|| Key::Config(subject.clone()));
        mode.iter().chain(&config).map(Key::tombstone).collect()
    }
}

fn already_deleted(code: Code, what: &str) -> Refusal {
    Refusal::new(code, format!("{what} is already soft-deleted; add permanent=true to remove it"))
}

fn not_deleted_yet(code: Code, what: &str) -> Refusal {
    Refusal::new(code, format!("{what} is not soft-deleted; delete it without permanent=true first"))
}
