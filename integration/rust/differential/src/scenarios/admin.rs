//! Topics, metadata, configs and the cluster.

mod cluster;
mod configs;
mod metadata;
mod replicas;
mod telemetry;
mod topics;

use anyhow::Result;
use bytestring::ByteString;

use super::Scenario;
use crate::{ADMIN, Client, Permission, Sequence};

pub(super) const SCENARIOS: &[Scenario] = &[
    ("admin/cluster", cluster::run),
    ("admin/configs", configs::run),
    ("admin/metadata", metadata::run),
    ("admin/replicas", replicas::run),
    ("admin/telemetry", telemetry::run),
    ("admin/topics", topics::run),
];

/// The id of both servers.
const NODE: i32 = 1;
const TIMEOUT_MS: i32 = 30_000;

/// Returns the super user, a user who lacks one of `permissions`, and a user who has only one.
fn clients(s: &Sequence, permissions: &[Permission]) -> Result<[Client; 3]> {
    Ok([ADMIN, s.user_missing_one(permissions)?, s.user(&[s.pick(permissions)])?])
}

/// Draws the name of topic `a`, `b` or `c`, or an illegal name.
fn topic_name(s: &Sequence) -> ByteString {
    let too_long = format!("{:x<250}", &*s.name("")).into();
    s.mostly(s.name(s.pick(&["a", "b", "c"])), &["".into(), "..".into(), s.name("a b"), s.name("é"), too_long])
}

fn partition_index(s: &Sequence) -> i32 {
    s.mostly(s.range(0..3), &[-1, i32::MAX])
}

fn replica_set(s: &Sequence) -> Vec<i32> {
    if s.chance(70) { vec![NODE] } else { s.several(0..3, || s.pick(&[NODE, NODE, 2, -1])) }
}

/// Drops the elements whose key occurred before.
fn distinct<T, K: Ord>(mut elements: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = std::collections::BTreeSet::new();
    elements.retain(|element| seen.insert(key(element)));
    elements
}
