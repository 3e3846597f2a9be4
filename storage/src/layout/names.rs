//! Names of the directories inside a log directory.

use goatq_protocol::Uuid;

/// The file that holds the log's move count. Absent if the log has never moved.
pub(crate) const MOVES_FILE: &str = ".goatq-moves";

/// Directory of the metadata log, which the broker does not treat as a partition.
pub const CLUSTER_METADATA_DIR: &str = "__cluster_metadata-0";

/// Maximum file name length in bytes on the supported file systems.
const MAX_NAME: usize = 255;

/// Suffix of a directory that is pending removal.
const DELETED: &str = "-delete";

/// Suffix of a future log's directory.
const FUTURE: &str = "-future";

/// The end of the name of a quarantined log.
const STRAY: &str = "-stray";

/// The end of the name of a quarantined future copy.
const FUTURE_STRAY: &str = "-future-stray";

/// Returns a partition's directory name, `<topic>-<partition>`.
pub fn partition_dir(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}

/// Parses a directory name into topic and partition. Returns `None` for other names, such as those of deleted or future
/// logs.
pub fn parse_partition_dir(name: &str) -> Option<(&str, i32)> {
    let (topic, partition) = name.rsplit_once('-')?;
    let digits = !partition.is_empty() && partition.bytes().all(|byte| byte.is_ascii_digit());
    let canonical = partition == "0" || !partition.starts_with('0');
    (!topic.is_empty() && digits && canonical).then(|| partition.parse().ok().map(|partition| (topic, partition)))?
}

/// Returns the directory name of a deleted partition, `<topic>-<partition>.<unique>-delete`. As in Kafka, it is
/// shortened to fit the file name limit.
pub(crate) fn deleted_dir(name: &str, unique: Uuid) -> String {
    shortened(name, &suffix(unique, DELETED))
}

/// The name of a quarantined log: `<topic>-<partition>.<unique>-stray`. A long topic name is shortened to fit.
pub(crate) fn stray_dir(topic: &str, partition: i32, unique: Uuid, is_future: bool) -> String {
    shortened(topic, &format!("-{partition}{}", suffix(unique, if is_future { FUTURE_STRAY } else { STRAY })))
}

/// The topic and partition of a quarantined log, and whether it was a future copy.
pub(crate) fn parse_stray_dir(name: &str) -> Option<((&str, i32), bool)> {
    let future = before_suffix(name, FUTURE_STRAY);
    Some((parse_partition_dir(future.or_else(|| before_suffix(name, STRAY))?)?, future.is_some()))
}

fn shortened(name: &str, suffix: &str) -> String {
    let mut kept = name.len().min(MAX_NAME - suffix.len());
    while !name.is_char_boundary(kept) {
        kept -= 1;
    }
    format!("{}{suffix}", &name[..kept])
}

/// Returns the directory name of a future log, `<topic>-<partition>.<unique>-future`, or `None` if it would be too
/// long.
pub(crate) fn future_dir(name: &str, unique: Uuid) -> Option<String> {
    Some(format!("{name}{}", suffix(unique, FUTURE))).filter(|name| name.len() <= MAX_NAME)
}

fn suffix(unique: Uuid, kind: &str) -> String {
    format!(".{:032x}{kind}", u128::from_be_bytes(unique.0))
}

/// Returns whether the name is that of a directory pending removal.
pub(crate) fn is_deleted_dir(name: &str) -> bool {
    before_suffix(name, DELETED).is_some()
}

/// Parses a future log's directory name into topic and partition.
pub(crate) fn parse_future_dir(name: &str) -> Option<(&str, i32)> {
    before_suffix(name, FUTURE).and_then(parse_partition_dir)
}

fn before_suffix<'a>(name: &'a str, kind: &str) -> Option<&'a str> {
    let (rest, unique) = name.strip_suffix(kind)?.rsplit_once('.')?;
    (unique.len() == 32 && unique.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_partition_directory_names_parse() {
        for (name, expected) in [
            ("a-0", Some(("a", 0))),
            ("a.b-c_1-12", Some(("a.b-c_1", 12))),
            ("a--1", Some(("a-", 1))),
            ("__cluster_metadata-0", Some(("__cluster_metadata", 0))),
            ("t-2147483647", Some(("t", i32::MAX))),
            ("t-2147483648", None),
            ("-1", None),
            ("a-", None),
            ("a-+1", None),
            ("a-01", None),
            ("lost+found", None),
            ("a-0.0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f-delete", None),
            ("a-0.0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f0f-future", None),
        ] {
            assert_eq!(parse_partition_dir(name), expected, "{name}");
        }
        assert_eq!(partition_dir("a-b", 7), "a-b-7");
    }

    #[test]
    fn quarantined_directories_fit_and_match_no_name_that_is_deleted() {
        for (topic, is_future) in [("a.b", false), ("a-delete", true), (&"t".repeat(249), false)] {
            let name = stray_dir(topic, 17, Uuid([0x6a; 16]), is_future);
            let ((prefix, partition), parsed_future) = parse_stray_dir(&name).unwrap();
            assert!(name.len() <= MAX_NAME && topic.starts_with(prefix), "{name}");
            assert_eq!((partition, parsed_future), (17, is_future));
            assert_eq!(
                (is_deleted_dir(&name), parse_future_dir(&name), parse_partition_dir(&name)),
                (false, None, None)
            );
        }
    }

    #[test]
    fn deleted_directory_names_match_kafka_and_fit_the_limit() {
        let unique = Uuid([0x6a; 16]);
        let name = deleted_dir("gone-0", unique);
        assert_eq!(name, "gone-0.6a6a6a6a6a6a6a6a6a6a6a6a6a6a6a6a-delete");
        assert!(is_deleted_dir(&name));
        assert!(!is_deleted_dir("topic-delete"));
        assert!(!is_deleted_dir("topic.x-delete"));
        let future = future_dir("a.b-0", unique).unwrap();
        assert_eq!(future, "a.b-0.6a6a6a6a6a6a6a6a6a6a6a6a6a6a6a6a-future");
        assert_eq!((parse_future_dir(&future), parse_future_dir(&name)), (Some(("a.b", 0)), None));
        assert_eq!((is_deleted_dir(&future), parse_partition_dir(&future)), (false, None));
        assert_eq!(future_dir(&partition_dir(&"t".repeat(249), 0), unique), None);
        let long = deleted_dir(&partition_dir(&"t".repeat(249), i32::MAX), unique);
        assert_eq!(long.len(), 255);
        assert!(is_deleted_dir(&long));
    }
}
