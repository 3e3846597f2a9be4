//! Metadata quorum metrics under KRaft's names. Each entry of the metadata log has one offset and counts as one record.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use goatq_controller::service::CommitTotals;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::View;

/// Rates and averages cover at least this time, which is Kafka's default sample window.
const WINDOW: Duration = Duration::from_secs(30);
/// Together with [`WINDOW`], bounds the samples kept.
const MIN_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
struct Sample {
    at: Duration,
    last_index: i64,
    commits: CommitTotals,
}

#[derive(Debug, Default, PartialEq)]
struct Rates {
    entries_per_second: f64,
    commit_latency_ms: f64,
}

/// The samples of recent scrapes, oldest first.
#[derive(Debug, Default)]
pub(super) struct QuorumHistory(VecDeque<Sample>);

impl QuorumHistory {
    fn advance(&mut self, now: Sample) -> Rates {
        let age = |sample: &Sample| now.at.saturating_sub(sample.at);
        while self.0.get(1).is_some_and(|second| age(second) >= WINDOW) {
            self.0.pop_front();
        }
        if self.0.back().is_none_or(|last| age(last) >= MIN_SAMPLE_INTERVAL) {
            self.0.push_back(now);
        }
        let Some(first) = self.0.front().filter(|first| !age(first).is_zero()) else { return Rates::default() };
        let commits = now.commits.entries.saturating_sub(first.commits.entries);
        let latency = now.commits.latency.saturating_sub(first.commits.latency);
        Rates {
            entries_per_second: (now.last_index - first.last_index).max(0) as f64 / age(first).as_secs_f64(),
            commit_latency_ms: latency.as_secs_f64() * 1000.0 / commits.max(1) as f64,
        }
    }
}

impl View {
    pub(super) fn quorum(&self, encoder: &mut DescriptorEncoder<'_>, history: &mut QuorumHistory) -> fmt::Result {
        let status = self.node.controller.status();
        let activity = self.node.controller.activity();
        let is_leader = status.leader == Some(self.node.id);
        let is_voter = status.voters.contains_key(&self.node.id);
        let vote = activity.voted_for.filter(|_| is_voter);
        let family = |name: &str| format!("kafka_server_raftmetrics_{name}");
        for (name, help, value) in [
            ("current_leader", "Node id of the quorum leader.", status.leader.unwrap_or(-1).into()),
            ("current_vote", "Node that has this node's vote in the current epoch, or -1.", vote.unwrap_or(-1).into()),
            ("current_epoch", "Epoch of the metadata log.", status.term.into()),
            ("high_watermark", "High watermark of the metadata log.", status.committed_index.saturating_add(1)),
            ("log_end_offset", "End offset of the metadata log.", status.last_index.saturating_add(1)),
        ] {
            Metric::gauge(encoder, &family(name), help)?.integer(&[], value)?;
        }
        for (name, part, count) in [("late", "half of ", activity.late_nodes), ("silent", "", activity.missed_nodes)] {
            let help = format!("Times that this voter received nothing from a node for {part}node.silence.timeout.ms.");
            Metric::counter(encoder, &format!("goatq_quorum_{name}_nodes"), &help)?.count(&[], count)?;
        }
        let help = "Unclean leader elections, automatic or requested, that this node ran as the active controller.";
        Metric::counter(encoder, "kafka_controller_controllerstats_uncleanleaderelections", help)?
            .count(&[], activity.commits.unclean_elections)?;
        let at = self.node.clock.monotonic();
        let rates = history.advance(Sample { at, last_index: status.last_index, commits: activity.commits });
        let (appended, fetched) =
            if is_leader { (rates.entries_per_second, 0.0) } else { (0.0, rates.entries_per_second) };
        for (name, help, value) in [
            ("append_records_rate", "Metadata log entries per second that this node appends as leader.", appended),
            ("fetch_records_rate", "Metadata log entries per second that this node gets from the leader.", fetched),
            ("commit_latency_avg", "Mean time of recent commits as leader, in milliseconds.", rates.commit_latency_ms),
        ] {
            Metric::gauge(encoder, &family(name), help)?.value(&[], value)?;
        }
        let state = match status.leader {
            _ if is_leader => "leader",
            _ if activity.is_candidate => "candidate",
            None => "unattached",
            Some(_) if is_voter => "follower",
            Some(_) => "observer",
        };
        // Strimzi's dashboard reads the second label.
        Metric::gauge(encoder, &family("current_state"), "1 for the current Raft state.")?
            .integer(&[("state", state), ("current_state", state)], 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(seconds: u64, entries: u32) -> Sample {
        let latency = Duration::from_millis(250) * entries;
        let commits = CommitTotals { entries: entries.into(), latency, unclean_elections: 0 };
        Sample { at: Duration::from_secs(seconds), last_index: entries.into(), commits }
    }

    #[test]
    fn rates_cover_the_window_at_any_scrape_interval() {
        let mut history = QuorumHistory::default();
        assert_eq!(history.advance(sample(100, 40)), Rates::default());
        let busy = Rates { entries_per_second: 2.0, commit_latency_ms: 250.0 };
        assert_eq!(history.advance(sample(160, 160)), busy);
        assert_eq!(history.advance(sample(160, 160)), busy, "a second scraper sees the same");
        for tenths in 1600..3000 {
            history.advance(sample(tenths / 10, 160));
        }
        assert_eq!(history.advance(sample(300, 160)), Rates::default());
        assert_eq!(history.0.len(), 31);
    }
}
