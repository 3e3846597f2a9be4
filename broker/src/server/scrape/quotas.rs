//! Rates and throttle times of the clients that have a quota.

use std::collections::BTreeSet;
use std::fmt;

use goatq_auth::quotas::QuotaType;
use goatq_auth::quotas::entity::EntityName;
use goatq_auth::quotas::usage::Usage;
use goatq_runtime::telemetry::metrics::encode::{Metric, shorten_label};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count, gauges};

/// The clients that get series, for each type of quota.
const MAX_CLIENTS: usize = 1_000;

struct Series<'a> {
    user: String,
    client_id: String,
    usage: &'a Usage,
}

impl Series<'_> {
    fn labels(&self) -> [(&str, &str); 2] {
        [("user", self.user.as_str()), ("client_id", self.client_id.as_str())]
    }
}

impl View {
    pub(super) fn quotas(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut omitted = 0;
        for (quota_type, kind, rate, unit) in [
            (QuotaType::Produced, "produce", "byte_rate", "bytes per second"),
            (QuotaType::Consumed, "fetch", "byte_rate", "bytes per second"),
            (QuotaType::RequestTime, "request", "request_time", "percent of a thread"),
        ] {
            let usage = self.node.quotas.usage(quota_type, self.node.clock.monotonic());
            let shown = series(&usage);
            omitted += usage.len() - shown.len();

            let name = format!("kafka_server_{kind}_{rate}");
            let help = format!("What a client uses of its {}, in {unit}.", quota_type.key());
            let mut rates = Metric::gauge(encoder, &name, &help)?;
            shown.iter().try_for_each(|client| rates.value(&client.labels(), client.usage.rate))?;

            let name = format!("kafka_server_{kind}_throttle_time");
            let help = format!("Mean of a client's recent delays for its {}, in milliseconds.", quota_type.key());
            let mut times = Metric::gauge(encoder, &name, &help)?;
            shown.iter().try_for_each(|client| times.value(&client.labels(), client.usage.throttle_time_ms))?;
        }
        let help = "Quotas in use that have no series, because the node has too many.";
        gauges(encoder, &[("goatq_metrics_omitted_quotas", help, count(omitted))])
    }
}

fn series(usage: &[Usage]) -> Vec<Series<'_>> {
    let labeled = usage.iter().map(|usage| Series {
        user: label(usage.entity.user.as_ref(), percent_encode),
        client_id: label(usage.entity.client_id.as_ref(), str::to_owned),
        usage,
    });
    // An empty client id has the same label as none, and a scrape must not repeat a series.
    let mut seen = BTreeSet::new();
    labeled.filter(|client| seen.insert(format!("{} {}", client.user, client.client_id))).take(MAX_CLIENTS).collect()
}

fn label(name: Option<&EntityName>, spell: fn(&str) -> String) -> String {
    let mut label = match name {
        None => String::new(),
        Some(EntityName::Default) => "<default>".to_owned(),
        Some(EntityName::Named(name)) => spell(name),
    };
    shorten_label(&mut label);
    label
}

/// Spells a user as Kafka's quota metrics do.
fn percent_encode(user: &str) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
    utf8_percent_encode(user, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use goatq_auth::quotas::entity::Entity;

    use super::*;

    #[test]
    fn users_are_spelled_as_in_kafka() {
        assert_eq!(percent_encode("aZ9.-_ *~%+\n\u{e9}"), "aZ9.-_%20%2A%7E%25%2B%0A%C3%A9");
    }

    #[test]
    fn series_are_distinct_and_bounded() {
        let usage_of = |client_id: Option<String>| {
            let user = Some(EntityName::Named("CN=ada l".into()));
            let entity = Entity { user, client_id: client_id.map(|id| EntityName::Named(id.into())), ip: None };
            Usage { entity, rate: 1.0, throttle_time_ms: 0.0 }
        };
        let mut usage = vec![usage_of(None), usage_of(Some(String::new()))];
        usage.extend((0..MAX_CLIENTS).map(|number| usage_of(Some(format!("{number:0>300}")))));
        let shown = series(&usage);
        assert_eq!(shown.len(), MAX_CLIENTS);
        assert_eq!(shown[0].labels(), [("user", "CN%3Dada%20l"), ("client_id", "")]);
        assert_eq!(shown[1].client_id.len(), 255);
    }
}
