//! Copies guardrails from a goatQ source, if the operator asked for them.

use goatq_metadata::decide::guardrails::{ChangeGuardrails, Guardrail};
use goatq_metadata::decide::mirrors::{GuardrailPlan, MirrorChange};
use goatq_metadata::format::Gate;
use goatq_metadata::image::MetadataImage;
use goatq_metadata::record::MirrorRecord;
use goatq_rpc::inventory::{StateKind, guardrail_bounds, guardrail_name};
use goatq_rpc::mirror::{MirrorCall, MirrorError};

use super::access::{AccessChange, Copied};
use super::link::Link;
use super::source::SourceMetadata;
use super::{Mirrors, standby};

pub(crate) fn are_copied(mirror: &MirrorRecord) -> bool {
    standby::selected(mirror).contains(&StateKind::Guardrails.name())
}

/// Returns the source's rules, or `None` if it cannot have any.
pub(crate) async fn read(link: &Link, source: &SourceMetadata) -> Result<Option<Vec<Guardrail>>, MirrorError> {
    if link.source.format_level(&source.origin).await? < Some(Gate::Guardrails.level()) {
        return Ok(None);
    }
    link.source.call(&source.origin, &MirrorCall::Guardrails).await.map(Some)
}

/// Describes what a change does to this cluster's rules. Fails if the cluster would refuse it.
pub(crate) fn describe(image: &MetadataImage, change: &ChangeGuardrails) -> Result<Vec<AccessChange>, MirrorError> {
    let before = image.guardrails();
    let after = change.outcome(image).map_err(MirrorError::invalid)?;
    let has_prefix = |rules: &[Guardrail], rule: &Guardrail| rules.iter().any(|it| it.prefix == rule.prefix);
    let deleted = before.iter().filter(|rule| !has_prefix(&after, rule)).map(|rule| ("deleted", rule));
    let set = after.iter().filter(|rule| !before.contains(rule));
    let set = set.map(|rule| (if has_prefix(&before, rule) { "altered" } else { "created" }, rule));
    let described = deleted.chain(set).map(|(action, rule)| AccessChange {
        action,
        resource: guardrail_name(&rule.prefix),
        details: guardrail_bounds(&rule.bounds),
    });
    Ok(described.collect())
}

/// The result of comparing the rules with the source's.
#[derive(Default)]
pub(crate) struct GuardrailSteps {
    /// `None` if the mirror has nothing to do.
    change: Option<MirrorChange>,
    pub(crate) effects: Vec<AccessChange>,
    pub(crate) notes: Vec<String>,
}

impl Mirrors {
    pub(crate) async fn survey_guardrails(
        &self,
        link: &Link,
        source: &SourceMetadata,
    ) -> Result<GuardrailSteps, MirrorError> {
        if !are_copied(&link.mirror) {
            return Ok(GuardrailSteps::default());
        }
        let rules = read(link, source).await?.unwrap_or_default();
        let image = self.applied.image();
        let plan = GuardrailPlan::new(&image, link.mirror.id, &rules);
        let reason = "does not follow the source: an operator or another mirror has set or deleted it in this cluster";
        Ok(GuardrailSteps {
            effects: describe(&image, &plan.change)?,
            notes: plan.kept.iter().map(|prefix| format!("{} {reason}", guardrail_name(prefix))).collect(),
            change: (!plan.is_empty()).then_some(MirrorChange::Guardrails(rules)),
        })
    }

    pub(crate) async fn copy_guardrails(&self, link: &Link, source: &SourceMetadata) -> Result<Copied, MirrorError> {
        let GuardrailSteps { change, effects, notes } = self.survey_guardrails(link, source).await?;
        let mut copied = Copied { notes, ..Copied::default() };
        if let Some(change) = change {
            copied.problems = self.change(link.mirror.id, change).await?;
        }
        if copied.problems.is_empty() {
            effects.iter().for_each(|effect| self.audit(link, effect));
        }
        Ok(copied)
    }
}
