//! AlterClientQuotas and DescribeClientQuotas. Every stored quota names a user or client id that never connects.

use anyhow::Result;
use goatq_protocol::message::alter_client_quotas::{QuotaChange, QuotaChanges};
use goatq_protocol::message::describe_client_quotas::{QuotaEntity, QuotaFilter};
use goatq_protocol::message::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::{clean_up, clients};
use crate::{ADMIN, Client, Sequence};

/// Entity types with a name suffix, or `None` for the default.
type Entity = &'static [(&'static str, Option<&'static str>)];

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const KEYS: [&str; 4] = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const ODD_NAME: &str = "b,=%2C é";
const ENTITIES: [Entity; 6] = [
    &[(USER, Some("a"))],
    &[(USER, Some(ODD_NAME))],
    &[(CLIENT_ID, Some("a"))],
    &[(CLIENT_ID, Some(ODD_NAME)), (USER, Some("a"))],
    &[(USER, Some("a")), (CLIENT_ID, None)],
    &[(USER, None), (CLIENT_ID, Some("a"))],
];
const INVALID_ENTITIES: [Entity; 5] =
    [&[], &[(USER, Some(""))], &[("", None)], &[("group", Some("a"))], &[("ip", None), (USER, Some("a"))]];

pub(super) fn run(s: &Sequence) -> Result<()> {
    let clients = clients(s)?;
    let result = (0..130).try_for_each(|_| match s.range(0..20) {
        0..9 => alter(s, s.pick(&clients)),
        9 => validate_unsupported(s),
        10 => validate_connection_rate(s),
        _ => describe(s, s.pick(&clients)),
    });
    let removals = KEYS.map(|key| QuotaChange { key: key.into(), value: 0.0, remove: true });
    let entries = ENTITIES.map(|entity| entry(s, entity, removals.to_vec())).into();
    result.and(clean_up(s, &AlterClientQuotasRequest { entries, validate_only: false }))
}

fn entry(s: &Sequence, entity: Entity, ops: Vec<QuotaChange>) -> QuotaChanges {
    let part = |&(entity_type, name): &(&str, Option<&str>)| QuotaEntity {
        entity_type: entity_type.into(),
        entity_name: name.map(|name| if name.is_empty() { "".into() } else { s.name(name) }),
    };
    QuotaChanges { entity: entity.iter().map(part).collect(), ops }
}

fn alter(s: &Sequence, client: Client) -> Result<()> {
    let change = || QuotaChange {
        key: s.mostly(s.pick(&KEYS), &["", "bytes", "connection_creation_rate"]).into(),
        value: s.mostly(s.pick(&[1.0, 1e6, i64::MAX as f64]), &[0.0, -1.0, 0.5, 1.5, 1e19]),
        remove: s.chance(25),
    };
    let entities = s.several(0..3, || s.mostly(s.pick(&ENTITIES), &INVALID_ENTITIES));
    // Kafka reports an error for a repeated entity, but stores its first entry.
    let validate_only = s.chance(30) || matches!(entities[..], [first, second] if first == second);
    let entries = entities.into_iter().map(|entity| entry(s, entity, s.several(0..3, change))).collect();
    s.check(client, &AlterClientQuotasRequest { entries, validate_only })
}

/// Only validates, because the quota would throttle the other scenarios.
fn validate_connection_rate(s: &Sequence) -> Result<()> {
    let key = s.mostly("connection_creation_rate", &KEYS).into();
    let change = QuotaChange { key, value: s.pick(&[1.0, 100.0, 0.0, 1.5, 3e9]), remove: false };
    let entries = vec![entry(s, &[("ip", None)], vec![change])];
    s.check(ADMIN, &AlterClientQuotasRequest { entries, validate_only: true })
}

/// Validates a quota that at least one server refuses.
fn validate_unsupported(s: &Sequence) -> Result<()> {
    let cases: [(&str, Entity, &str, f64); 3] = [
        ("infinity", ENTITIES[0], KEYS[2], f64::INFINITY),
        ("NaN", ENTITIES[0], KEYS[0], f64::NAN),
        ("repeated entity type", &[(USER, Some("a")), (USER, Some("b"))], KEYS[0], 1.0),
    ];
    let (case, entity, key, value) = s.pick(&cases);
    let entries = vec![entry(s, entity, vec![QuotaChange { key: key.into(), value, remove: false }])];
    s.request(ADMIN, 1, &AlterClientQuotasRequest { entries, validate_only: true }).case(case, true).check()
}

fn describe(s: &Sequence, client: Client) -> Result<()> {
    let component = || {
        let match_type = s.mostly(s.range(0..3), &[3, -1]);
        let name = s.mostly(s.name(s.pick(&["a", ODD_NAME])), &["".into(), "<default>".into()]);
        QuotaFilter {
            entity_type: s.mostly(s.pick(&[USER, CLIENT_ID]), &["ip", "ip", "", "group"]).into(),
            match_type,
            match_name: ((match_type == 0) == s.chance(95)).then_some(name),
        }
    };
    s.check(client, &DescribeClientQuotasRequest { components: s.several(0..3, component), strict: s.chance(40) })
}
