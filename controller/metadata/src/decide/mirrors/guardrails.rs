//! The guardrails that a standby copies.
//!
//! A *mark* holds the bounds that the mirror gave a rule, so the mirror notices when an operator has changed them.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::Uuid;

use crate::decide::guardrails::{Bounds, ChangeGuardrails, Guardrail};
use crate::decide::subjects::{GUARDRAILS, MIRROR_GUARDRAILS};
use crate::decide::{Command, Context, Decision};
use crate::image::MetadataImage;
use crate::record::MetadataRecord;

/// What makes this cluster's rules follow a source's.
#[derive(Debug, Default)]
pub struct GuardrailPlan {
    pub change: ChangeGuardrails,
    /// The prefixes whose rules differ, because an operator or another mirror has set or deleted them.
    pub kept: Vec<String>,
    /// The prefixes that are no longer the mirror's.
    released: Vec<String>,
}

impl GuardrailPlan {
    pub fn new(image: &MetadataImage, mirror_id: Uuid, source: &[Guardrail]) -> Self {
        let marks = copied_guardrails(image, mirror_id);
        let source: BTreeMap<_, _> = source.iter().map(|rule| (&rule.prefix, rule.bounds)).collect();
        let mut plan = Self::default();
        for prefix in source.keys().copied().chain(marks.keys()).collect::<BTreeSet<_>>() {
            let local = GUARDRAILS.read(image, prefix).unwrap_or(None);
            let is_copy = marks.get(prefix) == local.as_ref();
            match source.get(prefix) {
                Some(&bounds) if local == Some(bounds) => {}
                Some(&bounds) if is_copy => plan.change.set.push(Guardrail { prefix: prefix.clone(), bounds }),
                Some(_) => plan.kept.push(prefix.clone()),
                None => {
                    plan.change.delete.extend(is_copy.then(|| prefix.clone()));
                    plan.released.push(prefix.clone());
                }
            }
        }
        plan
    }

    pub fn is_empty(&self) -> bool {
        self.change.set.is_empty() && self.released.is_empty()
    }
}

/// Returns the bounds that a mirror gave each prefix.
pub fn copied_guardrails(image: &MetadataImage, mirror_id: Uuid) -> BTreeMap<String, Bounds> {
    MIRROR_GUARDRAILS.of_mirror(mirror_id).readable(image).collect()
}

/// The response has a message if this cluster refuses the rules.
pub(super) fn follow(mirror_id: Uuid, source: &[Guardrail], cx: &mut Context<'_>) -> Decision<Vec<String>> {
    let plan = GuardrailPlan::new(cx.image, mirror_id, source);
    let mut records = mark(mirror_id, &plan.change.set);
    records.extend(plan.released.iter().map(|prefix| MIRROR_GUARDRAILS.of_mirror(mirror_id).set(prefix, None)));
    let changed = plan.change.decide(cx);
    match changed.response {
        Ok(()) => Decision { records: [changed.records, records].concat(), response: Vec::new() },
        Err(error) => Decision::unchanged(vec![format!("guardrails: {error}")]),
    }
}

pub(super) fn mark(mirror_id: Uuid, rules: &[Guardrail]) -> Vec<MetadataRecord> {
    rules.iter().map(|rule| MIRROR_GUARDRAILS.of_mirror(mirror_id).set(&rule.prefix, Some(&rule.bounds))).collect()
}

/// Removes all marks of a mirror.
pub(super) fn release(image: &MetadataImage, mirror_id: Uuid) -> Vec<MetadataRecord> {
    MIRROR_GUARDRAILS.of_mirror(mirror_id).remove_if(image, |_| true)
}
