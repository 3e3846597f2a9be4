//! `goatq cluster status`, `doctor` and `wait`. They also work when the cluster has no quorum or a full disk.

use std::process::ExitCode;

use serde_json::json;

use super::report::{Report, StatusResponses};
use crate::connect::ClientArgs;
use crate::exit;
use crate::progress::{Progress, poll};
use crate::table::{count, escape, wrap};
use goatq_admin::Admin;
use goatq_admin::doctor::{Finding, Severity};
use goatq_admin::survey::Survey;

/// The width of the severity column.
const INDENT: usize = 10;

/// Prints the report. Exits with a failure if the cluster has no quorum.
pub(super) async fn run(admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
    let survey = admin.survey().await?;
    let (problems, moving, topics) = tokio::join!(problems(admin, &survey), admin.reassignments(), admin.topics(None));
    let cluster = survey.cluster;
    let quorum = survey.quorum?;
    let responses = StatusResponses { cluster: &cluster, topics: &topics?, quorum: &quorum, reassignments: &moving? };
    let report = Report::from_responses(&responses, problems);
    args.print(&report, || report.to_string())?;
    Ok(exit::success_if(quorum.has_majority))
}

pub async fn problems(admin: &Admin, survey: &Survey) -> Vec<String> {
    let faults = admin.faults(survey).await.now.into_iter();
    faults.map(|finding| format!("{}. {}", escape(&finding.summary), escape(&finding.remedy))).collect()
}

pub(super) async fn doctor(admin: &Admin, args: &ClientArgs, ignore: &[String]) -> anyhow::Result<ExitCode> {
    let (mut findings, notes) = Progress::during("checking the cluster", admin.doctor_with_notes()).await?;
    findings.retain(|finding| !ignore.iter().any(|check| check == finding.check));
    let skipped = findings.iter().filter(|finding| finding.severity == Severity::Skipped).count();
    let risks = findings.len() - skipped;
    args.print(&findings, || {
        format_findings(&findings, &notes)
            + &match (risks, skipped) {
                (0, 0) => "No risks found.".to_owned(),
                (_, 0) => format!("Found {}.", count(risks, "risk")),
                _ => format!("Found {}; {} could not run.", count(risks, "risk"), count(skipped, "check")),
            }
    })?;
    Ok(if risks > 0 { exit::RISKS_FOUND.into() } else { exit::success_if(skipped == 0) })
}

/// Formats findings with their remedies, and then the notes.
pub(super) fn format_findings(findings: &[Finding], notes: &[String]) -> String {
    let mut text = String::new();
    for Finding { severity, check, summary, remedy } in findings {
        let severity = format!("{severity:?}").to_uppercase();
        let summary = wrap(&format!("{check}: {summary}"), INDENT);
        let remedy = wrap(remedy, INDENT);
        text += &format!("{severity:INDENT$}{summary}\n{:INDENT$}{remedy}\n\n", "");
    }
    notes.iter().fold(text, |text, note| text + &wrap(note, 0) + "\n")
}

pub(super) async fn wait(admin: &Admin, args: &ClientArgs, brokers: usize, healthy: bool) -> anyhow::Result<ExitCode> {
    poll(args.wait, async || {
        let live = admin.cluster().await?.live_brokers().len();
        if live < brokers {
            return Ok(Some(format!("waiting for brokers: {live} of {brokers} are up")));
        }
        let quorum = admin.quorum().await?;
        if !quorum.has_majority {
            return Ok(Some("waiting for a metadata quorum".to_owned()));
        }
        let topics = if healthy { admin.topics(None).await? } else { Vec::new() };
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let behind =
            partitions.filter(|partition| partition.leader.is_none() || partition.is_under_replicated()).count();
        if behind > 0 {
            return Ok(Some(format!("waiting for {}", count(behind, "offline or under-replicated partition"))));
        }
        let silent = quorum.voters.iter().find(|voter| healthy && !voter.responsive);
        Ok(silent.map(|voter| format!("waiting for voter {}", voter.id)))
    })
    .await?;
    args.finish(&json!({ "ready": true }), || "The cluster is ready.")
}
