//! Lists of contexts, subjects and schemas. Each has only what the user may see.

use std::collections::BTreeMap;

use super::view::View;
use super::{Call, Handled};
use crate::access::Right;
use crate::outcome::{Code, Refusal};
use crate::state::{Versions, select};
use crate::subject::{DEFAULT_CONTEXT, Selection, Subject};
use crate::{Outcome, StoredSchema};

/// One page of schemas, as in Confluent's registry.
pub(super) const MAX_LISTED_SCHEMAS: usize = 1000;
const MAX_LISTED_BYTES: usize = 64 << 20;

impl Call<'_> {
    pub(super) fn list_contexts(&self) -> Handled {
        let sees_all = Right::DESCRIBE_CONFIGS.is_granted(self.cx.access, None);
        let sees_a_subject = |context: &str| {
            let scope = Subject::in_context(context, "");
            let mut subjects = select(&self.registry.subjects, Selection::under(&scope));
            subjects.any(|(subject, _)| self.may(Right::DESCRIBE, subject))
        };
        let prefix = self.query.text("contextPrefix").unwrap_or_default();
        let contexts = self.contexts().filter(|context| context.starts_with(prefix));
        let visible = contexts.filter(|&context| sees_all || context == DEFAULT_CONTEXT || sees_a_subject(context));
        Ok(Outcome::json(&self.query.page(visible, usize::MAX)?))
    }

    pub(super) fn list_subjects(&self, prefix: &str) -> Handled {
        let only_deleted = self.query.flag("deletedOnly");
        let include = self.query.include();
        let is_listed = |versions: &Versions| {
            if only_deleted { versions.live.is_empty() } else { !versions.get(include).is_empty() }
        };
        let subjects = select(&self.registry.subjects, Selection::prefix(prefix))
            .filter(|(subject, versions)| is_listed(versions) && self.may(Right::DESCRIBE, subject))
            .map(|(subject, _)| subject);
        Ok(Outcome::json(&self.query.page(subjects, usize::MAX)?))
    }

    /// The list has the schemas' texts, so it needs Read.
    pub(super) fn list_schemas(&self, prefix: &str) -> Handled {
        let selection = Selection::prefix(prefix);
        let aliases = if self.query.flag("aliases") { self.aliases(selection) } else { BTreeMap::new() };
        let mut subjects: Vec<&Subject> =
            select(&self.registry.subjects, selection).map(|(subject, _)| subject).collect();
        subjects.extend(aliases.keys().filter(|target| !selection.contains(target)));
        subjects.sort();

        let include = self.query.include();
        let latest_only = self.query.flag("latestOnly");
        let versions_of = |subject| {
            let mut versions = self.registry.versions(subject, include);
            let latest = versions.next_back();
            versions.take_while(move |_| !latest_only).chain(latest)
        };
        let rule_type = self.query.text("ruleType").filter(|rule_type| !rule_type.is_empty());
        let has_rule = |stored: &&StoredSchema| {
            rule_type.is_none_or(|wanted| stored.content.rules().is_some_and(|rules| rules.has_type(wanted)))
        };
        let readable = subjects.into_iter().filter(|subject| self.may(Right::READ, subject));
        let page = self.query.page(readable.flat_map(versions_of).filter(has_rule), MAX_LISTED_SCHEMAS)?;
        let bytes: usize = page.iter().map(|stored| stored.content.bytes).sum();
        if bytes > MAX_LISTED_BYTES {
            let message =
                format!("The schemas have {bytes} bytes, and the limit is {MAX_LISTED_BYTES}; use a lower 'limit'");
            return Err(Refusal::new(Code::TooLarge, message));
        }
        let views = page.into_iter().map(|stored| View {
            aliases: aliases.get(&stored.subject).cloned().unwrap_or_default(),
            ..View::of(stored).without_status()
        });
        Ok(Outcome::json(&views.collect::<Vec<_>>()))
    }

    /// Returns the selected aliases by their targets.
    fn aliases<'s>(&'s self, selection: Selection<'s>) -> BTreeMap<Subject, Vec<&'s Subject>> {
        let mut by_target: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (subject, config) in select(&self.registry.configs, selection) {
            if let Some(alias) = &config.alias
                && self.may(Right::DESCRIBE, subject)
            {
                by_target.entry(subject.resolve(alias)).or_default().push(subject);
            }
        }
        by_target
    }
}
