//! The results of a stated load for a terminal: a column for each cluster, a bar plot and warnings.

use std::fmt::Write as _;

use goatq_text::columns::{self, pad};

use crate::compare::WorkloadResults;
use crate::compare::markdown::describe;
use crate::compare::summary::{Metric, Row, ratio};
use crate::spread::{cell, number};
use crate::workload::Rate;

const METRICS: [Metric; 8] = [
    Metric::RecordsPerS,
    Metric::MbPerS,
    Metric::P50,
    Metric::P99,
    Metric::P99_9,
    Metric::Max,
    Metric::CpuPerGb,
    Metric::RssMb,
];
/// The characters of the longest bar.
const BAR_WIDTH: f64 = 48.0;
/// A cluster that reaches less than this share of the stated rate has fallen behind.
const MIN_SHARE_OF_RATE: f64 = 0.95;
/// Above this use of its one core, the load generator delays records itself.
const MAX_CLIENT_CORES: f64 = 0.8;

pub(super) fn render(measured: &WorkloadResults) -> String {
    let rows = measured.rows();
    let mut text = format!("{}\n\n", describe(&measured.workload));
    // Writing to a string cannot fail.
    if !rows.is_empty() {
        let _ = writeln!(text, "{}\n{}\n{}", table(&rows), latency_title(measured), plot(&rows));
    }
    for warning in warnings(measured) {
        let _ = writeln!(text, "Warning: {warning}");
    }
    for failure in &measured.failures {
        let _ = writeln!(text, "Failed: {failure}");
    }
    text
}

pub(super) fn latency_title(measured: &WorkloadResults) -> String {
    let end = if measured.workload.consumers > 0 { "consumer" } else { "acknowledgement" };
    format!("Latency to the {end}, ms (less is better)")
}

/// Returns a fact about the cluster, from its first run.
fn option<'a>(row: &Row<'a>, name: &str) -> &'a str {
    row.runs.first().and_then(|run| run.options.get(name)).map_or("–", String::as_str)
}

fn table(rows: &[Row<'_>]) -> String {
    let mut lines: Vec<(&str, Vec<String>)> = vec![("", rows.iter().map(Row::name).collect())];
    for name in ["brokers", "replicas"] {
        lines.push((name, rows.iter().map(|row| option(row, name).to_owned()).collect()));
    }
    for metric in METRICS {
        if rows.iter().any(|row| row.spread(metric).is_some()) {
            lines.push((metric.name(), rows.iter().map(|row| cell(row.spread(metric))).collect()));
        }
    }
    lines.push(("failed records", rows.iter().map(|row| row.failed().to_string()).collect()));
    let width = lines.iter().flat_map(|(_, cells)| cells).map(|cell| columns::width(cell)).max().unwrap_or(0);
    let mut text = String::new();
    for (name, cells) in lines {
        let cells: Vec<String> = cells.iter().map(|cell| pad(cell, width)).collect();
        let _ = writeln!(text, "{name:16} {}", cells.join("   ").trim_end());
    }
    text
}

/// Draws the median latencies on one linear scale.
fn plot(rows: &[Row<'_>]) -> String {
    let longest = rows.iter().filter_map(|row| row.median(Metric::P99_9)).fold(0.0, f64::max);
    let width = rows.iter().map(|row| columns::width(&row.name())).max().unwrap_or(0);
    let mut text = String::new();
    for (mut quantile, metric) in [("p50", Metric::P50), ("p99", Metric::P99), ("p99.9", Metric::P99_9)] {
        for row in rows {
            let Some(ms) = row.median(metric) else { continue };
            let length = (BAR_WIDTH * ratio(ms, longest).unwrap_or(0.0)).round().clamp(1.0, BAR_WIDTH);
            let bar = "■".repeat(length as usize);
            let _ = writeln!(text, "{quantile:6} {}  {bar} {}", pad(&row.name(), width), number(ms));
            quantile = "";
        }
    }
    text
}

/// Returns the reasons not to take the figures at face value.
pub(super) fn warnings(measured: &WorkloadResults) -> Vec<String> {
    let rows = measured.rows();
    let mut warnings = Vec::new();
    if rows.windows(2).any(|pair| option(&pair[0], "replicas") != option(&pair[1], "replicas")) {
        warnings.push("the clusters' default replication factors differ; pass --replicas".to_owned());
    }
    for row in &rows {
        let name = row.name();
        if let Rate::PerSecond(rate) = measured.workload.rate
            && let Some(reached) = row.spread(Metric::RecordsPerS)
            && reached.min < MIN_SHARE_OF_RATE * rate
        {
            let reached = number(reached.min);
            warnings.push(format!("{name} reached only {reached} of {rate} records/s in its slowest run"));
        }
        if row.runs.iter().any(|run| run.client.usage.cpu_s > MAX_CLIENT_CORES * run.client.usage.seconds) {
            warnings.push(format!("goatq-perf's one core was nearly full, and may have limited {name}; lower --rate"));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::summary::tests::comparison;
    use crate::workload::{self, Durability, Overrides};

    fn results(rate: f64) -> WorkloadResults {
        let mut measured = comparison().workloads.remove(0);
        measured.workload = workload::stated(&Overrides { rate: Some(rate), ..Overrides::default() });
        for run in &mut measured.runs {
            run.durability = Durability::Default;
            run.report.broker = None;
            run.report.option("replicas", 3);
        }
        measured
    }

    #[test]
    fn each_cluster_has_a_column_and_bars() {
        let text = render(&results(40_000.0));
        for line in [
            "                 goatq                    kafka",
            "replicas         3                        3",
            "MB/s             200 (100–300)            80.0 (40.0–120)",
            "p50    goatq  ■■■■■ 0.90",
            "       kafka  ■■■■■■■■■■■■■■■■■■■■■■■■ 4.00",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
        assert!(text.contains("Failed: kafka") && !text.contains("RSS") && !text.contains("Warning"), "{text}");
    }

    #[test]
    fn misleading_figures_get_a_warning() {
        let mut measured = results(100_000.0);
        measured.runs[0].report.option("replicas", 1);
        measured.runs[0].report.client.usage.cpu_s = 9.0;
        let expected = [
            "the clusters' default replication factors differ; pass --replicas",
            "goatq-perf's one core was nearly full, and may have limited goatq; lower --rate",
            "kafka reached only 40000 of 100000 records/s in its slowest run",
        ];
        assert_eq!(warnings(&measured), expected);
    }
}
