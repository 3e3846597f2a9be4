//! Finds risks in a running cluster. This file collects most facts, and the submodules hold the rules.

mod acls;
mod balancer;
mod dead_letters;
mod defaults;
mod guardrails;
pub mod integrity;
pub(crate) mod nodes;
mod passwords;
mod pauses;
mod replication;
mod reports;
pub mod retention;
mod tiering;

use std::fmt::Display;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use goatq_config::schemas;
use goatq_metadata::balance::LEADER_RACK;
use goatq_metadata::decide::settings::NODE_SETTINGS_KEY;
use goatq_metadata::format::Gate;
use goatq_net::certificates::CERTIFICATE_EXPIRY;
use goatq_protocol::message::{DescribeConfigsRequest, DescribeLogDirsRequest};
use goatq_rpc::describe_tiering::{self, DescribeTieringRequest};
use goatq_rpc::mirror::{MirrorState, RISK};
use goatq_rpc::scrub::{Operation, ScrubRequest};
use goatq_runtime::clock::{Clock, SystemClock};
use serde::Serialize;

use super::client::PROBE_TIMEOUT;
use super::cluster::Cluster;
use super::configs::{ConfigEntry, Resource, describe_request, entries, value_of};
use super::survey::Survey;
use super::topics::Topic;
use super::{Admin, AdminError, ErrorKind, Result, Target, check, single};

/// The values of [`Finding::check`].
pub const CHECKS: [&str; 26] = [
    "quorum",
    "brokers",
    "addresses",
    "replication",
    "partitions",
    "replication-factor",
    "racks",
    balancer::CHECK,
    "topic-configs",
    guardrails::CHECK,
    "settings",
    pauses::CHECK,
    dead_letters::CHECK,
    "disks",
    "clocks",
    "descriptors",
    "memory",
    "transactions",
    "certificates",
    passwords::CHECK,
    "logins",
    acls::CHECK,
    "mirrors",
    "schemas",
    tiering::CHECK,
    integrity::CHECK,
];
/// How long a check that sends several requests may take.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// The most names that a summary lists.
const MAX_EXAMPLES: usize = 5;
const VALIDATION_KEYS: [&str; 2] = ["key.schema.validation", "value.schema.validation"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Critical,
    Warning,
    /// The check could not run.
    Skipped,
}

#[derive(Debug, Clone, Serialize)]
pub struct Finding {
    pub severity: Severity,
    pub check: &'static str,
    pub summary: String,
    pub remedy: String,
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

/// The findings about nodes.
pub struct Faults {
    /// What is broken now.
    pub now: Vec<Finding>,
    /// Disks that still have room, but are filling up.
    low_space: Vec<Finding>,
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

/// Runs a check, and reports it as skipped if it fails or takes too long.
async fn attempt(check: &'static str, findings: impl Future<Output = Result<Vec<Finding>>>) -> Vec<Finding> {
    let late = |_| AdminError::new(ErrorKind::Unreachable, format!("no result within {CHECK_TIMEOUT:?}"));
    or_skipped(check, tokio::time::timeout(CHECK_TIMEOUT, findings).await.map_err(late).flatten())
}

impl Admin {
    /// Runs all checks and returns their findings, the most severe first.
    pub async fn doctor(&self) -> Result<Vec<Finding>> {
        Ok(self.doctor_with_notes().await?.0)
    }

