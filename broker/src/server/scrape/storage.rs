//! Log and log directory metrics.

use std::fmt;
use std::path::Path;

use goatq_metadata::format::LATEST_FORMAT_LEVEL;
use goatq_partition::Partition;
use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, by_partition, count, gauges};

impl View {
    pub(super) fn storage(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.logs(encoder)?;
        self.node.metrics.logs.encode(encoder, self.node.clock.monotonic())?;
        self.directories(encoder)?;
        self.write_back(encoder)?;
        self.reads(encoder)?;
        self.commits(encoder)
    }

    fn logs(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let partitions = &self.partitions;
        let size = |p: &Partition| i64::try_from(p.log().size()).unwrap_or(i64::MAX);
        by_partition(encoder, "kafka_log_log_size", "Bytes on disk.", partitions, size)?;
        let name = "kafka_log_log_logstartoffset";
        let help = "Log start offset.";
        by_partition(encoder, name, help, partitions, Partition::log_start_offset)?;
        let name = "kafka_log_log_logendoffset";
        let help = "Log end offset.";
        by_partition(encoder, name, help, partitions, Partition::log_end_offset)?;
        let segments = |p: &Partition| count(p.log().segment_count());
        by_partition(encoder, "kafka_log_log_numlogsegments", "Segments.", partitions, segments)
    }

    fn directories(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let dirs = self.node.directories.open();
        let failed =
            dirs.iter().filter(|dir| dir.health().is_poisoned()).count() + self.node.directories.failed().len();
        let full = dirs.iter().filter(|dir| !dir.health().has_space()).count();
        let stalled = dirs.iter().filter(|dir| dir.health().stall().is_suspended()).count();
        gauges(
            encoder,
            &[
                ("kafka_log_logmanager_offlinelogdirectorycount", "Offline log directories.", count(failed)),
                (
                    "goatq_log_dirs_without_room",
                    "Log directories that reject produce requests because the disk is full up to the reserve.",
                    count(full),
                ),
                (
                    "goatq_log_dirs_stalled",
                    "Log directories that are out of service because a disk hangs.",
                    count(stalled),
                ),
                ("goatq_format_level", "The cluster's format level.", self.node.image().features.format_level().into()),
                (
                    "goatq_format_level_supported",
                    "The newest format level that this node supports.",
                    LATEST_FORMAT_LEVEL.into(),
                ),
            ],
        )?;
        let help = "1 if the directory's disk is slow: it keeps pausing while it has requests.";
        let mut metric = Metric::gauge(encoder, "goatq_log_dir_slow", help)?;
        for dir in dirs {
            metric.integer(&[("dir", &dir.path().display().to_string())], dir.health().stall().is_slow().into())?;
        }
        let help = "Quarantined logs (folders named *-stray), which are neither served nor deleted.";
        let mut metric = Metric::gauge(encoder, "goatq_log_dir_quarantined_logs", help)?;
        for dir in dirs {
            metric.integer(&[("dir", &dir.path().display().to_string())], count(dir.quarantined().len()))?;
        }
        let uncleanable = |dir: &Path| {
            let here = self.partitions.iter().filter(|p| p.log().dir().parent() == Some(dir));
            here.filter(|p| p.log().uncleanable().is_some()).count()
        };
        let mut metric = Metric::gauge(
            encoder,
            "kafka_log_logcleanermanager_uncleanable_partitions_count",
            "Logs that are no longer compacted because they contain unreadable data.",
        )?;
        for dir in dirs {
            let path = dir.path().display().to_string();
            metric.integer(&[("logDirectory", &path)], count(uncleanable(dir.path())))?;
        }
        let spaces: Vec<_> = dirs
            .iter()
            .filter_map(|dir| Some((dir.path().display().to_string(), dir.health().last_space()?)))
            .collect();
        let mut metric = Metric::gauge(encoder, "goatq_log_dir_total_bytes", "Size of the directory's disk.")?;
        for (dir, space) in &spaces {
            metric.integer(&[("dir", dir)], i64::try_from(space.total).unwrap_or(i64::MAX))?;
        }
        let mut metric =
            Metric::gauge(encoder, "goatq_log_dir_available_bytes", "Free space on the directory's disk.")?;
        for (dir, space) in &spaces {
            metric.integer(&[("dir", dir)], i64::try_from(space.available).unwrap_or(i64::MAX))?;
        }
        Ok(())
    }

