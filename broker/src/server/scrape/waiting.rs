//! Metrics for delayed operations, fetch sessions and replica lag.

use std::fmt;

use goatq_runtime::telemetry::metrics::encode::Metric;
use prometheus_client::encoding::DescriptorEncoder;

use super::{View, count, gauges};

impl View {
    pub(super) fn waiting(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let name = "kafka_server_delayedoperationpurgatory_purgatorysize";
        let mut size = Metric::gauge(encoder, name, "Delayed operations in the purgatory.")?;
        let rebalancing = self.groups.iter().filter(|group| group.state == "PreparingRebalance").count();
        let kinds = [
            ("Produce", count(self.node.commit_purgatory.watchers())),
            ("Fetch", count(self.node.fetch.watcher_count())),
            ("Rebalance", count(rebalancing)),
        ];
        for (kind, waiting) in kinds {
            size.integer(&[("delayedOperation", kind)], waiting)?;
        }
        let sessions = self.node.fetch.sessions();
        let cache = "kafka_server_fetchsessioncache";
        let (number, partitions) =
            (format!("{cache}_numincrementalfetchsessions"), format!("{cache}_numincrementalfetchpartitionscached"));
        gauges(
            encoder,
            &[
                (&number, "Fetch sessions.", count(sessions.sessions)),
                (&partitions, "Partitions in fetch sessions.", count(sessions.partitions)),
            ],
        )?;
        let evicted = format!("{cache}_incrementalfetchsessionevictions");
        Metric::counter(encoder, &evicted, "Fetch sessions evicted.")?.count(&[], sessions.evictions)?;
        let polls = self.node.fetch.partition_polls();
        Metric::counter(encoder, "goatq_fetch_partition_looks", "Times that a fetch checked a partition for data.")?
            .count(&[], polls)?;
        self.followers(encoder)
    }

    /// Writes follower lag and throttled replication rates.
    fn followers(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let name = "kafka_server_fetcherlagmetrics_consumerlag";
        let mut lags = Metric::gauge(encoder, name, "Committed records that the local follower has yet to fetch.")?;
        let mut max_lag = 0;
        for partition in &self.partitions {
            let Some(lag) = partition.lag() else { continue };
            max_lag = max_lag.max(lag);
            let leader = partition.leader().0;
            let index = partition.index().to_string();
            let client = format!("ReplicaFetcherThread-0-{leader}");
            lags.integer(&[("clientId", &client), ("topic", partition.topic()), ("partition", &index)], lag)?;
        }
        let name = "kafka_server_replicafetchermanager_maxlag";
        Metric::gauge(encoder, name, "Maximum lag of any local follower, in records.")?
            .integer(&[("clientId", "Replica")], max_lag)?;
        let throttles = &self.node.throttles;
        let now = self.node.clock.monotonic();
        let sent = throttles.leader().rate(now);
        let fetched = throttles.follower().rate(now);
        let help = "Throttled replication traffic, in bytes per second.";
        for (name, rate) in [
            ("kafka_server_leaderreplication_byte_rate", sent),
            ("kafka_server_followerreplication_byte_rate", fetched),
        ] {
            Metric::gauge(encoder, name, help)?.integer(&[], i64::try_from(rate).unwrap_or(i64::MAX))?;
        }
        Ok(())
    }
}
