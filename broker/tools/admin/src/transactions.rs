//! Hanging transactions (KIP-664): open on a partition, but unknown to their coordinator, which will never end them.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::message::describe_producers::TopicRequest;
use goatq_protocol::message::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use goatq_protocol::message::{
    DescribeProducersRequest, DescribeTransactionsRequest, ListTransactionsRequest, WriteTxnMarkersRequest,
};
use goatq_rpc::mirror::MirrorState;
use goatq_runtime::clock::{Clock, SystemClock};
use serde::Serialize;

use super::configs::{Resource, value_of};
use super::error::{check_partition, on_topic};
use super::topics::{Topic, by_leader};
use super::{Admin, Result, Target, check, single};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct OpenTransaction {
    pub topic: String,
    pub partition: i32,
    pub start_offset: i64,
    pub producer_id: i64,
    producer_epoch: i16,
    coordinator_epoch: i32,
    last_timestamp: i64,
}

fn producers_request(topics: BTreeMap<&str, Vec<i32>>) -> DescribeProducersRequest {
    let topics =
        topics.into_iter().map(|(name, partition_indexes)| TopicRequest { name: name.into(), partition_indexes });
    DescribeProducersRequest { topics: topics.collect() }
}

impl Admin {
    /// Finds the hanging transactions that have been idle for `transaction.max.timeout.ms`, in one topic or in all.
    pub async fn hanging_transactions(&self, names: Option<&[String]>) -> Result<Vec<OpenTransaction>> {
        self.retrying(|| async {
            let topics = self.topics(names).await?;
            let mut suspects = self.open_transactions(&topics).await?;
            if suspects.is_empty() {
                return Ok(Vec::new());
            }
            let brokers = self.cluster().await?.live_brokers();
            let configs = self.configs(&Resource::Broker(single(brokers.clone())?)).await?;
            let max_timeout_ms = value_of(&configs, "transaction.max.timeout.ms").unwrap_or(i64::MAX);
            let idle_since = SystemClock::new().wall_ms().saturating_sub(max_timeout_ms);
            suspects.retain(|open| open.last_timestamp < idle_since);
            // The coordinators of a mirrored topic are in its source.
            let mirrored = self.mirrors().await.unwrap_or_default().into_iter().flat_map(|mirror| mirror.partitions);
            let mirrored: BTreeSet<_> =
                mirrored.filter(|status| status.state != MirrorState::Promoted).map(|status| status.topic).collect();
            suspects.retain(|open| !mirrored.contains(open.topic.as_str()));
            for broker in brokers {
                self.remove_coordinated(Target::Broker(broker), &mut suspects).await?;
            }
            // A coordinator also does not know a transaction that it ended after the first scan.
            Ok(self.open_transactions(&topics).await?.intersection(&suspects).cloned().collect())
        })
        .await
    }

    async fn open_transactions(&self, topics: &[Topic]) -> Result<BTreeSet<OpenTransaction>> {
        let requests = by_leader(topics).into_iter().map(|(id, topics)| (id, producers_request(topics))).collect();
        let mut open = BTreeSet::new();
        for (_, response) in self.query_each(requests, 0).await {
            for topic in response?.topics {
                for result in topic.partitions {
                    check_partition(&topic.name, result.partition_index, result.error_code, None)
                        .map_err(on_topic("Read"))?;
                    let producers = result.active_producers.iter().filter(|state| state.current_txn_start_offset >= 0);
                    open.extend(producers.map(|state| OpenTransaction {
                        topic: topic.name.to_string(),
                        partition: result.partition_index,
                        start_offset: state.current_txn_start_offset,
                        producer_id: state.producer_id,
                        producer_epoch: state.producer_epoch as i16,
                        coordinator_epoch: state.coordinator_epoch,
                        last_timestamp: state.last_timestamp,
                    }));
                }
            }
        }
        Ok(open)
    }

    /// Removes the transactions that this coordinator will end.
    async fn remove_coordinated(&self, coordinator: Target, suspects: &mut BTreeSet<OpenTransaction>) -> Result<()> {
        if suspects.is_empty() {
            return Ok(());
        }
        let producer_id_filters = suspects.iter().map(|open| open.producer_id).collect();
        let request = ListTransactionsRequest { producer_id_filters, ..Default::default() };
        let listed = self.send(coordinator, &request, 0).await?;
        check(listed.error_code, None)?;
        let transactional_ids = listed.transaction_states.into_iter().map(|state| state.transactional_id).collect();
        let described = self.send(coordinator, &DescribeTransactionsRequest { transactional_ids }, 0).await?;
        for state in described.transaction_states {
            check(state.error_code, None)?;
            suspects.retain(|open| {
                let mut topics = state.topics.iter().filter(|topic| topic.topic == open.topic);
                open.producer_id != state.producer_id || !topics.any(|topic| topic.partitions.contains(&open.partition))
            });
        }
        Ok(())
    }

    pub async fn abort_transaction(&self, open: &OpenTransaction) -> Result<()> {
        let topic =
            WritableTxnMarkerTopic { name: open.topic.as_str().into(), partition_indexes: vec![open.partition] };
        let markers = vec![WritableTxnMarker {
            producer_id: open.producer_id,
            producer_epoch: open.producer_epoch,
            transaction_result: false,
            topics: vec![topic],
            // -1 until the producer's first marker.
            coordinator_epoch: open.coordinator_epoch.max(0),
            ..Default::default()
        }];
        let leader = self.topic(&open.topic).await?.leader(open.partition)?;
        let response = self.send(Target::Broker(leader), &WriteTxnMarkersRequest { markers }, 1).await?;
        let result = single(single(single(response.markers)?.topics)?.partitions)?;
        check_partition(&open.topic, open.partition, result.error_code, None)
    }
}
