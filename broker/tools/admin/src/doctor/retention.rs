//! Finds a cluster-wide retention that overrides a longer one in a node's file. Nodes also log it when they start.

use goatq_config::layers::Source;
use goatq_config::table::topic_synonyms;

use super::{Finding, Severity};

/// The broker keys to check.
pub const KEYS: [&str; 2] = ["log.retention.ms", "log.retention.bytes"];

/// A key's value in one layer, as in DescribeConfigs.
pub struct Synonym<'a> {
    pub name: &'a str,
    pub value: &'a str,
    pub source: i8,
}

impl Synonym<'_> {
    /// Returns the limit in milliseconds or bytes.
    fn limit(&self) -> Option<i64> {
        let unit = topic_synonyms("retention.ms").iter().find(|(name, _)| *name == self.name);
        let factor = unit.map_or(1, |(_, factor)| *factor);
        let number: i64 = self.value.trim().parse().ok()?;
        Some(if number < 0 { i64::MAX } else { number.saturating_mul(factor) })
    }
}

/// Checks the synonyms of one of [`KEYS`], which start with the effective value.
pub fn overridden<'a>(node: i32, mut synonyms: impl Iterator<Item = Synonym<'a>>) -> Option<Finding> {
    let effective = synonyms.next()?;
    let file = synonyms.find(|synonym| synonym.source == Source::Static as i8)?;
    if effective.source != Source::DynamicDefault as i8 || file.limit()? <= effective.limit()? {
        return None;
    }
    let Synonym { name, value, .. } = effective;
    let summary = format!(
        "node {node}: the cluster-wide config {name}={value} overrides {}={} in its file, and deletes records sooner",
        file.name, file.value
    );
    let remedy = format!(
        "Once every broker runs with the higher value in its file, run `goatq cluster config delete {name}`. To keep \
         the lower value, remove the setting from the file."
    );
    Some(Finding::new(Severity::Warning, "settings", summary, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_longer_retention_in_the_file_is_reported() {
        for (hours, source, is_reported) in [
            ("2", Source::Static, true),
            ("-1", Source::Static, true),
            ("1", Source::Static, false),
            ("168", Source::Default, false),
        ] {
            let cluster = Synonym { name: "log.retention.ms", value: "3600000", source: Source::DynamicDefault as i8 };
            let hidden = Synonym { name: "log.retention.hours", value: hours, source: source as i8 };
            assert_eq!(overridden(1, [cluster, hidden].into_iter()).is_some(), is_reported, "{hours}");
        }
    }
}
