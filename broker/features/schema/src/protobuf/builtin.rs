//! The files that a schema can import without a reference.

use std::sync::LazyLock;

use prost::Message as _;
use prost_reflect::DescriptorPool;

use super::names::Source;
use super::{descriptor, parse};

/// The files in `google/protobuf/`. Their declarations come with `prost-reflect`.
const WELL_KNOWN: [&str; 11] = [
    "any",
    "api",
    "descriptor",
    "duration",
    "empty",
    "field_mask",
    "source_context",
    "struct",
    "timestamp",
    "type",
    "wrappers",
];

/// The files in `google/type/`. One source holds the declarations of them all.
const COMMON_TYPES: [&str; 16] = [
    "calendar_period",
    "color",
    "date",
    "datetime",
    "dayofweek",
    "decimal",
    "expr",
    "fraction",
    "interval",
    "latlng",
    "money",
    "month",
    "phone_number",
    "postal_address",
    "quaternion",
    "timeofday",
];
const COMMON_TYPES_FOLDER: &str = "google/type/";

const TEXTS: [(&str, &str); 3] = [
    (COMMON_TYPES_FOLDER, include_str!("builtin/google_type.proto")),
    ("confluent/meta.proto", include_str!("builtin/confluent_meta.proto")),
    ("confluent/type/decimal.proto", include_str!("builtin/confluent_decimal.proto")),
];

static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(|| {
    let pool = DescriptorPool::global();
    let well_known = WELL_KNOWN.into_iter().filter_map(|stem| {
        let name = format!("google/protobuf/{stem}.proto");
        let bytes = pool.get_file_by_name(&name)?.file_descriptor_proto().encode_to_vec();
        Some(Source { name, file: descriptor::read_bytes(&bytes)?.ok()? })
    });
    let written =
        TEXTS.into_iter().filter_map(|(name, text)| Some(Source { name: name.into(), file: parse::file(text).ok()? }));
    well_known.chain(written).collect()
});

pub(super) fn sources() -> &'static [Source] {
    &SOURCES
}

pub(super) fn import(path: &str) -> Option<&'static Source> {
    let stem = path.strip_suffix(".proto")?;
    let is_common = stem.strip_prefix(COMMON_TYPES_FOLDER).is_some_and(|stem| COMMON_TYPES.contains(&stem));
    let name = if is_common { COMMON_TYPES_FOLDER } else { path };
    SOURCES.iter().find(|source| source.name == name)
}

#[cfg(test)]
#[test]
fn every_built_in_file_loads() {
    assert_eq!(sources().len(), WELL_KNOWN.len() + TEXTS.len());
}
