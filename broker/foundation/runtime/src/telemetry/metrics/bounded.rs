//! Limits the size of a scrape while it is written.
//!
//! Small metrics stay whole, and the large ones share the rest equally. A truncated metric keeps its first series, so
//! that they are the same in each scrape. One that an alert reads gets a larger share and keeps its highest values.

use std::fmt::{self, Write};

/// The metrics that the shipped alerts read, and that grow with the number of groups or queues.
const ALERTED: [&str; 7] = [
    "goatq_consumergroup_lag_unknown_partitions",
    "goatq_queue_blocked",
    "goatq_queue_dead_letters_failing",
    "goatq_queue_full",
    "goatq_queue_oldest_age_seconds",
    "goatq_queue_records",
    "kafka_consumergroup_lag_sum",
];
const ALERTED_SHARES: usize = 8;
const OMITTED: &str = "goatq_metrics_omitted_series";
/// Room for the series of [`OMITTED`].
const TRAILER_BYTES: usize = 32 << 10;

/// Holds at most one and a half times its limit.
pub(super) struct BoundedText {
    limit: usize,
    bytes: usize,
    line: String,
    families: Vec<Family>,
}

#[derive(Default)]
struct Family {
    name: String,
    is_alerted: bool,
    /// The metadata and the samples without labels, which always stay.
    head: String,
    series: String,
    omitted: usize,
}

impl Family {
    fn allowed_bytes(&self, share: usize) -> usize {
        self.series.len().min(share.saturating_mul(if self.is_alerted { ALERTED_SHARES } else { 1 }))
    }

    fn truncate(&mut self, share: usize) {
        let allowed = self.allowed_bytes(share);
        if allowed == self.series.len() {
            return;
        }
        if self.is_alerted {
            let value = |line: &str| line.trim_end().rsplit(' ').next()?.parse::<f64>().ok();
            let mut lines: Vec<_> =
                self.series.split_inclusive('\n').map(|it| (value(it).unwrap_or(0.0), it)).collect();
            lines.sort_by(|one, other| other.0.total_cmp(&one.0));
            self.series = lines.into_iter().map(|(_, line)| line).collect();
        }
        let end = self.series.as_bytes()[..allowed].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        self.omitted += self.series[end..].lines().count();
        self.series = self.series[..end].to_owned();
    }
}

impl BoundedText {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { limit: max_bytes.saturating_sub(TRAILER_BYTES), bytes: 0, line: String::new(), families: Vec::new() }
    }

    pub(super) fn finish(mut self) -> Result<String, fmt::Error> {
        self.truncate();
        let mut trailer = String::new();
        writeln!(trailer, "# HELP {OMITTED} Series of a metric that did not fit in http.metrics.max.bytes.")?;
        writeln!(trailer, "# TYPE {OMITTED} gauge")?;
        for Family { name, omitted, .. } in self.families.iter().filter(|family| family.omitted > 0) {
            writeln!(trailer, "{OMITTED}{{metric=\"{name}\"}} {omitted}")?;
        }
        writeln!(trailer, "# EOF")?;
        let mut text = String::with_capacity(self.bytes + trailer.len());
        text.extend(self.families.into_iter().flat_map(|family| [family.head, family.series]));
        Ok(text + &trailer)
    }

    fn add_line(&mut self) {
        if let Some((name, _)) = self.line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            self.families.push(Family { name: name.into(), is_alerted: ALERTED.contains(&name), ..Family::default() });
        }
        let Some(family) = self.families.last_mut() else { return };
        if self.line.starts_with('#') || !self.line.contains('{') {
            family.head.push_str(&self.line);
        } else if family.omitted == 0 || family.is_alerted {
            family.series.push_str(&self.line);
        } else {
            family.omitted += 1;
            return;
        }
        self.bytes += self.line.len();
        if self.bytes > self.limit.saturating_add(self.limit / 2) {
            self.truncate();
        }
    }

    fn bytes_at(&self, share: usize) -> usize {
        self.families.iter().map(|family| family.head.len() + family.allowed_bytes(share)).sum()
    }

    /// Applies the largest share that fits.
    fn truncate(&mut self) {
        let mut share = 0;
        let mut too_large = self.bytes + 1;
        while share + 1 < too_large {
            let middle = usize::midpoint(share, too_large);
            if self.bytes_at(middle) <= self.limit { share = middle } else { too_large = middle }
        }
        self.families.iter_mut().for_each(|family| family.truncate(share));
        self.bytes = self.bytes_at(share);
    }
}

impl Write for BoundedText {
    /// A write may hold many lines, and may end within one.
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for part in text.split_inclusive('\n') {
            self.line.push_str(part);
            if part.ends_with('\n') {
                self.add_line();
                self.line.clear();
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::telemetry::metrics::Metrics;

    #[test]
    fn a_scrape_that_fits_is_complete_and_in_order() {
        let metrics = Metrics::new();
        let bounded = metrics.encode_within(Duration::ZERO, 1 << 20).unwrap();
        let lines: Vec<_> = bounded.lines().filter(|line| !line.contains(OMITTED)).collect();
        assert_eq!(lines, Vec::from_iter(metrics.encode(Duration::ZERO).unwrap().lines()));
    }

    #[test]
    fn the_size_of_the_writes_does_not_matter() {
        let scrape = "# HELP a A.\n# TYPE a gauge\na{at=\"1\"} 1\n# HELP b B.\n# TYPE b gauge\nb{at=\"1\"} 1\n";
        for size in 1..=scrape.len() {
            let mut text = BoundedText::new(1 << 20);
            for write in scrape.as_bytes().chunks(size) {
                text.write_str(str::from_utf8(write).unwrap()).unwrap();
            }
            assert!(text.finish().unwrap().starts_with(scrape), "writes of {size} bytes");
        }
    }

    #[test]
    fn a_truncated_scrape_keeps_small_metrics_totals_and_what_alerts_need() {
        const MAX_BYTES: usize = 64 << 10;
        let families = [("large", 10_000), ("goatq_queue_full", 10_000), ("small", 20)];
        let mut text = BoundedText::new(MAX_BYTES);
        for (name, count) in families {
            writeln!(text, "# HELP {name} Help.\n# TYPE {name} gauge").unwrap();
            for at in 1..=count {
                writeln!(text, "{name}{{at=\"{at}\"}} {}", u8::from(at == count)).unwrap();
                assert!(text.bytes <= MAX_BYTES * 3 / 2);
            }
            writeln!(text, "{name} 7").unwrap();
        }
        let text = text.finish().unwrap();
        assert!(text.len() <= MAX_BYTES);
        for line in ["large 7", "large{at=\"1\"} 0", "goatq_queue_full{at=\"10000\"} 1", "small{at=\"20\"} 1"] {
            assert!(text.contains(line), "{line}");
        }
        for (name, count) in &families[..2] {
            let omitted = count - text.matches(&format!("{name}{{")).count();
            assert!(text.contains(&format!("{OMITTED}{{metric=\"{name}\"}} {omitted}\n")), "{name}");
        }
    }
}
