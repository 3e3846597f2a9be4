//! The list of intended differences: the table rows of `docs/reference/kafka-differences.md`.

use std::ops::RangeInclusive;

use anyhow::{Context, Result, bail, ensure};
use goatq_protocol::ApiKey;

use crate::compare::Difference;

pub(crate) const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/reference/kafka-differences.md");

/// One row of the list.
#[derive(Debug)]
pub(crate) struct Intended {
    pub(crate) line: usize,
    apis: Vec<ApiKey>,
    versions: RangeInclusive<i16>,
    case: String,
    path: Patterns,
    kafka: Patterns,
    goatq: Patterns,
}

impl Intended {
    /// Parses every table row of the document.
    pub(crate) fn parse_all(document: &str) -> Result<Vec<Self>> {
        let is_row = |text: &str| text.starts_with("| ") && !text.starts_with("| API |");
        let rows = (1..).zip(document.lines()).filter(|(_, text)| is_row(text));
        rows.map(|(line, text)| Self::parse(line, text).with_context(|| format!("{PATH}:{line}"))).collect()
    }

    fn parse(line: usize, row: &str) -> Result<Self> {
        let cells: Vec<_> = row.trim().trim_matches('|').split('|').map(str::trim).collect();
        let [apis, versions, case, path, kafka, goatq, reason] = cells[..] else {
            bail!("a row has seven cells: API, Versions, Case, Field, Kafka, goatQ, Reason");
        };
        ensure!(!reason.is_empty(), "the row gives no reason");
        let api = |name| ApiKey::ALL.iter().copied().find(|api| api.name() == name).context("unknown API name");
        let versions = match versions.split_once(['-', '+']) {
            None if versions == "all" => 0..=i16::MAX,
            None => versions.parse()?..=versions.parse()?,
            Some((min, "")) => min.parse()?..=i16::MAX,
            Some((min, max)) => min.parse()?..=max.parse()?,
        };
        Ok(Self {
            line,
            apis: apis.split(", ").map(api).collect::<Result<_>>()?,
            versions,
            case: case.to_owned(),
            path: Patterns::parse(path)?,
            kafka: Patterns::parse(kafka)?,
            goatq: Patterns::parse(goatq)?,
        })
    }

    pub(crate) fn covers(&self, api: ApiKey, version: i16, cases: &[&str], difference: &Difference) -> bool {
        self.apis.contains(&api)
            && self.versions.contains(&version)
            && (self.case.is_empty() || cases.contains(&self.case.as_str()))
            && self.path.matches(&difference.path)
            && self.kafka.matches(&difference.kafka)
            && self.goatq.matches(&difference.goatq)
    }
}

/// The alternatives of a cell, each in backticks. `*` matches any text.
#[derive(Debug)]
struct Patterns(Vec<String>);

impl Patterns {
    fn parse(cell: &str) -> Result<Self> {
        let patterns: Vec<_> = cell.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        ensure!(!patterns.is_empty(), "the cell {cell:?} has no pattern in backticks");
        Ok(Self(patterns))
    }

    fn matches(&self, text: &str) -> bool {
        self.0.iter().any(|pattern| glob(pattern, text))
    }
}

fn glob(pattern: &str, text: &str) -> bool {
    let Some((literal, pattern)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(literal) else { return false };
    (0..=text.len()).rev().filter_map(|start| text.get(start..)).any(|rest| glob(pattern, rest))
}
