//! Guardrails: an administrator's rules for the topics that users create and change.
//!
//! - This file stores the rules.
//! - `shape.rs` measures a topic's effective values against a rule.
//! - `judge.rs` finds a topic's rule, and refuses the changes of a [`Guarded`] command that make a topic worse.
//! - `report.rs` finds the existing topics that break their rule.

mod judge;
mod report;
mod shape;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::judge::{Guarded, Judge, Judged, Rules, Violation};
pub use self::report::{Breach, RuleStatus};
pub(super) use self::shape::Shape;
use super::subjects::GUARDRAILS;
use super::{Command, Context, Decision};
use crate::durability::Durability;
use crate::format::Gate;
use crate::image::MetadataImage;
use crate::topic_name;

/// The most rules of a cluster. Each decision on a topic reads them all.
pub const MAX_GUARDRAILS: usize = 1_000;
/// The default of `errors.deadletterqueue.topic.name.prefix`. A topic `dlq.NAME` follows the rule for `NAME`.
pub(super) const DEAD_LETTER_PREFIX: &str = "dlq.";

/// The rule for the topics with a prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guardrail {
    /// Empty in the default rule, which is for all other topics.
    pub prefix: String,
    #[serde(flatten)]
    pub bounds: Bounds,
}

/// What a rule allows. `None` is no bound.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bounds {
    pub min_replicas: Option<u64>,
    pub max_replicas: Option<u64>,
    pub min_insync_replicas: Option<u64>,
    /// Of each topic.
    pub max_partitions: Option<u64>,
    /// Of all topics that follow the rule.
    pub max_total_partitions: Option<u64>,
    pub max_retention_ms: Option<u64>,
    /// Of each partition.
    pub max_retention_bytes: Option<u64>,
    pub min_durability: Option<Durability>,
    pub forbids_unclean_elections: bool,
}

impl MetadataImage {
    /// Returns the guardrails, in the order of their prefixes.
    pub fn guardrails(&self) -> Vec<Guardrail> {
        GUARDRAILS.readable(self).map(|(prefix, bounds)| Guardrail { prefix, bounds }).collect()
    }
}

/// Names the rule with a prefix, as in `the guardrail for pay.*`.
pub fn rule_name(prefix: &str) -> String {
    if prefix.is_empty() { "the default guardrail".to_owned() } else { format!("the guardrail for {prefix}*") }
}

impl Guardrail {
    /// Checks that the prefix can match a topic, and that a topic can meet the bounds.
    pub fn check(&self) -> Result<(), GuardrailError> {
        let invalid = |reason: String| Err(GuardrailError::Invalid(reason));
        // The names `.` and `..` are illegal, but they begin legal ones.
        if !["", ".", ".."].contains(&&*self.prefix) && topic_name::check(&self.prefix).is_err() {
            return invalid(format!(
                "No topic's name begins with {:?}. A prefix has up to 249 letters, digits, '.', '_' and '-', and no \
                 wildcard",
                self.prefix.chars().take(300).collect::<String>()
            ));
        }
        if self.prefix.starts_with(DEAD_LETTER_PREFIX) {
            return invalid(format!(
                "A topic {DEAD_LETTER_PREFIX}NAME follows the rule for NAME. Leave {DEAD_LETTER_PREFIX} out of the prefix"
            ));
        }
        let bounds = &self.bounds;
        let counts = [bounds.min_replicas, bounds.max_replicas, bounds.min_insync_replicas, bounds.max_partitions];
        if counts.contains(&Some(0)) {
            return invalid("A bound on a topic's replicas, minimum ISR or partitions must be at least 1".to_owned());
        }
        let needed = bounds.min_replicas.max(bounds.min_insync_replicas);
        if let Some((needed, most)) = needed.zip(bounds.max_replicas)
            && needed > most
        {
            return invalid(format!("The rule needs {needed} replicas but allows at most {most}. Raise the maximum"));
        }
        Ok(())
    }
}

/// Deletes and sets rules, all or none. A rule that is set replaces the one with its prefix.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ChangeGuardrails {
    pub set: Vec<Guardrail>,
    /// Prefixes. One without a rule is skipped.
    pub delete: Vec<String>,
}

/// Why the rules stay as they are.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum GuardrailError {
    #[error(
        "Guardrails need format level {level}, but the cluster is at level {0}. Upgrade every node, then run `goatq \
         cluster upgrade`.",
        level = Gate::Guardrails.level()
    )]
    FormatLevel(i16),
    #[error("{0}.")]
    Invalid(String),
    #[error("A cluster holds at most {MAX_GUARDRAILS} guardrails. Delete some, or use shorter prefixes.")]
    TooMany,
}

impl ChangeGuardrails {
    /// Returns the rules that the cluster has after the change, in the order of their prefixes.
    pub fn outcome(&self, image: &MetadataImage) -> Result<Vec<Guardrail>, GuardrailError> {
        if !self.set.is_empty() && !image.features.allows(Gate::Guardrails) {
            return Err(GuardrailError::FormatLevel(image.features.format_level()));
        }
        let mut rules = BTreeMap::new();
        rules.extend(GUARDRAILS.readable(image));
        for prefix in &self.delete {
            rules.remove(prefix);
        }
        for rule in &self.set {
            rule.check()?;
            rules.insert(rule.prefix.clone(), rule.bounds);
        }
        if rules.len() > MAX_GUARDRAILS {
            return Err(GuardrailError::TooMany);
        }
        Ok(rules.into_iter().map(|(prefix, bounds)| Guardrail { prefix, bounds }).collect())
    }
}

impl Command for ChangeGuardrails {
    type Response = Result<(), GuardrailError>;

    fn decide(self, cx: &mut Context<'_>) -> Decision<Self::Response> {
        let rules = match self.outcome(cx.image) {
            Ok(rules) => rules,
            Err(error) => return Decision::unchanged(Err(error)),
        };
        let is_gone = |prefix: String| rules.binary_search_by(|rule| rule.prefix.cmp(&prefix)).is_err();
        let mut records = GUARDRAILS.remove_if(cx.image, is_gone);
        for rule in &rules {
            if GUARDRAILS.read(cx.image, &rule.prefix).ok().flatten() != Some(rule.bounds) {
                records.push(GUARDRAILS.set(&rule.prefix, Some(&rule.bounds)));
            }
        }
        Decision { records, response: Ok(()) }
    }
}
