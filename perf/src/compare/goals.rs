//! goatQ's performance goals, in a form that a comparison can check.

use crate::compare::Comparison;
use crate::compare::summary::{Metric, ratio};
use crate::spread::{Spread, number};
use crate::workload::Durability::{self, PageCache, Synced};

/// The value that a result is compared with.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Baseline {
    /// The reference system's result in this workload and mode.
    Reference(&'static str, Durability, Metric),
    /// The same system's result in another workload.
    Itself(&'static str, Durability, Metric),
    /// A floor probe measured with this workload. If several match, the best one counts.
    Floor(&'static str, &'static str),
    Figure(f64),
}

/// A metric and its required bound.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Goal {
    workload: &'static str,
    durability: Durability,
    metric: Metric,
    is_minimum: bool,
    /// Pairs of factor and baseline. Meeting any one of them is enough.
    bounds: &'static [(f64, Baseline)],
}

/// A goal and its measured result.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct GoalResult {
    pub(super) name: String,
    pub(super) measured: String,
    pub(super) target: String,
    pub(super) met: bool,
}

const fn at_most(
    workload: &'static str,
    durability: Durability,
    metric: Metric,
    bounds: &'static [(f64, Baseline)],
) -> Goal {
    Goal { workload, durability, metric, is_minimum: false, bounds }
}

const fn at_least(
    workload: &'static str,
    durability: Durability,
    metric: Metric,
    bounds: &'static [(f64, Baseline)],
) -> Goal {
    Goal { workload, durability, metric, is_minimum: true, bounds }
}

use Baseline::{Figure, Floor, Itself, Reference};
use Metric::{CpuPerGb, CpuPerRecord, CpuPerRequest, MbPerS, P50, P99, P99_9, RecordsPerS, RequestsPerS, RssMb};

/// Name prefixes of floor probes.
const RECEIVE_NEW: &str = "receive 64 KiB frames, CRC, page cache, new files";
const SUSTAINED: &str = "sustained synced writes";