    /// Also returns lines about the scrubber, passwords and dead letters that are no risks.
    pub fn doctor_with_notes(&self) -> LocalBoxFuture<'_, Result<(Vec<Finding>, Vec<String>)>> {
        Box::pin(async move {
            let survey = self.survey().await?;
            let topics = self.topics(None).await?;
            let cluster = &survey.cluster;
            let serving = survey.serving();
            let scrub_status = ScrubRequest::new(Operation::Status);
            let (faults, configs, transactions, certificates, mirrors, tiering, mut scrubbers, moves) = tokio::join!(
                self.faults(&survey),
                attempt("topic-configs", self.check_topic_configs(cluster, &topics)),
                attempt("transactions", self.check_transactions(&survey)),
                self.check_certificates(&serving),
                attempt("mirrors", self.check_mirrors()),
                attempt(tiering::CHECK, self.check_tiering(&serving)),
                self.scrub_each(&serving, &scrub_status),
                self.reassignments()
            );
            let mut findings = faults.now;
            findings.extend(faults.low_space);
            findings.extend(survey.quorum.iter().filter_map(|quorum| nodes::few_voters(quorum, cluster)));
            findings.extend(replication::partitions(&topics, &moves.unwrap_or_default()));
            findings.extend(replication::factors(cluster, &topics));
            findings.extend(replication::racks(cluster, &topics));
            findings.extend(replication::missing_racks(cluster));
            findings.extend(attempt(balancer::CHECK, balancer::check(self, &survey)).await);
            findings.extend([configs, transactions, certificates, mirrors, tiering].into_iter().flatten());
            for id in integrity::replica_holders(&topics) {
                let silent = || Err(AdminError::new(ErrorKind::Unreachable, "it is fenced or does not respond"));
                scrubbers.entry(id).or_insert_with(silent);
            }
            findings.extend(integrity::findings(&scrubbers));
            findings.extend(integrity::schedules(&scrubbers));
            findings.extend(integrity::revivals(&scrubbers));
            let rules = async { Ok(guardrails::findings(&self.guardrails().await?)) };
            findings.extend(attempt(guardrails::CHECK, rules).await);
            findings.extend(self.check_retention(&serving).await);
            findings.extend(attempt("settings", self.check_defaults(&survey)).await);
            findings.extend(passwords::finding(&survey));
            findings.extend(attempt(acls::CHECK, Box::pin(acls::check(self))).await);
            let (pending, letter_notes) = Box::pin(dead_letters::check(self, &topics)).await;
            findings.extend(pending);
            findings.extend(attempt(pauses::CHECK, Box::pin(pauses::check(self))).await);
            findings.sort_by_key(|finding| finding.severity);
            let notes = integrity::activity(&scrubbers).into_iter().chain(integrity::notes(&scrubbers, &topics));
            Ok((findings, notes.chain(passwords::note(&survey)).chain(letter_notes).collect()))
        })
    }

    /// Finds what is wrong with the nodes themselves.
    pub fn faults<'a>(&'a self, survey: &'a Survey) -> LocalBoxFuture<'a, Faults> {
        Box::pin(async move {
            let (mut urgent, low_space): (Vec<_>, Vec<_>) =
                self.check_disks(&survey.serving()).await.into_iter().partition(|it| it.severity != Severity::Warning);
            let mut now =
                or_skipped("quorum", survey.quorum.clone().map(|quorum| Vec::from_iter(nodes::quorum(&quorum))));
            now.extend(reports::problems(survey, &urgent));
            now.extend(reports::brokers(survey));
            // The check of the disks reports a user who may not read configs.
            now.extend(nodes::maintenance(&self.in_maintenance().await.unwrap_or_default()));
            now.append(&mut urgent);
            Faults { now, low_space }
        })
    }

    async fn check_mirrors(&self) -> Result<Vec<Finding>> {
        let mut findings = Vec::new();
        for mirror in self.mirrors().await? {
            let is_stopped = mirror.partitions.iter().any(|partition| partition.state == MirrorState::Stopped);
            let severity = if is_stopped { Severity::Critical } else { Severity::Warning };
            let summary = format!("mirror {} does not copy everything", mirror.name);
            let remedy = "Run `goatq mirror status`, and see docs/reference/mirrors.md.";
            findings.extend(Finding::new(severity, "mirrors", summary, remedy).affecting(mirror.all_problems().iter()));
            for risk in mirror.notes.iter().filter_map(|note| note.strip_prefix(RISK)) {
                let remedy = "If you have declared it, or use no such tool, repeat `goatq mirror create` with --replace \
                    and --pin-defaults.";
                findings.push(Finding::new(
                    Severity::Warning,
                    "mirrors",
                    format!("mirror {}: {risk}", mirror.name),
                    remedy,
                ));
            }
        }
        Ok(findings)
    }

