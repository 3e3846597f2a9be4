//! The options that pass between descriptors and text: Protobuf's own and Confluent's. All others are dropped.

use crate::protobuf::normalize::merge;
use crate::protobuf::syntax::{Setting, Value, group_by_name};
use crate::protobuf::wire::{self, Raw};

/// Numbers, names and types, in the order in which Confluent's registry prints them.
pub(super) type Table = &'static [(u32, &'static str, Kind)];

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Bool,
    Int,
    Text,
    /// Constants that count from zero. An empty name marks a gap.
    Enum(&'static [&'static str]),
    Edition,
    Message(Table),
    Repeated(&'static Kind),
    /// `confluent.Meta`.
    Meta,
}

use Kind::{Bool, Edition, Enum, Int, Message, Meta, Repeated, Text};

pub(super) const FILE: Table = &[
    (1, "java_package", Text),
    (8, "java_outer_classname", Text),
    (10, "java_multiple_files", Bool),
    (20, "java_generate_equals_and_hash", Bool),
    (27, "java_string_check_utf8", Bool),
    (9, "optimize_for", Enum(&["", "SPEED", "CODE_SIZE", "LITE_RUNTIME"])),
    (11, "go_package", Text),
    (16, "cc_generic_services", Bool),
    (17, "java_generic_services", Bool),
    (18, "py_generic_services", Bool),
    (23, "deprecated", Bool),
    (31, "cc_enable_arenas", Bool),
    (36, "objc_class_prefix", Text),
    (37, "csharp_namespace", Text),
    (39, "swift_prefix", Text),
    (40, "php_class_prefix", Text),
    (41, "php_namespace", Text),
    (44, "php_metadata_namespace", Text),
    (45, "ruby_package", Text),
    (50, "features", FEATURES),
    (1088, "confluent.file_meta", Meta),
];
pub(super) const MESSAGE: Table = &[
    (2, "no_standard_descriptor_accessor", Bool),
    (3, "deprecated", Bool),
    (7, "map_entry", Bool),
    (12, "features", FEATURES),
    (1088, "confluent.message_meta", Meta),
];
pub(super) const FIELD: Table = &[
    (1, "ctype", Enum(&["STRING", "CORD", "STRING_PIECE"])),
    (2, "packed", Bool),
    (6, "jstype", Enum(&["JS_NORMAL", "JS_STRING", "JS_NUMBER"])),
    (3, "deprecated", Bool),
    (16, "debug_redact", Bool),
    (17, "retention", Enum(&["RETENTION_UNKNOWN", "RETENTION_RUNTIME", "RETENTION_SOURCE"])),
    (19, "targets", Repeated(&TARGET)),
    (20, "edition_defaults", Repeated(&Message(&[(3, "edition", Edition), (2, "value", Text)]))),
    (21, "features", FEATURES),
    (22, "feature_support", FEATURE_SUPPORT),
    (1088, "confluent.field_meta", Meta),
];
pub(super) const ONEOF: Table = &[(1, "features", FEATURES)];
pub(super) const EXTENSION_RANGE: Table = &[
    (2, "declaration", Repeated(&DECLARATION)),
    (50, "features", FEATURES),
    (3, "verification", Enum(&["DECLARATION", "UNVERIFIED"])),
];
pub(super) const ENUM: Table = &[
    (2, "allow_alias", Bool),
    (3, "deprecated", Bool),
    (7, "features", FEATURES),
    (1088, "confluent.enum_meta", Meta),
];
pub(super) const ENUM_VALUE: Table = &[
    (1, "deprecated", Bool),
    (3, "debug_redact", Bool),
    (2, "features", FEATURES),
    (4, "feature_support", FEATURE_SUPPORT),
    (1088, "confluent.enum_value_meta", Meta),
];
pub(super) const SERVICE: Table = &[(33, "deprecated", Bool), (34, "features", FEATURES)];
pub(super) const METHOD: Table = &[
    (33, "deprecated", Bool),
    (34, "idempotency_level", Enum(&["IDEMPOTENCY_UNKNOWN", "NO_SIDE_EFFECTS", "IDEMPOTENT"])),
    (35, "features", FEATURES),
];

