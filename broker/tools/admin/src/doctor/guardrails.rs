//! Topics that break their guardrail, and guardrails that bind nobody.

use goatq_metadata::decide::guardrails::rule_name;

use super::{Finding, Severity};
use crate::guardrails::Guardrails;

pub(super) const CHECK: &str = "guardrails";

pub(super) fn findings(guardrails: &Guardrails) -> Vec<Finding> {
    let warning = |summary: String, remedy| Finding::new(Severity::Warning, CHECK, summary, remedy);
    let mut findings = Vec::new();
    if guardrails.binds_nobody && !guardrails.rules.is_empty() {
        let summary = "guardrails bind nobody, because without an authorizer every client has Alter on the cluster";
        findings.push(warning(summary.to_owned(), "Set authorizer.class.name, or delete the guardrails."));
    }
    for rule in &guardrails.rules {
        let name = rule_name(&rule.status.rule.prefix);
        let remedy = "Run `goatq guardrail list` for the values. Change the topics, or the rule.";
        let topics = rule.status.breaches.iter().map(|breach| &breach.topic);
        findings.extend(warning(format!("topics break {name}"), remedy).affecting(topics));
        if let Some((total, most)) = rule.excess() {
            let summary = format!("the topics under {name} have {total} partitions, but it allows {most}");
            findings
                .push(warning(summary, "Delete topics, or raise --max-total-partitions with `goatq guardrail set`."));
        }
    }
    findings
}