    async fn check_tiering(&self, brokers: &[i32]) -> Result<Vec<Finding>> {
        // Kafka and older releases would close the connection.
        if self.format_levels().await?.0 < Gate::PrivateRequests.level() {
            return Ok(Vec::new());
        }
        let requests = brokers.iter().map(|id| (*id, DescribeTieringRequest {})).collect();
        let findings =
            self.query_each_within(requests, describe_tiering::VERSION, PROBE_TIMEOUT).await.into_iter().flat_map(
                |(id, response)| {
                    let found = response.and_then(|response| {
                        check(response.error_code, None)?;
                        let status = serde_json::from_slice(&response.status);
                        Ok(tiering::findings(
                            id,
                            &status.map_err(|error| AdminError::new(ErrorKind::Failed, error.to_string()))?,
                        ))
                    });
                    or_skipped(tiering::CHECK, found.map_err(|error| error.about(format_args!("node {id}"))))
                },
            );
        Ok(findings.collect())
    }

    async fn check_topic_configs(&self, cluster: &Cluster, topics: &[Topic]) -> Result<Vec<Finding>> {
        let resources: Vec<_> = topics.iter().map(|topic| Resource::Topic(topic.name.clone())).collect();
        let keys = [&replication::CONFIG_KEYS[..], &VALIDATION_KEYS, &[LEADER_RACK]].concat();
        let response = self.send(Target::Any, &describe_request(&resources, &keys), 4).await?;
        let mut configured = Vec::new();
        for result in &response.results {
            let Ok(index) = topics.binary_search_by(|topic| (*topic.name).cmp(&result.resource_name)) else { continue };
            match entries(result) {
                Err(error) if error.kind == ErrorKind::NotFound => {}
                entries => configured.push((&topics[index], entries?)),
            }
        }
        let mut findings = replication::configs(&configured);
        findings.extend(replication::leader_racks(cluster, &configured));
        // Validation also works with the schemas that another registry keeps in that topic.
        if !topics.iter().any(|topic| topic.name == schemas::TOPIC) {
            findings.extend(or_skipped("schemas", self.check_validation(&configured).await));
        }
        Ok(findings)
    }

    async fn check_validation(&self, configured: &[(&Topic, Vec<ConfigEntry>)]) -> Result<Vec<Finding>> {
        let mut names = Vec::new();
        for (topic, entries) in configured {
            if VALIDATION_KEYS.iter().filter_map(|key| value_of::<String>(entries, key)).any(|level| level != "none") {
                names.push(&topic.name);
            }
        }
        if names.is_empty() || !self.lacks_registry().await? {
            return Ok(Vec::new());
        }
        let summary = "the schema registry is off, so topics that validate schemas refuse records";
        let remedy = format!("Set {} on every broker, or turn the topics' validation off.", schemas::LISTENER);
        Ok(Vec::from_iter(Finding::new(Severity::Critical, "schemas", summary, remedy).affecting(names.iter())))
    }

    pub(crate) async fn broker_configs(&self, brokers: &[i32], keys: &[&str]) -> Vec<(i32, Result<Vec<ConfigEntry>>)> {
        let requests = brokers.iter().map(|id| (*id, describe_request(&[Resource::Broker(*id)], keys))).collect();
        let responses = self.query_each_within(requests, 4, PROBE_TIMEOUT).await.into_iter();
        responses
            .map(|(id, response)| (id, response.and_then(|response| entries(&single(response.results)?))))
            .collect()
    }

