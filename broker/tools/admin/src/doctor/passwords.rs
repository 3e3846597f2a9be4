//! Findings about passwords that outlive a change with Kafka's tools.

use goatq_rpc::describe_activity::PasswordRisks;

use super::{Finding, Severity};
use crate::survey::{Contact, Survey};

pub(super) const CHECK: &str = "passwords";

/// Returns the report of the broker with the newest metadata, among those whose release sends one.
fn newest(survey: &Survey) -> Option<&PasswordRisks> {
    let reports = survey.contacts.values().filter_map(|contact| match contact {
        Contact::Responds(Ok(health)) => Some((health.metadata_offset, health.passwords.as_ref()?)),
        _ => None,
    });
    reports.max_by_key(|(offset, _)| *offset).map(|(_, risks)| risks)
}

/// Names every user, because no other command lists them.
fn list(users: &[String]) -> Option<String> {
    let more = if users.len() >= PasswordRisks::MAX_USERS { " and possibly more" } else { "" };
    (!users.is_empty()).then(|| format!("{}{more}", users.join(", ")))
}

pub(super) fn finding(survey: &Survey) -> Option<Finding> {
    let users = list(&newest(survey)?.leftover)?;
    let summary = format!("a changed or deleted password may still work with the other SCRAM mechanism: {users}");
    let remedy = "Run `goatq user update NAME` with the current password, or `goatq user delete NAME`.";
    Some(Finding::new(Severity::Warning, CHECK, summary, remedy))
}

pub(super) fn note(survey: &Survey) -> Option<String> {
    let users = list(&newest(survey)?.unpaired)?;
    Some(format!(
        "Kafka's tools would change only one of the two SCRAM credentials of these users: {users}. Run \
         `goatq user update NAME` once before such a tool manages them."
    ))
}
