//! Rules about how the brokers respond, and about the problems that they report.

use std::collections::BTreeMap;

use goatq_runtime::telemetry::health::Problem;

use super::Severity::{Critical, Warning};
use super::{CHECKS, Finding, or_skipped};
use crate::cluster::Broker;
use crate::survey::{Contact, Survey};

/// Finds the brokers that are fenced, and the others that clients cannot reach.
pub(super) fn brokers(survey: &Survey) -> Vec<Finding> {
    let responds = |broker: &Broker| matches!(survey.contacts.get(&broker.id), Some(Contact::Responds(_)));
    let fenced = |running| {
        let brokers = survey.cluster.brokers.iter().filter(move |broker| broker.fenced && responds(broker) == running);
        brokers.map(|broker| broker.id)
    };
    let remedy = "Start them, or run `goatq cluster drain ID --unregister` for one that will not return.";
    let down = Finding::new(Warning, "brokers", "brokers are down", remedy).affecting(fenced(false));
    let remedy = "Their /readyz gives the reason. They rejoin by themselves once it is resolved.";
    let running = Finding::new(Warning, "brokers", "brokers run but are fenced", remedy).affecting(fenced(true));
    let unfenced = survey.cluster.brokers.iter().filter(|broker| !broker.fenced);
    let unreachable = unfenced.filter_map(|broker| address(broker, survey.contacts.get(&broker.id)?));
    down.into_iter().chain(running).chain(unreachable).collect()
}

fn address(Broker { id, host, port, .. }: &Broker, contact: &Contact) -> Option<Finding> {
    let reason = match contact {
        Contact::Responds(_) => return None,
        Contact::Unreachable(error) => error.to_string(),
        Contact::OtherCluster(cluster) => format!("the address leads to cluster {cluster}"),
        Contact::OtherNode(other) => format!("the address leads to node {other}"),
    };
    let summary = format!("clients here cannot reach broker {id} at {host}:{port} ({reason})");
    let remedy = "Check its advertised.listeners, the firewall and any proxy in between, and that its process runs.";
    Some(Finding::new(Critical, "addresses", summary, remedy))
}

/// Lists each reported problem once, with the nodes that report it. `disks` are the findings that are already known.
pub(super) fn problems(survey: &Survey, disks: &[Finding]) -> Vec<Finding> {
    let leader = survey.quorum.as_ref().ok().filter(|quorum| quorum.has_majority).map(|quorum| quorum.leader);
    let (mut reporters, mut findings) = (BTreeMap::<_, Vec<String>>::new(), Vec::new());
    for (id, contact) in &survey.contacts {
        let health = match contact {
            Contact::Responds(Ok(health)) => health,
            Contact::Responds(Err(error)) => {
                let error = error.clone().about(format_args!("node {id}: cannot read its problems"));
                findings.extend(or_skipped("brokers", Err(error)));
                continue;
            }
            _ => continue,
        };
        let is_full = disks.iter().any(|finding| finding.summary.starts_with(&format!("node {id}: disk ")));
        for (name, problems) in &health.checks {
            // A newer release may have more checks.
            let check = CHECKS.into_iter().find(|check| check == name).unwrap_or("brokers");
            for problem in problems.iter().filter(|problem| !(is_full && problem.text.starts_with("disk full"))) {
                let severity = if problem.blocks_readiness { Critical } else { Warning };
                reporters.entry((check, severity, text(problem, leader))).or_default().push(id.to_string());
            }
        }
    }
    findings.extend(reporters.into_iter().map(|((check, severity, text), nodes)| {
        let (cause, remedy) = text.split_once(". ").unwrap_or((&text, "The node's log has the details"));
        let summary = match &nodes[..] {
            [node] => format!("node {node} reports: {cause}"),
            nodes => format!("nodes {} report: {cause}", nodes.join(", ")),
        };
        Finding::new(severity, check, summary, format!("{}.", remedy.trim_end_matches('.')))
    }));
    findings
}

/// A node that is cut off cannot know that a majority lives, and a recovery would then split the cluster.
fn text(problem: &Problem, leader: Option<i32>) -> String {
    match leader {
        Some(leader) if problem.text.contains("cluster recover") => format!(
            "it is cut off from the metadata quorum, which works and is led by node {leader}. Check the network between \
             the reporting node and the voters"
        ),
        _ => problem.text.clone(),
    }
}

#[cfg(test)]
mod tests {
    use goatq_rpc::describe_activity::NodeHealth;

    use super::*;
    use crate::cluster::{Cluster, Quorum};

    fn survey(has_majority: bool, reports: &[(i32, &str, &str)]) -> Survey {
        let contact = |&(node_id, check, text): &(i32, &str, &str)| {
            let checks = [(check.to_owned(), vec![Problem::degraded(text)])].into();
            (node_id, Contact::Responds(Ok(NodeHealth { node_id, metadata_offset: 0, checks, passwords: None })))
        };
        let quorum = Quorum { leader: 2, epoch: 1, high_watermark: 1, has_majority, voters: vec![], observers: vec![] };
        let cluster = Cluster { id: String::new(), brokers: Vec::new() };
        Survey { cluster, quorum: Ok(quorum), contacts: reports.iter().map(contact).collect() }
    }

    #[test]
    fn a_problem_is_listed_once_with_the_nodes_that_report_it() {
        let skew = "the clock of node 3 is ahead. Correct it";
        let found = problems(&survey(true, &[(1, "clocks", skew), (2, "clocks", skew), (3, "newer", "odd")]), &[]);
        let found: Vec<_> = found.iter().map(|it| (it.check, &*it.summary, &*it.remedy)).collect();
        assert_eq!(found[0], ("brokers", "node 3 reports: odd", "The node's log has the details."));
        assert_eq!(found[1..], [("clocks", "nodes 1, 2 report: the clock of node 3 is ahead", "Correct it.")]);
    }

    #[test]
    fn recovery_is_not_suggested_while_a_majority_lives() {
        for has_majority in [true, false] {
            let found =
                problems(&survey(has_majority, &[(1, "quorum", "no quorum. Run `goatq cluster recover`")]), &[]);
            assert_eq!(found[0].remedy.contains("recover"), !has_majority);
            assert_eq!(found[0].summary.starts_with("node 1 reports: it is cut off"), has_majority);
        }
    }
}