const META: Table = &[
    (1, "doc", Text),
    (2, "params", Repeated(&Message(&[(1, "key", Text), (2, "value", Text)]))),
    (3, "tags", Repeated(&Text)),
];
const DECLARATION: Kind = Message(&[
    (1, "number", Int),
    (2, "full_name", Text),
    (3, "type", Text),
    (5, "reserved", Bool),
    (6, "repeated", Bool),
]);
const FEATURES: Kind = Message(&[
    (1, "field_presence", Enum(&["FIELD_PRESENCE_UNKNOWN", "EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"])),
    (2, "enum_type", Enum(&["ENUM_TYPE_UNKNOWN", "OPEN", "CLOSED"])),
    (3, "repeated_field_encoding", Enum(&["REPEATED_FIELD_ENCODING_UNKNOWN", "PACKED", "EXPANDED"])),
    (4, "utf8_validation", Enum(&["UTF8_VALIDATION_UNKNOWN", "", "VERIFY", "NONE"])),
    (5, "message_encoding", Enum(&["MESSAGE_ENCODING_UNKNOWN", "LENGTH_PREFIXED", "DELIMITED"])),
    (6, "json_format", Enum(&["JSON_FORMAT_UNKNOWN", "ALLOW", "LEGACY_BEST_EFFORT"])),
]);
const FEATURE_SUPPORT: Kind = Message(&[
    (1, "edition_introduced", Edition),
    (2, "edition_deprecated", Edition),
    (3, "deprecation_warning", Text),
    (4, "edition_removed", Edition),
]);
const TARGET: Kind = Enum(&[
    "TARGET_TYPE_UNKNOWN",
    "TARGET_TYPE_FILE",
    "TARGET_TYPE_EXTENSION_RANGE",
    "TARGET_TYPE_MESSAGE",
    "TARGET_TYPE_FIELD",
    "TARGET_TYPE_ONEOF",
    "TARGET_TYPE_ENUM",
    "TARGET_TYPE_ENUM_ENTRY",
    "TARGET_TYPE_SERVICE",
    "TARGET_TYPE_METHOD",
]);
const EDITIONS: [(u64, &str); 6] = [
    (0, "EDITION_UNKNOWN"),
    (900, "EDITION_LEGACY"),
    (998, "EDITION_PROTO2"),
    (999, "EDITION_PROTO3"),
    (1000, "EDITION_2023"),
    (1001, "EDITION_2024"),
];

/// Returns one setting for each value. Unknown and malformed values are skipped.
pub(super) fn read(table: Table, bytes: &[u8]) -> Vec<Setting> {
    let mut settings = Vec::new();
    for &(number, name, kind) in table {
        for value in read_field(number, kind, bytes) {
            let mut setting = Setting::new(name, value);
            setting.name.custom = matches!(kind, Meta);
            settings.push(setting);
        }
    }
    settings
}

fn read_field(number: u32, kind: Kind, bytes: &[u8]) -> Vec<Value> {
    let found = wire::fields(bytes).flatten().filter(|field| field.0 == number).map(|(_, raw)| raw);
    match kind {
        Repeated(item) => found.filter_map(|raw| read_value(*item, raw)).collect(),
        Message(_) | Meta => {
            // The parts of a message add up. Older versions of protoc write one for each statement.
            let parts: Vec<_> =
                found.filter_map(|raw| if let Raw::Delimited(part) = raw { Some(part) } else { None }).collect();
            let whole = parts.first().and_then(|_| read_value(kind, Raw::Delimited(&parts.concat())));
            whole.into_iter().collect()
        }
        _ => found.filter_map(|raw| read_value(kind, raw)).last().into_iter().collect(),
    }
}

fn read_value(kind: Kind, raw: Raw<'_>) -> Option<Value> {
    let word = |name: &str| (!name.is_empty()).then(|| Value::Word(name.to_owned()));
    match (kind, raw) {
        (Bool, Raw::Varint(value)) => word(if value == 0 { "false" } else { "true" }),
        (Int, Raw::Varint(value)) => Some(Value::Number((value as i32).to_string())),
        (Enum(names), Raw::Varint(value)) => word(names.get(usize::try_from(value).ok()?)?),
        (Edition, Raw::Varint(value)) => word(EDITIONS.into_iter().find(|edition| edition.0 == value)?.1),
        (Text, Raw::Delimited(text)) => Some(Value::Text(String::from_utf8_lossy(text).into_owned())),
        (Message(table), Raw::Delimited(bytes)) => Some(Value::Map(read_entries(table, bytes))),
        (Meta, Raw::Delimited(bytes)) => {
            let mut entries = tidy_meta(read_entries(META, bytes));
            entries.retain(|(_, value)| value.scalar() != Some(""));
            (!entries.is_empty()).then_some(Value::Map(entries))
        }
        _ => None,
    }
}