    /// Finds log directories that are offline, full or filling up.
    async fn check_disks(&self, brokers: &[i32]) -> Vec<Finding> {
        let requests = brokers.iter().map(|id| (*id, DescribeLogDirsRequest { topics: Some(Vec::new()) })).collect();
        let (dirs, configs) = tokio::join!(
            self.query_each_within(requests, 4, PROBE_TIMEOUT),
            self.broker_configs(brokers, &nodes::RESERVE_KEYS)
        );
        let findings = dirs.into_iter().zip(configs).flat_map(|((id, dirs), (_, configs))| {
            let findings = dirs.and_then(|dirs| {
                check(dirs.error_code, None).map_err(|error| error.needing("Describe"))?;
                Ok(nodes::disks(id, &dirs.results, &configs?))
            });
            or_skipped(
                "disks",
                findings.map_err(|error| error.about(format_args!("node {id}: cannot check its disks"))),
            )
        });
        findings.collect()
    }

    async fn check_retention(&self, brokers: &[i32]) -> Vec<Finding> {
        let request = |id: i32| DescribeConfigsRequest {
            include_synonyms: true,
            ..describe_request(&[Resource::Broker(id)], &retention::KEYS)
        };
        let requests = brokers.iter().map(|id| (*id, request(*id))).collect();
        let mut findings = Vec::new();
        for (id, response) in self.query_each_within(requests, 4, PROBE_TIMEOUT).await {
            // The check of the disks reports a broker whose configs cannot be read.
            let Ok(response) = response else { continue };
            for config in response.results.iter().flat_map(|result| &result.configs) {
                let synonyms = config.synonyms.iter().map(|it| retention::Synonym {
                    name: &it.name,
                    value: it.value.as_deref().unwrap_or_default(),
                    source: it.source,
                });
                findings.extend(retention::overridden(id, synonyms));
            }
        }
        findings
    }

    async fn check_defaults(&self, survey: &Survey) -> Result<Vec<Finding>> {
        // The check of the disks reports a broker whose configs cannot be read.
        let configs = self.broker_configs(&survey.serving(), &defaults::broker_keys()).await;
        let configs: Vec<_> = configs.into_iter().filter_map(|(id, entries)| Some((id, entries.ok()?))).collect();
        let Some((first, _)) = configs.first() else { return Ok(Vec::new()) };
        let request = describe_request(&[Resource::Cluster], &[NODE_SETTINGS_KEY]);
        let response = self.send(Target::Broker(*first), &request, 4).await?;
        // Kafka and older releases do not know the key.
        let files: Option<String> = value_of(&entries(&single(response.results)?)?, NODE_SETTINGS_KEY);
        let files = serde_json::from_str(files.as_deref().unwrap_or("{}"));
        let nodes = defaults::Nodes {
            configs,
            files: files.map_err(|error| AdminError::new(ErrorKind::Failed, error.to_string()))?,
            brokers: survey.cluster.brokers.iter().map(|broker| broker.id).collect(),
            voters: survey.quorum.iter().flat_map(|quorum| &quorum.voters).map(|voter| voter.id).collect(),
            format_level: self.format_levels().await?.0,
        };
        Ok(nodes.findings())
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

    async fn check_transactions(&self, survey: &Survey) -> Result<Vec<Finding>> {
        let serving = survey.serving();
        if let Some(id) = survey.cluster.live_brokers().into_iter().find(|id| !serving.contains(id)) {
            return Err(AdminError::new(ErrorKind::Unreachable, format!("broker {id} does not respond")));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_check() {
        let page = include_str!("../../../../docs/reference/cli.md");
        let section = page.split("\n## ").find(|section| section.starts_with("Doctor's checks")).unwrap();
        let names = section.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split_once('`')?.0));
        let mut listed: Vec<_> = names.collect();
        let mut checks = CHECKS;
        listed.sort_unstable();
        checks.sort_unstable();
        assert_eq!(listed, checks);
    }
}
