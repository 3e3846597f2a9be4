//! Applies the rules to the commands of users.
//!
//! The judgment is part of the controller's decision, so concurrent requests cannot exceed a total together.

use serde::{Deserialize, Serialize};

use super::{Guardrail, Shape, rule_name};
use crate::capacity::INTERNAL_TOPICS;
use crate::decide::{Command, ConfigValidator, Context, Decision, TopicDefaults};
use crate::image::MetadataImage;

/// A user's command. Its JSON extends that of the command, so a controller without guardrails reads it too.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Guarded<C> {
    #[serde(flatten)]
    pub command: C,
    /// Whether the rules bind the user, who then lacks Alter on the cluster.
    #[serde(default)]
    pub is_bound: bool,
}

impl<C> Guarded<C> {
    pub fn map<D>(self, wrap: impl FnOnce(C) -> D) -> Guarded<D> {
        Guarded { command: wrap(self.command), is_bound: self.is_bound }
    }
}

/// A command that creates or changes topics. It is exempt from the rules unless it is [`Guarded`].
pub trait Judged: Command {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<Self::Response>;
}

impl<C: Judged> Command for Guarded<C> {
    type Response = C::Response;

    fn decide(self, cx: &mut Context<'_>) -> Decision<C::Response> {
        let rules = if self.is_bound { cx.image.guardrails() } else { Vec::new() };
        let rules = (!rules.is_empty()).then(|| Rules::new(rules, cx.image, cx.validator, cx.defaults));
        self.command.decide_before(&mut Judge { rules, totals: None }, cx)
    }
}

/// A change that would make a topic worse against its rule. It tells nothing about other topics.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error(
    "Topic {topic} would break {}: {}. Stay within the rule, or ask an administrator; `goatq guardrail list` shows it.",
    rule_name(.prefix),
    .faults.join(", ")
)]
pub struct Violation {
    pub topic: String,
    pub prefix: String,
    pub faults: Vec<String>,
}

/// A cluster's rules, with all that decides a topic's effective values.
pub struct Rules<'a> {
    /// In the order of their prefixes.
    pub(super) rules: Vec<Guardrail>,
    pub(super) image: &'a MetadataImage,
    pub(super) validator: &'a dyn ConfigValidator,
    pub(super) defaults: &'a TopicDefaults,
    pub(super) dead_letter_prefix: String,
}

impl<'a> Rules<'a> {
    pub fn new(
        rules: Vec<Guardrail>,
        image: &'a MetadataImage,
        validator: &'a dyn ConfigValidator,
        defaults: &'a TopicDefaults,
    ) -> Self {
        debug_assert!(rules.is_sorted_by(|a, b| a.prefix < b.prefix));
        Self { rules, image, validator, defaults, dead_letter_prefix: validator.dead_letter_prefix() }
    }

    /// Returns the position of a topic's rule, which is the one with the longest prefix.
    pub(super) fn position(&self, topic: &str) -> Option<usize> {
        if INTERNAL_TOPICS.contains(&topic) {
            return None;
        }
        let mut name = topic.trim_start_matches(&self.dead_letter_prefix).as_bytes();
        loop {
            // Each prefix of the name is also a prefix of all that sorts between the two.
            let position = self.rules.partition_point(|rule| rule.prefix.as_bytes() <= name).checked_sub(1)?;
            let prefix = self.rules[position].prefix.as_bytes();
            if name.starts_with(prefix) {
                return Some(position);
            }
            name = &name[..name.iter().zip(prefix).take_while(|(a, b)| a == b).count()];
        }
    }

    /// Returns the partitions of the topics that follow each rule. Deleted topics do not count.
    fn totals(&self) -> Vec<u64> {
        let mut totals = vec![0; self.rules.len()];
        for topic in self.image.topics.iter() {
            if let Some(position) = self.position(&topic.name) {
                totals[position] += topic.partitions.len() as u64;
            }
        }
        totals
    }
}

/// Judges the topics of one command in turn.
pub struct Judge<'a> {
    rules: Option<Rules<'a>>,
    /// The partitions under each rule, with those that the command has added. Counted when a rule needs them.
    totals: Option<Vec<u64>>,
}

impl<'a> Judge<'a> {
    /// Returns a judge that admits everything.
    pub fn exempt() -> Self {
        Self { rules: None, totals: None }
    }

    /// Admits a change of a topic, unless it makes the topic worse against its rule. `shapes` returns the topic before
    /// the change, if it exists, and after it. The new partitions count from now on, so nothing may refuse it later.
    pub(crate) fn admit(
        &mut self,
        topic: &str,
        shapes: impl FnOnce(&Rules<'a>) -> (Option<Shape>, Shape),
    ) -> Result<(), Violation> {
        let Some(rules) = &self.rules else { return Ok(()) };
        let Some(position) = rules.position(topic) else { return Ok(()) };
        let Guardrail { prefix, bounds } = &rules.rules[position];
        let (before, after) = shapes(rules);
        let old = before.map(|shape| bounds.faults(&shape)).unwrap_or_default();
        let worse = bounds.faults(&after).into_iter().filter(|fault| fault.is_worse_than(&old));
        let mut faults: Vec<_> = worse.map(|fault| fault.text).collect();
        let added = after.partitions.saturating_sub(before.map_or(0, |shape| shape.partitions));
        if let Some(most) = bounds.max_total_partitions
            && added > 0
        {
            let total = &mut self.totals.get_or_insert_with(|| rules.totals())[position];
            if *total + added > most {
                faults.push(format!("partitions in all would rise by {added} (allowed: at most {most} in all)"));
            } else if faults.is_empty() {
                *total += added;
            }
        }
        if faults.is_empty() {
            Ok(())
        } else {
            Err(Violation { topic: topic.to_owned(), prefix: prefix.clone(), faults })
        }
    }
}