const GOALS: &[Goal] = &[
    at_most("produce-64k", PageCache, CpuPerGb, &[(0.35, Reference("produce-64k", PageCache, CpuPerGb))]),
    at_most("produce-64k", PageCache, CpuPerGb, &[(1.6, Floor("produce-64k", RECEIVE_NEW))]),
    at_least(
        "produce-64k",
        PageCache,
        MbPerS,
        &[(1.5, Reference("produce-64k", PageCache, MbPerS)), (0.9, Floor("produce-64k", RECEIVE_NEW))],
    ),
    at_most("produce-64k-synced", Synced, CpuPerGb, &[(0.5, Reference("produce-64k", PageCache, CpuPerGb))]),
    at_least(
        "produce-64k-synced",
        Synced,
        MbPerS,
        &[(1.0, Reference("produce-64k", PageCache, MbPerS)), (0.9, Floor("produce-64k-synced", SUSTAINED))],
    ),
    at_least("produce-64k-synced", Synced, MbPerS, &[(3.0, Reference("produce-64k-synced", Synced, MbPerS))]),
    at_least(
        "single-record-synced",
        Synced,
        RecordsPerS,
        &[(8.0, Reference("single-record-synced", Synced, RecordsPerS))],
    ),
    at_most("latency-1000", PageCache, P50, &[(0.6, Reference("latency-1000", PageCache, P50))]),
    at_most("latency-1000", PageCache, P99, &[(0.5, Reference("latency-1000", PageCache, P99))]),
    at_most("latency-1000", PageCache, P99_9, &[(0.5, Reference("latency-1000", PageCache, P99_9))]),
    at_most("latency-5000-unbatched", PageCache, P50, &[(0.1, Reference("latency-5000-unbatched", PageCache, P50))]),
    at_most("latency-5000-unbatched", PageCache, P99, &[(0.1, Reference("latency-5000-unbatched", PageCache, P99))]),
    at_most("latency-20000-unbatched", PageCache, P50, &[(0.1, Reference("latency-20000-unbatched", PageCache, P50))]),
    at_most("latency-20000-unbatched", PageCache, P99, &[(0.1, Reference("latency-20000-unbatched", PageCache, P99))]),
    at_most(
        "latency-5000-unbatched-5-in-flight",
        PageCache,
        P50,
        &[(0.5, Reference("latency-5000-unbatched-5-in-flight", PageCache, P50))],
    ),
    at_most(
        "latency-5000-unbatched-5-in-flight",
        PageCache,
        P99,
        &[(0.5, Reference("latency-5000-unbatched-5-in-flight", PageCache, P99))],
    ),
    at_most(
        "latency-20000-unbatched-5-in-flight",
        PageCache,
        P50,
        &[(0.5, Reference("latency-20000-unbatched-5-in-flight", PageCache, P50))],
    ),
    at_most(
        "latency-20000-unbatched-5-in-flight",
        PageCache,
        P99,
        &[(0.5, Reference("latency-20000-unbatched-5-in-flight", PageCache, P99))],
    ),
    at_most("latency-1000", Synced, P99, &[(1.0, Reference("latency-1000", PageCache, P99))]),
    at_most("latency-5000-unbatched", Synced, P99, &[(1.0, Reference("latency-1000", PageCache, P99))]),
    at_most("fetch-big", PageCache, CpuPerGb, &[(1.1, Reference("fetch-big", PageCache, CpuPerGb))]),
    at_least("fetch-big", PageCache, MbPerS, &[(1.0, Reference("fetch-big", PageCache, MbPerS))]),
    at_most(
        "fetch-100-partitions",
        PageCache,
        CpuPerGb,
        &[(1.1, Reference("fetch-100-partitions", PageCache, CpuPerGb))],
    ),
    at_least("fetch-100-partitions", PageCache, MbPerS, &[(1.0, Reference("fetch-100-partitions", PageCache, MbPerS))]),
    at_least(
        "thousand-partitions",
        PageCache,
        RequestsPerS,
        &[(2.5, Reference("thousand-partitions", PageCache, RequestsPerS))],
    ),
    at_least(
        "thousand-partitions",
        Synced,
        RequestsPerS,
        &[(1.0, Reference("thousand-partitions", PageCache, RequestsPerS))],
    ),
    at_most(
        "thousand-partitions",
        PageCache,
        CpuPerRequest,
        &[(0.4, Reference("thousand-partitions", PageCache, CpuPerRequest))],
    ),
    at_most("each-record-its-own-request", PageCache, CpuPerRecord, &[(1.0, Figure(50.0))]),
    at_most("half-load", PageCache, P99, &[(1.0, Figure(15.0))]),
    at_most("half-load", PageCache, P99_9, &[(1.0, Figure(40.0))]),
    at_most("half-load", Synced, P99, &[(1.0, Figure(30.0))]),
    at_most("half-load", Synced, P99_9, &[(1.0, Figure(80.0))]),
    at_most("four-fifths-load", PageCache, P99, &[(1.0, Figure(15.0))]),
    at_most("four-fifths-load", PageCache, P99_9, &[(1.0, Figure(40.0))]),
    at_most("four-fifths-load", Synced, P99, &[(1.0, Figure(30.0))]),
    at_most("four-fifths-load", Synced, P99_9, &[(1.0, Figure(80.0))]),
    at_most("ten-thousand-partitions", PageCache, RssMb, &[(1.0, Figure(419.4))]),
    at_most("ten-thousand-partitions", PageCache, P99, &[(1.0, Figure(20.0))]),
    at_most("ten-thousand-partitions", Synced, P99, &[(1.0, Figure(20.0))]),
    at_least("replicated-64k", PageCache, MbPerS, &[(1.5, Reference("replicated-64k", PageCache, MbPerS))]),
    at_least("replicated-64k", Synced, MbPerS, &[(1.0, Reference("replicated-64k", PageCache, MbPerS))]),
    at_most("replicated-64k", PageCache, CpuPerGb, &[(0.5, Reference("replicated-64k", PageCache, CpuPerGb))]),
    at_most("replicated-64k", Synced, CpuPerGb, &[(0.5, Reference("replicated-64k", PageCache, CpuPerGb))]),
    at_most("tail-with-cold-reader", PageCache, P99, &[(1.5, Itself("tail-5000", PageCache, P99))]),
];

/// Evaluates every goal that has data, for the first system other than the reference.
pub(super) fn evaluate_goals(comparison: &Comparison) -> Vec<GoalResult> {
    let Some(system) = comparison.systems.iter().find(|system| **system != comparison.reference) else {
        return Vec::new();
    };
    GOALS.iter().filter_map(|goal| goal.evaluate(comparison, system)).collect()
}

