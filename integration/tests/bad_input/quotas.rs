//! Quotas of clients (KIP-546) that are for nobody, or no quotas.

use anyhow::Context;
use goatq_protocol::message::alter_client_quotas::{AlterClientQuotasRequest, QuotaChange, QuotaChanges};
use goatq_protocol::message::describe_client_quotas::{DescribeClientQuotasRequest, QuotaEntity, QuotaFilter};

use super::peer::{Bench, Seen};
use super::{Row, row};

const RATE: &str = "producer_byte_rate";
const ADA: &[(&str, Option<&str>)] = &[("user", Some("ada"))];

pub(crate) const ROWS: &[Row] = &[
    row("a quota", |b| alter(b, ADA, RATE, 1e6), "0 NONE"),
    row("a quota that nobody knows", |b| alter(b, ADA, "bytes", 1.0), "42 INVALID_REQUEST"),
    row("half a byte a second", |b| alter(b, ADA, RATE, 0.5), "42 INVALID_REQUEST"),
    row("no byte a second", |b| alter(b, ADA, RATE, 0.0), "42 INVALID_REQUEST"),
    row("a quota that is no number", |b| alter(b, ADA, RATE, f64::NAN), "42 INVALID_REQUEST").kafka("0 NONE"),
    row("a quota without end", |b| alter(b, ADA, RATE, f64::INFINITY), "42 INVALID_REQUEST"),
    row("the largest long as a quota", |b| alter(b, ADA, RATE, i64::MAX as f64), "0 NONE"),
    row("a quota above the largest long", |b| alter(b, ADA, RATE, 1e19), "42 INVALID_REQUEST"),
    row("a quota with a rounding error", |b| alter(b, ADA, RATE, 1_000.000_000_1), "0 NONE"),
    row("a filter by ip and user", |b| describe(b, &[("ip", 2, None), ("user", 2, None)]), "42 INVALID_REQUEST"),
    row("an unknown entity type and match type", |b| describe(b, &[("cat", 9, None)]), "35 UNSUPPORTED_VERSION"),
    row("the longest quota key", |b| alter(b, ADA, &"k".repeat(32_767), 1.0), "42 INVALID_REQUEST").only_here(),
    row("the longest entity type", |b| alter(b, &[(&"t".repeat(32_767), None)], RATE, 1.0), "42 INVALID_REQUEST")
        .only_here(),
    row("a quota for nobody", |b| alter(b, &[], RATE, 1.0), "42 INVALID_REQUEST"),
    row("a quota for cats", |b| alter(b, &[("cat", None)], RATE, 1.0), "42 INVALID_REQUEST"),
    row("a quota for one without a name", |b| alter(b, &[("user", Some(""))], RATE, 1.0), "42 INVALID_REQUEST"),
    row("a quota of time", |b| alter(b, ADA, "request_percentage", 50.0), "42 INVALID_REQUEST").kafka("0 NONE"),
    row("quotas of a name that is missing", |b| describe(b, &[("user", 0, None)]), "42 INVALID_REQUEST"),
    row("quotas of no name that has one", |b| describe(b, &[("user", 1, Some("x"))]), "42 INVALID_REQUEST"),
    row("quotas of a match that there is not", |b| describe(b, &[("user", 9, None)]), "42 INVALID_REQUEST"),
    row("quotas of no type", |b| describe(b, &[("", 2, None)]), "42 INVALID_REQUEST"),
    row("quotas of cats", |b| describe(b, &[("cat", 2, None)]), "35 UNSUPPORTED_VERSION"),
    row("quotas of users twice", |b| describe(b, &[("user", 2, None), ("user", 1, None)]), "42 INVALID_REQUEST"),
    row("quotas of users", |b| describe(b, &[("user", 2, None)]), "0 NONE"),
];

fn alter(bench: &Bench, entity: &[(&str, Option<&str>)], key: &str, value: f64) -> anyhow::Result<Seen> {
    let part = |(kind, name): &(&str, Option<&str>)| QuotaEntity {
        entity_type: (*kind).into(),
        entity_name: name.map(Into::into),
    };
    let changes = QuotaChanges {
        entity: entity.iter().map(part).collect(),
        ops: vec![QuotaChange { key: key.into(), value, remove: false }],
    };
    let answer = bench.ask(&AlterClientQuotasRequest { entries: vec![changes], validate_only: false }, 1)?;
    Ok(Seen::Error(answer.entries.first().context("an answer")?.error_code))
}

fn describe(bench: &Bench, components: &[(&str, i8, Option<&str>)]) -> anyhow::Result<Seen> {
    let filter = |(kind, match_type, name): &(&str, i8, Option<&str>)| QuotaFilter {
        entity_type: (*kind).into(),
        match_type: *match_type,
        match_name: name.map(Into::into),
    };
    let request = DescribeClientQuotasRequest { components: components.iter().map(filter).collect(), strict: false };
    Ok(Seen::Error(bench.ask(&request, 1)?.error_code))
}
