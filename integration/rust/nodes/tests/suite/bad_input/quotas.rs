//! Invalid client quota entities, values and filters (KIP-546).

use anyhow::Context;
use goatq_protocol::message::alter_client_quotas::{AlterClientQuotasRequest, QuotaChange, QuotaChanges};
use goatq_protocol::message::describe_client_quotas::{DescribeClientQuotasRequest, QuotaEntity, QuotaFilter};

use super::peer::{Observed, TestBroker};
use super::{Row, row};

const RATE: &str = "producer_byte_rate";
const ADA: &[(&str, Option<&str>)] = &[("user", Some("ada"))];

pub(crate) const ROWS: &[Row] = &[
    row("a valid quota", |b| alter(b, ADA, RATE, 1e6), "0 NONE"),
    row("an unknown quota key", |b| alter(b, ADA, "bytes", 1.0), "42 INVALID_REQUEST"),
    row("a fractional byte rate", |b| alter(b, ADA, RATE, 0.5), "42 INVALID_REQUEST"),
    row("a zero byte rate", |b| alter(b, ADA, RATE, 0.0), "42 INVALID_REQUEST"),
    row("a NaN quota", |b| alter(b, ADA, RATE, f64::NAN), "42 INVALID_REQUEST").kafka("0 NONE"),
    row("an infinite quota", |b| alter(b, ADA, RATE, f64::INFINITY), "42 INVALID_REQUEST"),
    row("the largest long as a quota", |b| alter(b, ADA, RATE, i64::MAX as f64), "0 NONE"),
    row("a quota above the largest long", |b| alter(b, ADA, RATE, 1e19), "42 INVALID_REQUEST"),
    row("a quota with a rounding error", |b| alter(b, ADA, RATE, 1_000.000_000_1), "0 NONE"),
    row("a filter by ip and user", |b| describe(b, &[("ip", 2, None), ("user", 2, None)]), "42 INVALID_REQUEST"),
    row("an unknown entity type and match type", |b| describe(b, &[("cat", 9, None)]), "35 UNSUPPORTED_VERSION"),
    row("the longest quota key", |b| alter(b, ADA, &"k".repeat(32_767), 1.0), "42 INVALID_REQUEST").skip_on_kafka(),
    row("the longest entity type", |b| alter(b, &[(&"t".repeat(32_767), None)], RATE, 1.0), "42 INVALID_REQUEST")
        .skip_on_kafka(),
    row("a quota with no entity", |b| alter(b, &[], RATE, 1.0), "42 INVALID_REQUEST"),
    row("a quota for an unknown entity type", |b| alter(b, &[("cat", None)], RATE, 1.0), "42 INVALID_REQUEST"),
    row("a quota for an empty user name", |b| alter(b, &[("user", Some(""))], RATE, 1.0), "42 INVALID_REQUEST"),
    row("a request time quota", |b| alter(b, ADA, "request_percentage", 50.0), "0 NONE"),
    row(
        "a connection quota for a network",
        |b| alter(b, &[("ip", Some("10.0.0.0/8"))], "connection_creation_rate", 1.0),
        "42 INVALID_REQUEST",
    ),
    row("an exact quota filter without a name", |b| describe(b, &[("user", 0, None)]), "42 INVALID_REQUEST"),
    row("a default quota filter with a name", |b| describe(b, &[("user", 1, Some("x"))]), "42 INVALID_REQUEST"),
    row("a quota filter with an unknown match type", |b| describe(b, &[("user", 9, None)]), "42 INVALID_REQUEST"),
    row("a quota filter with an empty entity type", |b| describe(b, &[("", 2, None)]), "42 INVALID_REQUEST"),
    row("a quota filter with an unknown entity type", |b| describe(b, &[("cat", 2, None)]), "35 UNSUPPORTED_VERSION"),
    row(
        "a quota filter with a duplicate entity type",
        |b| describe(b, &[("user", 2, None), ("user", 1, None)]),
        "42 INVALID_REQUEST",
    ),
    row("a valid quota filter", |b| describe(b, &[("user", 2, None)]), "0 NONE"),
];

fn alter(broker: &TestBroker, entity: &[(&str, Option<&str>)], key: &str, value: f64) -> anyhow::Result<Observed> {
    let part = |(kind, name): &(&str, Option<&str>)| QuotaEntity {
        entity_type: (*kind).into(),
        entity_name: name.map(Into::into),
    };
    let changes = QuotaChanges {
        entity: entity.iter().map(part).collect(),
        ops: vec![QuotaChange { key: key.into(), value, remove: false }],
    };
    let response = broker.request(&AlterClientQuotasRequest { entries: vec![changes], validate_only: false }, 1)?;
    Ok(Observed::Error(response.entries.first().context("empty response")?.error_code))
}

fn describe(broker: &TestBroker, components: &[(&str, i8, Option<&str>)]) -> anyhow::Result<Observed> {
    let filter = |(kind, match_type, name): &(&str, i8, Option<&str>)| QuotaFilter {
        entity_type: (*kind).into(),
        match_type: *match_type,
        match_name: name.map(Into::into),
    };
    let request = DescribeClientQuotasRequest { components: components.iter().map(filter).collect(), strict: false };
    Ok(Observed::Error(broker.request(&request, 1)?.error_code))
}