impl Goal {
    /// Evaluates the goal. Returns `None` if the measurements are missing.
    fn evaluate(&self, comparison: &Comparison, system: &str) -> Option<GoalResult> {
        let measured = comparison.find(self.workload)?.row(system, self.durability)?.median(self.metric)?;
        let bounds: Vec<(f64, f64, Baseline)> = self
            .bounds
            .iter()
            .filter_map(|(factor, baseline)| {
                Some((*factor, baseline.value(comparison, system, self.metric)?, *baseline))
            })
            .collect();
        let holds = |factor: f64, value: f64| {
            if self.is_minimum { measured >= factor * value } else { measured <= factor * value }
        };
        let target = |(factor, value, baseline): &(f64, f64, Baseline)| {
            let side = if self.is_minimum { "≥" } else { "≤" };
            match baseline {
                Figure(_) => format!("{side} {}", number(*value)),
                _ => {
                    let of = ratio(measured, *value).map_or_else(String::new, |ratio| format!(", is {ratio:.2} ×"));
                    format!("{side} {factor} × {} ({}{of})", number(*value), baseline.name(comparison, system))
                }
            }
        };
        (!bounds.is_empty()).then(|| GoalResult {
            name: format!("{}, {}, {}", self.workload, self.durability, self.metric.name()),
            measured: number(measured),
            target: bounds.iter().map(target).collect::<Vec<_>>().join(" or "),
            met: bounds.iter().any(|(factor, value, _)| holds(*factor, *value)),
        })
    }
}

impl Baseline {
    fn value(self, comparison: &Comparison, system: &str, metric: Metric) -> Option<f64> {
        match self {
            Reference(workload, durability, metric) => {
                comparison.find(workload)?.row(&comparison.reference, durability)?.median(metric)
            }
            Itself(workload, durability, metric) => comparison.find(workload)?.row(system, durability)?.median(metric),
            Floor(workload, line) => {
                let floors = comparison.find(workload)?.floors();
                let floors = floors.iter().filter(|floor| floor.name.starts_with(line));
                let values =
                    floors.filter_map(|floor| if metric == CpuPerGb { floor.cpu_s_per_gb } else { floor.mb_per_s });
                let values = Spread::of(values.map(|spread| spread.median).collect())?;
                Some(if metric == CpuPerGb { values.min } else { values.max })
            }
            Figure(figure) => Some(figure),
        }
    }

    fn name(self, comparison: &Comparison, system: &str) -> String {
        match self {
            Reference(_, durability, _) => format!("{}, {durability}", comparison.reference),
            Itself(workload, ..) => format!("{system}, {workload}"),
            Floor(..) => "floor".to_owned(),
            Figure(_) => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::summary::tests::comparison;
    use crate::workload;

    #[test]
    fn goals_are_evaluated() {
        let comparison = comparison();
        let results = evaluate_goals(&comparison);
        let met: Vec<(&str, bool)> = results.iter().map(|result| (&result.name[..], result.met)).collect();
        let expected = [
            ("produce-64k, page cache, CPU s/GB", false),
            ("produce-64k, page cache, CPU s/GB", false),
            ("produce-64k, page cache, MB/s", true),
            ("produce-64k-synced, synced, CPU s/GB", true),
            ("produce-64k-synced, synced, MB/s", true),
            ("produce-64k-synced, synced, MB/s", false),
        ];
        assert_eq!(met, expected, "{results:#?}");
        assert_eq!(results[0].target, "≤ 0.35 × 6.25 (kafka, page cache, is 0.40 ×)");
        assert_eq!(results[2].target, "≥ 1.5 × 80.0 (kafka, page cache, is 2.50 ×) or ≥ 0.9 × 210 (floor, is 0.95 ×)");
    }

    #[test]
    fn goals_refer_to_measured_workloads_and_modes() {
        for goal in GOALS {
            let workload = workload::named(goal.workload).unwrap().remove(0);
            assert!(workload.durabilities.contains(&goal.durability), "{goal:?}");
            for (_, baseline) in goal.bounds {
                if let Reference(name, durability, _) | Itself(name, durability, _) = baseline {
                    assert!(workload::named(name).unwrap()[0].durabilities.contains(durability), "{goal:?}");
                }
                if let Floor(name, line) = baseline {
                    assert!(workload::named(name).unwrap()[0].floor.iter().any(|floor| floor.starts_with(line)));
                }
            }
        }
    }
}
