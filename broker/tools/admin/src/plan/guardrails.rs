//! Setting and deleting guardrails.

use goatq_metadata::decide::guardrails::{ChangeGuardrails, rule_name};

use super::{Plan, Step};
use crate::guardrails::{Bounds, Guardrail, Guardrails, NO_AUTHORIZER, Rule};
use crate::{Admin, AdminError, ErrorKind, Result, count};

/// The most topics that a plan names.
const MAX_NAMED: usize = 10;

impl Plan {
    /// Creates or changes the rule with a prefix. `edit` gets its present bounds.
    pub async fn set_guardrail(admin: &Admin, prefix: &str, edit: impl FnOnce(&mut Bounds)) -> Result<Self> {
        let before = current(admin).await?;
        let old = before.find(prefix).map(|rule| rule.status.rule.bounds);
        let mut bounds = old.unwrap_or_default();
        edit(&mut bounds);
        let set = vec![Guardrail { prefix: prefix.to_owned(), bounds }];
        let change = ChangeGuardrails { set, delete: Vec::new() };
        let after = admin.change_guardrails(&change, true).await?;
        let mut plan = Self::default();
        plan.warnings.extend(after.binds_nobody.then(|| NO_AUTHORIZER.to_owned()));
        if prefix == "default" {
            plan.warnings.push(
                "this rule is for the topics that begin with `default`; for all others, pass --default".to_owned(),
            );
        }
        if let Some(rule) = after.find(prefix) {
            plan.warnings.extend(breaches(rule));
            if !rule.status.default_faults.is_empty() {
                plan.warnings.push(format!(
                    "a topic with the cluster's defaults breaks the rule, so clients must set these, and cannot \
                     auto-create topics: {}",
                    rule.status.default_faults.join(", ")
                ));
            }
            if old != Some(bounds) {
                plan.changes.push(format!("Set {}: {}.", rule_name(prefix), rule.summary));
                plan.steps.push(Step::ChangeGuardrails(change));
            }
        }
        if old.is_none()
            && let Some(wider) = wider(&before, prefix)
        {
            let name = rule_name(&wider.status.rule.prefix);
            plan.warnings.push(format!("the rule inherits no bound from {name}, because the longest prefix decides"));
        }
        Ok(plan)
    }

    /// Deletes the rule with a prefix.
    pub async fn delete_guardrail(admin: &Admin, prefix: &str) -> Result<Self> {
        if current(admin).await?.find(prefix).is_none() {
            return Err(AdminError::new(ErrorKind::NotFound, format!("{} does not exist", rule_name(prefix))));
        }
        let change = ChangeGuardrails { set: Vec::new(), delete: vec![prefix.to_owned()] };
        let after = admin.change_guardrails(&change, true).await?;
        let wider = wider(&after, prefix);
        let next = wider.map_or_else(|| "no rule".to_owned(), |rule| rule_name(&rule.status.rule.prefix));
        Ok(Self {
            changes: vec![format!("Delete {}. Its topics then follow {next}.", rule_name(prefix))],
            warnings: wider.map(breaches).unwrap_or_default(),
            steps: vec![Step::ChangeGuardrails(change)],
            topic: None,
        })
    }
}

/// Returns the latest rules by way of an empty change, which also checks the user's right and the format level.
async fn current(admin: &Admin) -> Result<Guardrails> {
    admin.change_guardrails(&ChangeGuardrails::default(), true).await
}

/// Returns the rule for the topics with a prefix that has no rule of its own.
fn wider<'a>(guardrails: &'a Guardrails, prefix: &str) -> Option<&'a Rule> {
    guardrails.rules.iter().rfind(|rule| prefix.starts_with(&rule.status.rule.prefix))
}

fn breaches(rule: &Rule) -> Vec<String> {
    let status = &rule.status;
    let name = rule_name(&status.rule.prefix);
    let mut warnings = Vec::new();
    for breach in status.breaches.iter().take(MAX_NAMED) {
        warnings.push(format!(
            "topic {} breaks {name}, and stays as it is: {}",
            breach.topic,
            breach.faults.join(", ")
        ));
    }
    if status.breaking_topics > warnings.len() {
        let more = count(status.breaking_topics - warnings.len(), "more topic");
        warnings.push(format!("{name} is broken by {more}; see `goatq guardrail list`"));
    }
    if let Some((total, most)) = rule.excess() {
        warnings.push(format!("the topics under {name} have {total} partitions, which is more than {most} already"));
    }
    warnings
}
