//! Checks a schema against a subject's versions.

use serde_json::json;

use super::draft::{Age, Draft, HIDDEN_REASON, Submission};
use super::versions::version_not_found;
use super::{Call, Handled};
use crate::access::Right;
use crate::content::LATEST;
use crate::outcome::{Code, Refusal};
use crate::settings::Level;
use crate::state::Include;
use crate::subject::Subject;
use crate::{Outcome, StoredSchema, json};

/// The reasons in one response, for each direction.
const MAX_REASONS: usize = 100;

impl<'a> Call<'a> {
    /// Without a version, the subject's level selects the versions.
    pub(super) fn check_compatibility(&self, subject: &Subject, version: Option<i32>) -> Handled {
        let subject = self.open(Right::USE, subject)?;
        let submission: Submission = json::body(self.body)?;
        let chosen = version.and_then(|version| self.registry.version(&subject, version, Include::Live));
        if let (None, Some(version)) = (chosen, version.filter(|&version| version != LATEST)) {
            return Err(version_not_found(&subject, version));
        }
        let draft = submission.into_definition().and_then(|it| self.draft(&subject, it, Age::New));
        let reasons = draft.and_then(|draft| match version {
            Some(_) => self.reasons(&subject, &draft, &mut chosen.into_iter()),
            None => self.reasons(&subject, &draft, &mut self.registry.versions(&subject, Include::Live).rev()),
        });
        if !self.query.flag("verbose") {
            return Ok(Outcome::json(&json!({ "is_compatible": reasons?.is_empty() })));
        }
        let reasons = match reasons {
            Err(refusal) if refusal.code == Code::InvalidSchema => vec![refusal.message],
            other => other?,
        };
        Ok(Outcome::json(&json!({ "is_compatible": reasons.is_empty(), "messages": reasons })))
    }

    pub(super) fn require_compatible(&self, subject: &Subject, draft: &Draft) -> Result<(), Refusal> {
        let reasons = self.reasons(subject, draft, &mut self.registry.versions(subject, Include::Live).rev())?;
        if reasons.is_empty() {
            return Ok(());
        }
        let level = json::name_of(&self.registry.effective_config(subject).level());
        let message = format!(
            "Schema being registered is incompatible with an earlier schema of subject '{subject}', whose level is \
             {level}. {}. Change the schema or the level",
            reasons.join(". ")
        );
        Err(Refusal::new(Code::Incompatible, message))
    }

    /// Returns the reasons against the first version that the draft does not fit.
    fn reasons(
        &self,
        subject: &Subject,
        draft: &Draft,
        newest_first: &mut dyn Iterator<Item = &'a StoredSchema>,
    ) -> Result<Vec<String>, Refusal> {
        let config = self.registry.effective_config(subject);
        let group = config.compatibility_group.as_deref();
        let same_group = |stored: &&StoredSchema| {
            group.is_none_or(|group| stored.content.property(group) == draft.content.property(group))
        };
        for stored in newest_first.filter(same_group).take(config.level().depth()) {
            let reasons = self.reasons_against(draft, stored, config.level())?;
            if !reasons.is_empty() {
                return Ok(reasons);
            }
        }
        Ok(Vec::new())
    }

    fn reasons_against(&self, draft: &Draft, stored: &StoredSchema, level: Level) -> Result<Vec<String>, Refusal> {
        let new = &draft.parsed;
        let old = &self.parse_stored(stored)?;
        let version = stored.version;
        let mut reasons = Vec::new();
        let mut check = |reader, writer, heading: String| {
            let problems = self.cx.cache.problems(reader, writer);
            if !problems.is_empty() && !self.may_read_references(stored) {
                reasons.push(format!("{heading}: {HIDDEN_REASON}"));
                return;
            }
            reasons.extend(problems.iter().take(MAX_REASONS).map(|problem| format!("{heading}: {problem}")));
            if problems.len() > MAX_REASONS {
                reasons.push(format!("{heading}: there are {} more reasons", problems.len() - MAX_REASONS));
            }
        };
        if level.is_backward() {
            check(new, old, format!("The new schema cannot read data written with version {version}"));
        }
        if level.is_forward() {
            check(old, new, format!("Version {version} cannot read data written with the new schema"));
        }
        Ok(reasons)
    }
}
