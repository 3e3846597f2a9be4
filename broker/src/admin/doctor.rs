//! Finds risks in a running cluster. This file collects the facts; the submodules hold the rules and do no I/O.

mod nodes;
mod replication;
mod tiering;

use std::fmt::Display;

use goatq_controller::format::BASE_FORMAT_LEVEL;
use goatq_protocol::message::DescribeLogDirsRequest;
use serde::Serialize;

use super::cluster::Cluster;
use super::configs::{ConfigEntry, Resource, describe_request, entries, value_of};
use super::topics::Topic;
use super::{Admin, AdminError, ErrorKind, Result, Target, check, single};
use crate::api::describe_tiering::{self, DescribeTieringRequest};
use crate::mirror::wire::MirrorState;
use crate::net::certificates::CERTIFICATE_EXPIRY;
use crate::runtime::clock::{Clock, SystemClock};

/// The values of [`Finding::check`].
pub(crate) const CHECKS: [&str; 11] = [
    "quorum",
    "brokers",
    "partitions",
    "replication-factor",
    "racks",
    "topic-configs",
    "disks",
    "transactions",
    "certificates",
    "mirrors",
    tiering::CHECK,
];
/// The most names that a summary lists.
const MAX_EXAMPLES: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Severity {
    Critical,
    Warning,
    /// The check could not run.
    Skipped,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Finding {
    pub(crate) severity: Severity,
    pub(crate) check: &'static str,
    pub(crate) summary: String,
    pub(crate) remedy: String,
}

impl Finding {
    fn new(severity: Severity, check: &'static str, summary: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self { severity, check, summary: summary.into(), remedy: remedy.into() }
    }

    /// Completes the summary with the affected names. Returns `None` if there are none.
    fn affecting(mut self, mut names: impl Iterator<Item = impl Display>) -> Option<Self> {
        let examples: Vec<_> = names.by_ref().take(MAX_EXAMPLES).map(|name| name.to_string()).collect();
        self.summary += &match names.count() {
            0 => format!(": {}", examples.join(", ")),
            more => format!(": {} and {more} more", examples.join(", ")),
        };
        (!examples.is_empty()).then_some(self)
    }
}

fn or_skipped(check: &'static str, findings: Result<Vec<Finding>>) -> Vec<Finding> {
    findings.unwrap_or_else(|error| {
        let remedy = match error.kind {
            ErrorKind::Denied => "Run the check as a super user.",
            ErrorKind::Conflict => "Upgrade the node.",
            _ => "Run the check again when the brokers respond.",
        };
        vec![Finding::new(Severity::Skipped, check, error.to_string(), remedy)]
    })
}

impl Admin {
    /// Runs all checks and returns their findings, the most severe first.
    pub(crate) async fn doctor(&self) -> Result<Vec<Finding>> {
        let (cluster, topics) = (self.cluster().await?, self.topics(None).await?);
        let live = cluster.live_brokers();
        let (quorum, configs, disks, transactions, certificates) = tokio::join!(
            self.check_quorum(&cluster),
            self.check_topic_configs(&topics),
            self.check_disks(&live),
            self.check_transactions(),
            self.check_certificates(&live)
        );
        let moves = self.reassignments().await.unwrap_or_default();
        let mut findings = or_skipped("quorum", quorum);
        findings.extend(nodes::brokers(&cluster));
        findings.extend(replication::partitions(&topics, &moves));
        findings.extend(replication::factors(&cluster, &topics));
        findings.extend(replication::racks(&cluster, &topics));
        findings.extend(or_skipped("topic-configs", configs));
        findings.extend(disks);
        findings.extend(or_skipped("transactions", transactions));
        findings.extend(certificates);
        findings.extend(or_skipped("mirrors", self.check_mirrors().await));
        findings.extend(or_skipped(tiering::CHECK, self.check_tiering(&live).await));
        findings.sort_by_key(|finding| finding.severity);
        Ok(findings)
    }

    async fn check_quorum(&self, cluster: &Cluster) -> Result<Vec<Finding>> {
        Ok(nodes::quorum(&self.quorum().await?, cluster))
    }

    async fn check_mirrors(&self) -> Result<Vec<Finding>> {
        let findings = self.mirrors().await?.into_iter().filter_map(|mirror| {
            let is_stopped = mirror.partitions.iter().any(|partition| partition.state == MirrorState::Stopped);
            let severity = if is_stopped { Severity::Critical } else { Severity::Warning };
            let summary = format!("mirror {} does not copy everything", mirror.name);
            let remedy = "Run `goatq mirror status`, and see docs/migration.md.";
            Finding::new(severity, "mirrors", summary, remedy).affecting(mirror.all_problems().iter())
        });
        Ok(findings.collect())
    }

    async fn check_tiering(&self, brokers: &[i32]) -> Result<Vec<Finding>> {
        // Kafka and older releases would close the connection.
        if self.format_levels().await?.0 <= BASE_FORMAT_LEVEL {
            return Ok(Vec::new());
        }
        let requests = brokers.iter().map(|id| (*id, DescribeTieringRequest {})).collect();
        let findings =
            self.query_each(requests, describe_tiering::VERSION).await.into_iter().flat_map(|(id, response)| {
                let found = response.and_then(|response| {
                    check(response.error_code, None)?;
                    let status = serde_json::from_slice(&response.status);
                    Ok(tiering::findings(
                        id,
                        &status.map_err(|error| AdminError::new(ErrorKind::Failed, error.to_string()))?,
                    ))
                });
                or_skipped(tiering::CHECK, found.map_err(|error| error.about(format_args!("node {id}"))))
            });
        Ok(findings.collect())
    }

    async fn check_topic_configs(&self, topics: &[Topic]) -> Result<Vec<Finding>> {
        let resources: Vec<_> = topics.iter().map(|topic| Resource::Topic(topic.name.clone())).collect();
        let response = self.send(Target::Any, &describe_request(&resources, &replication::CONFIG_KEYS), 4).await?;
        let mut configured = Vec::new();
        for result in &response.results {
            let Ok(index) = topics.binary_search_by(|topic| (*topic.name).cmp(&result.resource_name)) else { continue };
            match entries(result) {
                Err(error) if error.kind == ErrorKind::NotFound => {}
                entries => configured.push((&topics[index], entries?)),
            }
        }
        Ok(replication::configs(&configured))
    }

    async fn broker_configs(&self, brokers: &[i32], keys: &[&str]) -> Vec<(i32, Result<Vec<ConfigEntry>>)> {
        let requests = brokers.iter().map(|id| (*id, describe_request(&[Resource::Broker(*id)], keys))).collect();
        let responses = self.query_each(requests, 4).await.into_iter();
        responses
            .map(|(id, response)| (id, response.and_then(|response| entries(&single(response.results)?))))
            .collect()
    }

    /// Finds log directories that are offline, full or filling up.
    pub(crate) async fn check_disks(&self, brokers: &[i32]) -> Vec<Finding> {
        let requests = brokers.iter().map(|id| (*id, DescribeLogDirsRequest { topics: Some(Vec::new()) })).collect();
        let (dirs, configs) =
            tokio::join!(self.query_each(requests, 4), self.broker_configs(brokers, &nodes::RESERVE_KEYS));
        let findings = dirs.into_iter().zip(configs).flat_map(|((id, dirs), (_, configs))| {
            let findings = dirs.and_then(|dirs| {
                check(dirs.error_code, None)?;
                Ok(nodes::disks(id, &dirs.results, &configs?))
            });
            or_skipped(
                "disks",
                findings.map_err(|error| error.about(format_args!("node {id}: cannot check its disks"))),
            )
        });
        findings.collect()
    }

    async fn check_certificates(&self, brokers: &[i32]) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (id, configs) in self.broker_configs(brokers, &[CERTIFICATE_EXPIRY]).await {
            let missing = AdminError::new(ErrorKind::Conflict, "its release does not report certificates");
            let expiries = configs.and_then(|configs| value_of::<String>(&configs, CERTIFICATE_EXPIRY).ok_or(missing));
            let found =
                expiries.map(|expiries| nodes::certificates(id, &expiries, SystemClock::new().wall_ms() / 1000));
            findings.extend(or_skipped("certificates", found.map_err(|error| error.about(format_args!("node {id}")))));
        }
        findings
    }

    async fn check_transactions(&self) -> Result<Vec<Finding>> {
        let hanging = self.hanging_transactions(None).await?;
        let findings = hanging.chunk_by(|a, b| a.topic == b.topic).filter_map(|hanging| {
            let summary = "hanging transactions block read_committed consumers and compaction";
            let remedy = format!("Run `goatq cluster abort-transactions {}`.", hanging[0].topic);
            let places =
                hanging.iter().map(|open| format!("{}-{} at offset {}", open.topic, open.partition, open.start_offset));
            Finding::new(Severity::Critical, "transactions", summary, remedy).affecting(places)
        });
        Ok(findings.collect())
    }
}
