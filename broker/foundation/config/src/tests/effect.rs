//! Checks that no supported key is silently ignored.
//!
//! A topic or group key must change a typed view. Broker keys are read in many places while a node starts, so a search
//! of the sources checks them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::{live, map};
use crate::group::assignment::AssignmentSettings;
use crate::group::streams::StreamsSettings;
use crate::key::{Key, Status, Valid};
use crate::layers::Layers;
use crate::queue::{GroupQueue, TopicQueue, lookahead_records};
use crate::schemas::SchemaValidation;
use crate::sqs::SqsSettings;
use crate::tiering::TopicTiering;
use crate::{GroupSettings, TopicConfig, check, table};

/// Topic keys that are read from the metadata image, without a view.
const WITHOUT_VIEW: [&str; 4] = [
    "errors.deadletterqueue.group.enable",
    "preferred.leader.rack",
    "remote.log.delete.on.disable",
    "unclean.leader.election.enable",
];

/// Each key accepts one of these values, or one of its own choices, besides its default.
const VALUES: [&str; 10] = ["true", "false", "2", "3", "0.25", "50000", "2000000", "compact", "0:1", "earliest"];

fn is_supported(key: &&Key) -> bool {
    key.status == Status::Honoured
}

/// Prints every view of a topic or group with these overrides.
fn views(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> String {
    let topic =
        (TopicConfig::build(overrides, layers), TopicTiering::build(overrides, layers), TopicQueue::build(overrides));
    let group = (
        GroupSettings::build(overrides, layers),
        StreamsSettings::build(Some(overrides), layers),
        AssignmentSettings::of_consumer_group(Some(overrides), layers),
        AssignmentSettings::of_share_group(Some(overrides), layers),
    );
    let apis = (SchemaValidation::build(overrides), SqsSettings::build(overrides));
    format!("{topic:?} {group:?} {apis:?} {:?} {}", GroupQueue::build(overrides), lookahead_records(Some(overrides)))
}

/// Returns whether some valid value of `key` changes a view, with the features that other keys depend on turned on.
fn changes_a_view(key: &Key, layers: &Layers<'_>) -> bool {
    let choices = if let Valid::OneOf(choices) = key.valid { choices } else { &[] };
    ["gzip", "lz4", "zstd"].into_iter().any(|codec| {
        let mut overrides = map(&[
            ("compression.type", codec),
            ("errors.deadletterqueue.topic.name", "dlq"),
            ("key.schema.validation", "id"),
            ("value.schema.validation", "id"),
            ("queue.enable", "true"),
            ("queue.retry.backoff.ms", "1"),
            ("remote.copy.lag.ms", "1"),
        ]);
        let before = views(&overrides, layers);
        VALUES.iter().chain(choices).filter(|value| check::check(key, value).is_ok()).any(|value| {
            overrides.insert(key.name.to_owned(), (*value).to_owned());
            views(&overrides, layers) != before
        })
    })
}

#[test]
fn topic_and_group_keys_change_a_view() {
    let keys = table::topic_keys().chain(table::group_keys()).filter(is_supported);
    let unchanged: Vec<_> =
        live(&[]).unwrap().with_layers(|layers| keys.filter(|key| !changes_a_view(key, layers)).collect());
    assert_eq!(unchanged.iter().map(|key| key.name).collect::<Vec<_>>(), WITHOUT_VIEW);
}

/// Every other supported key must be read by name, or be the default or a bound of a topic or group key.
#[test]
fn other_supported_keys_are_read() {
    // The table, the commands and the mirror's comparison with its source name keys without applying them.
    let broker = sources("broker", &["table", "table.rs", "admin", "cli", "safety.rs"]);
    let others = ["controller/metadata/src/decide", "controller/metadata/src/balance", "protocol/security/src"];
    let code = broker + &others.map(|folder| sources(folder, &[])).concat();
    let topic_defaults = table::topic_keys().flat_map(|key| table::topic_synonyms(key.name)).map(|(name, _)| *name);
    let group_bounds = table::group_keys().filter_map(|key| table::group_bounds(key.name));
    let group_bounds = group_bounds.flat_map(|bounds| [bounds.default, bounds.min, bounds.max]);
    let indirect: BTreeSet<_> = topic_defaults.chain(group_bounds).collect();
    let broker_keys = table::broker_keys().filter(is_supported).map(|key| key.name);
    for name in broker_keys.filter(|name| !indirect.contains(name)).chain(WITHOUT_VIEW) {
        assert!(code.contains(&format!("\"{name}\"")), "{name} is never read");
    }
}

/// A value that is parsed but never used would be silently ignored. Every view field must be read outside the config
/// module, and every storage config field by the storage crate.
#[test]
fn every_field_of_a_view_is_read() {
    let broker = sources("broker", &["config"]);
    let storage = sources("storage/src", &[]);
    let storage_config = std::fs::read_to_string(root().join("storage/src/config.rs")).unwrap();
    let views = [
        (include_str!("../broker.rs"), &broker),
        (include_str!("../topic.rs"), &broker),
        (include_str!("../group.rs"), &broker),
        (&storage_config, &storage),
    ];
    let mut unread = Vec::new();
    for (view, code) in views {
        let fields: Vec<_> = view.lines().filter_map(field).collect();
        assert!(!fields.is_empty());
        unread.extend(fields.into_iter().filter(|field| !reads(code, field)));
    }
    assert!(unread.is_empty(), "{unread:?}");
}

/// Returns the field name if the line declares a public field.
fn field(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("    pub ")?.split_once(": ")?;
    name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_').then_some(name)
}

/// Returns whether `code` accesses `.field`, excluding longer names and method calls.
fn reads(code: &str, field: &str) -> bool {
    let access = format!(".{field}");
    code.match_indices(&access).any(|(at, _)| {
        let next = code[at + access.len()..].chars().next().unwrap_or(' ');
        !(next.is_alphanumeric() || next == '_' || next == '(')
    })
}

/// Returns the root of the repository.
fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().find(|folder| folder.join("Cargo.lock").exists()).unwrap()
}

/// Concatenates the Rust files under a folder of the repository, except tests and the names in `without`.
fn sources(folder: impl AsRef<Path>, without: &[&str]) -> String {
    let mut text = String::new();
    for entry in std::fs::read_dir(root().join(folder)).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if without.contains(&name) || ["tests", "tests.rs", "node_modules"].contains(&name) {
            continue;
        }
        if path.is_dir() {
            text += &sources(&path, without);
        } else if name.ends_with(".rs") {
            let file = std::fs::read_to_string(&path).unwrap();
            text += file.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        }
    }
    text
}
