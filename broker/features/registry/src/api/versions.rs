//! Reads the versions of one subject.

use std::collections::{BTreeMap, BTreeSet};

use super::lists::MAX_LISTED_SCHEMAS;
use super::{Call, Handled};
use crate::access::Right;
use crate::content::LATEST;
use crate::outcome::{Code, Refusal};
use crate::request::Shape;
use crate::state::Include;
use crate::subject::Subject;
use crate::{Outcome, StoredSchema};

impl<'a> Call<'a> {
    pub(super) fn list_versions(&self, subject: &Subject) -> Handled {
        let subject = self.open(Right::DESCRIBE, subject)?;
        let only_deleted = self.query.flag("deletedOnly");
        let negates = self.query.flag("deletedAsNegative");
        let include = if only_deleted { Include::All } else { self.query.include() };
        if !self.registry.has_subject(&subject, include) {
            return Err(Refusal::subject_not_found(&subject));
        }
        let numbers = self.registry.versions(&subject, Include::All).filter_map(|stored| match stored.deleted {
            true if negates => Some(stored.version.saturating_neg()),
            true => (include == Include::All).then_some(stored.version),
            false => (negates || !only_deleted).then_some(stored.version),
        });
        Ok(Outcome::json(&self.query.page(numbers, usize::MAX)?))
    }

    pub(super) fn get_version(&self, subject: &Subject, version: i32, shape: Shape) -> Handled {
        let right = if version == LATEST { Right::USE } else { Right::READ };
        self.view(self.find_version(right, subject, version, self.query.include())?)?.respond(shape)
    }

    pub(super) fn referenced_by(&self, subject: &Subject, version: i32) -> Handled {
        let target = self.find_version(Right::DESCRIBE, subject, version, Include::All)?;
        let visible = self.registry.referrers(target).filter(|referrer| self.may(Right::DESCRIBE, &referrer.subject));
        let ids: BTreeSet<i32> = visible.map(|referrer| referrer.id).collect();
        Ok(Outcome::json(&self.query.page(ids, MAX_LISTED_SCHEMAS)?))
    }

    pub(super) fn latest_with_metadata(&self, subject: &Subject) -> Handled {
        let subject = self.open(Right::USE, subject)?;
        let wanted: BTreeMap<&str, &str> = self.query.all("key").zip(self.query.all("value")).collect();
        let found = self.registry.versions(&subject, self.query.include()).rev().find(|stored| {
            let content = &stored.content;
            content.metadata.is_some() && wanted.iter().all(|(key, value)| content.property(key) == Some(value))
        });
        self.view(found.ok_or_else(|| self.schema_not_found(&subject))?)?.respond(Shape::Object)
    }

    fn find_version(
        &self,
        right: Right,
        subject: &Subject,
        version: i32,
        include: Include,
    ) -> Result<&'a StoredSchema, Refusal> {
        let subject = self.open(right, subject)?;
        let found = self.registry.version(&subject, version, include).or_else(|| {
            let mut namesakes = self.registry.namesakes(&subject).filter(|namesake| self.may(right, namesake));
            namesakes.find_map(|namesake| self.registry.version(&namesake, version, include))
        });
        found.ok_or_else(|| self.missing_version(&subject, version, include))
    }

    pub(super) fn missing_version(&self, subject: &Subject, version: i32, include: Include) -> Refusal {
        if self.registry.has_subject(subject, include) {
            version_not_found(subject, version)
        } else {
            Refusal::subject_not_found(subject)
        }
    }
}

pub(super) fn version_not_found(subject: &Subject, version: i32) -> Refusal {
    let version = if version == LATEST { "'latest'".to_owned() } else { version.to_string() };
    Refusal::new(Code::VersionNotFound, format!("Version {version} not found in subject '{subject}'."))
}
