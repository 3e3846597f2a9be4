//! What a run sent and found.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_protocol::ApiKey;
use goatq_protocol::wire::VersionRange;

use crate::compare::Difference;
use crate::value::Value;

/// Characters of a request or response that the summary shows. A replay shows all of them.
const MAX_LINE: usize = 900;
/// The APIs that need no ACL, or that filter their response instead of returning an authorization error.
const NEVER_DENIED: &[ApiKey] = &[
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeCluster,
    ApiKey::ListGroups,
    ApiKey::ListTransactions,
    // Kafka needs a plugin for it.
    ApiKey::StreamsGroupTopologyDescriptionUpdate,
];

/// The title under which similar differences or failures are grouped.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding(pub(crate) String);

impl Finding {
    pub(crate) fn of(api: ApiKey, difference: &Difference) -> Self {
        let is_category = difference.is_error_code() || matches!(&*difference.path, "connection" | "outcome");
        let [kafka, goatq] = [&difference.kafka, &difference.goatq]
            .map(|value| if is_category || value == "absent" || value == "null" { value.as_str() } else { "*" });
        Self(format!("{api} {}: Kafka {kafka}, goatQ {goatq}", difference.path))
    }
}

/// The first occurrence of a finding.
pub(crate) struct Example {
    pub(crate) scenario: &'static str,
    pub(crate) seed: u64,
    pub(crate) text: String,
}

struct Occurrences {
    count: u64,
    versions: BTreeSet<i16>,
    example: Example,
}

#[derive(Default)]
struct ScenarioTotals {
    sequences: u64,
    ended_early: u64,
    requests: u64,
    elapsed: Duration,
}

#[derive(Default)]
struct ApiTotals {
    requests: u64,
    versions: BTreeSet<i16>,
    /// How often Kafka returned each error code.
    codes: BTreeMap<i16, u64>,
}

#[derive(Default)]
pub(crate) struct Report {
    scenarios: BTreeMap<&'static str, ScenarioTotals>,
    apis: BTreeMap<ApiKey, ApiTotals>,
    findings: BTreeMap<Finding, Occurrences>,
    /// Line numbers of the intended differences that occurred.
    pub(crate) matched_rows: BTreeSet<usize>,
}

impl Report {
    pub(crate) fn count_request(&mut self, scenario: &'static str, api: ApiKey, version: i16, codes: &[i16]) {
        self.scenarios.entry(scenario).or_default().requests += 1;
        let totals = self.apis.entry(api).or_default();
        totals.requests += 1;
        totals.versions.insert(version);
        codes.iter().for_each(|&code| *totals.codes.entry(code).or_default() += 1);
    }

    pub(crate) fn count_sequence(&mut self, scenario: &'static str, ended_early: bool, elapsed: Duration) {
        let totals = self.scenarios.entry(scenario).or_default();
        totals.sequences += 1;
        totals.ended_early += u64::from(ended_early);
        totals.elapsed += elapsed;
    }

    pub(crate) fn add(&mut self, finding: Finding, version: Option<i16>, example: impl FnOnce() -> Example) {
        let first = || Occurrences { count: 0, versions: BTreeSet::new(), example: example() };
        let occurrences = self.findings.entry(finding).or_insert_with(first);
        occurrences.count += 1;
        occurrences.versions.extend(version);
    }

    pub(crate) fn requests(&self) -> u64 {
        self.apis.values().map(|totals| totals.requests).sum()
    }

    pub(crate) fn findings(&self) -> usize {
        self.findings.len()
    }

    /// Lists the advertised API versions for which no response was compared.
    pub(crate) fn never_sent(&self, advertised: &BTreeMap<ApiKey, VersionRange>) -> Vec<String> {
        missing_versions(advertised, |api, version| {
            self.apis.get(api).is_some_and(|totals| totals.versions.contains(&version))
        })
    }

    /// Lists the APIs of both servers for which Kafka never returned an authorization error.
    pub(crate) fn never_denied(&self, kafka: &BTreeMap<ApiKey, VersionRange>) -> Vec<String> {
        let is_denial = |&code: &i16| Value::Error(code).to_string().ends_with("AUTHORIZATION_FAILED");
        let apis = self.apis.iter().filter(|(api, _)| kafka.contains_key(api) && !NEVER_DENIED.contains(api));
        apis.filter(|(_, totals)| !totals.codes.keys().any(is_denial))
            .map(|(api, _)| format!("{api} without permission"))
            .collect()
    }

    pub(crate) fn print_findings(&self, command: &str) {
        for (Finding(title), Occurrences { count, versions, example }) in &self.findings {
            println!("\n== {title} ({count} times, versions {versions:?})");
            example.text.lines().for_each(|line| println!("{line:.MAX_LINE$}"));
            println!("replay: {command} --scenario {} --replay {}", example.scenario, example.seed);
        }
    }

    pub(crate) fn print_totals(&self) {
        println!("\n{:<32} sequences  ended early  requests  seconds", "scenario");
        for (name, ScenarioTotals { sequences, ended_early, requests, elapsed }) in &self.scenarios {
            println!("{name:<32} {sequences:>9} {ended_early:>12} {requests:>9} {:>8.1}", elapsed.as_secs_f64());
        }
        println!();
        for (api, ApiTotals { requests, versions, codes }) in &self.apis {
            let codes: String =
                codes.iter().map(|(&code, count)| format!(", {} {count}", Value::Error(code))).collect();
            println!("{api}: {requests} requests in {} versions{codes}", versions.len());
        }
    }
}

/// Names the advertised API versions for which `is_present` is false.
pub(crate) fn missing_versions(
    advertised: &BTreeMap<ApiKey, VersionRange>,
    is_present: impl Fn(&ApiKey, i16) -> bool,
) -> Vec<String> {
    let all = advertised.iter().flat_map(|(api, versions)| versions.iter().map(move |version| (api, version)));
    all.filter(|(api, version)| !is_present(api, *version)).map(|(api, version)| format!("{api} v{version}")).collect()
}
