//! Reports the tokens, key sets, keytabs and tickets that the process fails to renew.

use std::fmt;
use std::time::Duration;

use goatq_runtime::telemetry::health::Problem;
use goatq_runtime::telemetry::metrics::encode::Metric;
use goatq_runtime::threads::offload::Offload;
use goatq_security::sasl::renewal::{Credential, Failure, failures};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::start::StartupContext;

const INTERVAL: Duration = Duration::from_secs(1);
const LABELS: [(Credential, &str); 5] = [
    (Credential::Token, "token"),
    (Credential::KeySet, "key_set"),
    (Credential::ProviderStores, "provider_stores"),
    (Credential::Keytab, "keytab"),
    (Credential::Ticket, "ticket"),
];

/// Starts the check. A simulated node has no process of its own to check.
pub(super) fn watch(starting: &StartupContext) {
    starting.metrics.collect_from(FailingRenewals);
    if starting.offload != Offload::Threads {
        return;
    }
    let health = starting.health.clone();
    starting.spawn_until_cancelled(async move {
        loop {
            tokio::time::sleep(INTERVAL).await;
            health.set_problems("logins", failures().iter().map(problem).collect());
        }
    });
}

fn problem(failure: &Failure) -> Problem {
    let remedy = match failure.credential {
        Credential::Token => "Repair the token's source, because this node cannot log in once its token has expired",
        Credential::Ticket => "Check the KDC, because this node cannot log in once its ticket has expired",
        Credential::KeySet => "Repair the key set's source, because only the keys that this node holds sign tokens",
        Credential::ProviderStores | Credential::Keytab => {
            "Repair the file before a restart; until then, the node uses what it last read"
        }
    };
    // The doctor takes the first sentence as the cause.
    Problem::degraded(format!("{}. {remedy}", failure.text.replace(". ", ";")))
}

#[derive(Debug)]
struct FailingRenewals;

impl Collector for FailingRenewals {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let failures = failures();
        let help = "1 while the node fails to renew a token, key set, keytab or ticket, or the stores for a provider.";
        let mut metric = Metric::gauge(&mut encoder, "goatq_sasl_renewal_failed", help)?;
        LABELS.into_iter().try_for_each(|(credential, label)| {
            let is_failing = failures.iter().any(|failure| failure.credential == credential);
            metric.integer(&[("credential", label)], is_failing.into())
        })
    }
}
