//! The rules for the topics that users create and change (docs/reference/guardrails.md).

use std::fmt::{self, Display};

pub use goatq_metadata::decide::guardrails::{Bounds, Guardrail};
use goatq_metadata::decide::guardrails::{ChangeGuardrails, GuardrailError, RuleStatus};
use goatq_metadata::format::Gate;
use goatq_rpc::guardrails::{GuardrailsRequest, GuardrailsResponse, VERSION};
use serde::Serialize;

use super::format::only_in_goatq;
use super::{Admin, AdminError, ErrorKind, Result, Target, check, count, size};

/// What the commands say about rules that bind nobody.
pub const NO_AUTHORIZER: &str = "guardrails bind nobody here: the cluster has no authorizer, so every client has Alter \
    on the cluster. Set authorizer.class.name";

/// The rules that a user may see: all with Describe on the cluster, and otherwise those that bind it.
#[derive(Debug, Default, Serialize)]
pub struct Guardrails {
    /// In the order of their prefixes, so the default rule is first.
    pub rules: Vec<Rule>,
    /// Whether the rules leave this user alone, because it has Alter on the cluster.
    pub is_exempt: bool,
    /// Whether the cluster lacks an authorizer, so that everyone is exempt.
    pub binds_nobody: bool,
}

/// A rule. It displays as in `pay.*: at least 3 replicas, at most 12 partitions per topic`.
#[derive(Debug, Serialize)]
pub struct Rule {
    #[serde(flatten)]
    pub status: RuleStatus,
    /// The bounds in words.
    pub summary: String,
}

impl Rule {
    /// Returns the topics that it is for, as in `pay.*`.
    pub fn topics(&self) -> String {
        match self.status.rule.prefix.as_str() {
            "" => "all other topics".to_owned(),
            prefix => format!("{prefix}*"),
        }
    }

    /// Returns its topics' partitions and the allowed total, if they exceed that.
    pub fn excess(&self) -> Option<(u64, u64)> {
        self.status.partitions.zip(self.status.rule.bounds.max_total_partitions).filter(|(total, most)| total > most)
    }
}

impl Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.topics(), self.summary)
    }
}

impl Guardrails {
    pub fn find(&self, prefix: &str) -> Option<&Rule> {
        self.rules.iter().find(|rule| rule.status.rule.prefix == prefix)
    }

    fn read(response: GuardrailsResponse) -> Result<Self> {
        check(response.error_code, response.error_message.as_deref()).map_err(|error| error.needing("Alter"))?;
        let statuses: Vec<RuleStatus> = serde_json::from_slice(&response.rules)
            .map_err(|error| AdminError::new(ErrorKind::Failed, error.to_string()))?;
        let rules = statuses.into_iter().map(|status| Rule { summary: summary(&status.rule.bounds), status });
        Ok(Self { rules: rules.collect(), is_exempt: response.is_exempt, binds_nobody: !response.has_authorizer })
    }
}

fn summary(bounds: &Bounds) -> String {
    let span = |ms: u64| super::plan::span(i64::try_from(ms).unwrap_or(i64::MAX));
    let parts = [
        bounds.min_replicas.map(|it| format!("at least {}", count(it, "replica"))),
        bounds.max_replicas.map(|it| format!("at most {}", count(it, "replica"))),
        bounds.min_insync_replicas.map(|it| format!("a minimum ISR of at least {it}")),
        bounds.max_partitions.map(|it| format!("at most {} per topic", count(it, "partition"))),
        bounds.max_total_partitions.map(|it| format!("at most {} in all", count(it, "partition"))),
        bounds.max_retention_ms.map(|it| format!("a retention of at most {}", span(it))),
        bounds.max_retention_bytes.map(|it| format!("a retention of at most {} per partition", size(it))),
        bounds.min_durability.map(|it| format!("a durability of at least {}", it.name())),
        bounds.forbids_unclean_elections.then(|| "no unclean elections".to_owned()),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    if parts.is_empty() { "no bounds".to_owned() } else { parts.join(", ") }
}

impl Admin {
    /// Lists the rules that the user may see. A cluster that cannot store rules has none.
    pub async fn guardrails(&self) -> Result<Guardrails> {
        // Kafka and older releases would close the connection.
        if self.format_levels().await?.0 < Gate::Guardrails.level() {
            return Ok(Guardrails::default());
        }
        self.call(Target::Any, &GuardrailsRequest::default(), VERSION, Guardrails::read).await
    }

    /// Returns the rules as they are after the change. Repeating a change does no harm.
    pub(crate) async fn change_guardrails(&self, change: &ChangeGuardrails, validate_only: bool) -> Result<Guardrails> {
        let (level, supported) = self.format_levels().await?;
        if supported.is_none() {
            return Err(only_in_goatq("guardrails"));
        }
        if level < Gate::Guardrails.level() {
            return Err(AdminError::new(ErrorKind::Conflict, GuardrailError::FormatLevel(level).to_string()));
        }
        let request = GuardrailsRequest { change: serde_json::json!(change).to_string().into(), validate_only };
        self.call_as(!validate_only, Target::Any, &request, VERSION, Guardrails::read).await
    }
}