    fn write_back(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let dirs = self.node.directories.open();
        let total =
            |bytes: fn(&goatq_storage::log_dir::LogDir) -> u64| dirs.iter().map(|dir| bytes(dir).cast_signed()).sum();
        gauges(
            encoder,
            &[
                (
                    "goatq_journal_size_bytes",
                    "Size that the journals have grown to.",
                    total(|dir| dir.commit().journal().map_or(0, |journal| journal.size())),
                ),
                (
                    "goatq_log_dirs_short_of_bandwidth",
                    "Log directories whose small commits skip the journal to save bandwidth.",
                    total(|dir| dir.commit().is_short_of_bandwidth().into()),
                ),
                (
                    "goatq_log_bulk_io_limit_bytes",
                    "Bytes that the I/O schedulers allow in flight beside commits.",
                    total(|dir| dir.bulk_io_limit()),
                ),
                (
                    "goatq_log_bulk_io_waiting",
                    "Reads and background writes that wait for their disk.",
                    total(|dir| dir.waiting_io()),
                ),
                (
                    "goatq_log_staged_bytes",
                    "Bytes of records that wait for write-back.",
                    total(|dir| dir.commit().staged_bytes()),
                ),
                (
                    "goatq_log_tail_cache_bytes",
                    "Memory taken for recent records.",
                    total(|dir| dir.resources().cache_bytes()),
                ),
            ],
        )?;
        let changes = dirs.iter().map(|dir| dir.commit().route_changes()).sum();
        let help = "Times that a log began or ceased to skip the journal to save bandwidth.";
        Metric::counter(encoder, "goatq_log_route_changes", help)?.count(&[], changes)
    }

    /// Writes the bytes read by source, and the recycled segment count.
    fn reads(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let counts: Vec<_> = self.node.directories.open().iter().map(|dir| dir.resources().read_counts()).collect();
        let help = "Bytes of records read: from memory, sent from the page cache, loaded from files.";
        let mut metric = Metric::counter(encoder, "goatq_log_read_bytes", help)?;
        metric.count(&[("from", "memory")], counts.iter().map(|counts| counts.tail_bytes).sum())?;
        metric.count(&[("from", "page_cache")], counts.iter().map(|counts| counts.cached_bytes).sum())?;
        metric.count(&[("from", "file")], counts.iter().map(|counts| counts.loaded_bytes).sum())?;
        let help = "Deprecated and always 0: segment files are not reused.";
        Metric::counter(encoder, "goatq_log_segments_recycled", help)?.count(&[], 0)
    }

    /// Writes disk sync metrics. `commits / turns` is the average number of logs per commit round.
    fn commits(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let stats: Vec<_> = self.node.directories.open().iter().map(|dir| dir.commit().stats()).collect();
        let counters = [
            (
                "goatq_group_commit_synced_files",
                "Files synced by commits.",
                stats.iter().map(|stats| stats.syncs).sum::<u64>(),
            ),
            ("goatq_group_commit_turns", "Group commit rounds.", stats.iter().map(|stats| stats.turns).sum()),
            (
                "goatq_group_commit_commits",
                "Times that a log's durable offset advanced.",
                stats.iter().map(|stats| stats.commits).sum(),
            ),
            (
                "goatq_group_commit_journaled",
                "Log commits made durable through the journal.",
                stats.iter().map(|stats| stats.journaled).sum(),
            ),
            (
                "goatq_journal_frames",
                "Frames written to the journal.",
                stats.iter().map(|stats| stats.journal.frames).sum(),
            ),
            (
                "goatq_journal_bytes",
                "Bytes written to the journal.",
                stats.iter().map(|stats| stats.journal.bytes).sum(),
            ),
            (
                "goatq_journal_checkpoints",
                "Journal checkpoints, which free journal space.",
                stats.iter().map(|stats| stats.journal.checkpoints).sum(),
            ),
            (
                "goatq_journal_synced_files",
                "Files synced by journal checkpoints.",
                stats.iter().map(|stats| stats.journal.files).sum(),
            ),
        ];
        for (name, help, value) in counters {
            Metric::counter(encoder, name, help)?.count(&[], value)?;
        }
        Ok(())
    }
}