fn read_entries(table: Table, bytes: &[u8]) -> Vec<(String, Value)> {
    let entry = |&(number, name, kind): &(u32, &str, Kind)| {
        let mut values = read_field(number, kind, bytes);
        let is_list = matches!(kind, Repeated(_)) && !values.is_empty();
        Some((name.to_owned(), if is_list { Value::List(values) } else { values.pop()? }))
    };
    table.iter().filter_map(entry).collect()
}

/// Keeps the last value of each parameter. Confluent prints a decimal's two parameters with the value first.
fn tidy_meta(mut entries: Vec<(String, Value)>) -> Vec<(String, Value)> {
    let text = |param: &Value, part| param.get(part).and_then(Value::scalar).unwrap_or_default().to_owned();
    let param = |(key, mut values): (String, Vec<String>)| {
        let value_first = matches!(key.as_str(), "precision" | "scale");
        let value = values.pop().unwrap_or_default();
        let mut parts = vec![("key".to_owned(), Value::Text(key)), ("value".to_owned(), Value::Text(value))];
        if value_first {
            parts.reverse();
        }
        Value::Map(parts)
    };
    for (_, params) in entries.iter_mut().filter(|(name, _)| name == "params") {
        let pairs = params.items().iter().map(|param| (text(param, "key"), text(param, "value"))).collect();
        *params = Value::List(group_by_name(pairs).into_iter().map(param).collect());
    }
    entries
}

/// Returns `None` if no setting is in the table.
pub(super) fn write(table: Table, settings: &[Setting]) -> Option<Vec<u8>> {
    let values = |name: &str, kind| {
        let same = settings.iter().filter(|setting| setting.name.text.trim_start_matches('.') == name);
        match kind {
            Repeated(_) => same.map(Setting::whole_value).collect(),
            _ => merge(same).map(|setting| setting.value).into_iter().collect(),
        }
    };
    Some(write_fields(table, &values)).filter(|bytes| !bytes.is_empty())
}

fn write_fields(table: Table, values: &dyn Fn(&str, Kind) -> Vec<Value>) -> Vec<u8> {
    let mut rows = table.to_vec();
    rows.sort_by_key(|row| row.0);
    let mut out = Vec::new();
    for (number, name, kind) in rows {
        for value in values(name, kind) {
            write_value(&mut out, number, kind, &value);
        }
    }
    out
}

fn write_value(out: &mut Vec<u8>, number: u32, kind: Kind, value: &Value) {
    let word = value.scalar().unwrap_or_default();
    let message = |table, value: &Value| write_fields(table, &|name, _| value.get(name).cloned().into_iter().collect());
    let mut put = |raw| wire::put(out, number, raw);
    match (kind, value) {
        (Bool, _) => put(Raw::Varint(value.is_true().into())),
        (Int, _) => put(Raw::Varint(word.parse::<i64>().unwrap_or_default() as u64)),
        (Text, _) => put(Raw::Delimited(word.as_bytes())),
        (Enum(names), _) => put(Raw::Varint(names.iter().position(|name| *name == word).unwrap_or_default() as u64)),
        (Edition, _) => put(Raw::Varint(EDITIONS.into_iter().find(|row| row.1 == word).unwrap_or_default().0)),
        (Repeated(item), _) => value.items().iter().for_each(|value| write_value(out, number, *item, value)),
        (Message(table), _) => wire::put(out, number, Raw::Delimited(&message(table, value))),
        (Meta, Value::Map(entries)) => {
            let mut entries = tidy_meta(entries.clone());
            let has_doc = value.get("doc").is_some();
            entries.retain(|(_, value)| value.scalar() != Some(""));
            let bytes = message(META, &Value::Map(entries));
            if has_doc || !bytes.is_empty() {
                wire::put(out, number, Raw::Delimited(&bytes));
            }
        }
        (Meta, _) => {}
    }
}
