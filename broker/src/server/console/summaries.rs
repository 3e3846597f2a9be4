//! Condenses admin results, so that pages need not download every partition and offset.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use goatq_admin::cluster::Broker;
use goatq_admin::groups::{Group, GroupListing};
use goatq_admin::{Admin, AdminError, ErrorKind, Result};
use goatq_runtime::telemetry::metrics::activity::Activity;
use serde::Serialize;

#[derive(Default, Serialize)]
pub(super) struct ClusterSummary {
    id: String,
    brokers: Vec<BrokerSummary>,
    topics: usize,
    partitions: usize,
    offline: usize,
    under_replicated: usize,
}

#[derive(Serialize)]
struct BrokerSummary {
    #[serde(flatten)]
    broker: Broker,
    /// Whether it has just responded. Without a quorum, nothing fences a broker that is down.
    responds: bool,
    leaders: usize,
    replicas: usize,
}

#[derive(Serialize)]
pub(super) struct BrokerActivity {
    broker: i32,
    #[serde(flatten)]
    activity: Activity,
    error: Option<AdminError>,
}

#[derive(Serialize)]
pub(super) struct GroupSummary {
    #[serde(flatten)]
    listing: GroupListing,
    members: usize,
    topics: BTreeSet<String>,
    lag: Option<i64>,
    error: Option<AdminError>,
}

pub(super) async fn cluster(admin: &Admin) -> Result<ClusterSummary> {
    let cluster = admin.cluster().await?;
    let topics = admin.topics(None).await?;
    let empty = async |broker: Broker| {
        let responds = !broker.fenced && admin.responds(broker.id).await;
        (broker.id, BrokerSummary { broker, responds, leaders: 0, replicas: 0 })
    };
    let mut brokers = BTreeMap::from_iter(join_all(cluster.brokers.into_iter().map(empty)).await);
    let mut summary = ClusterSummary { id: cluster.id, topics: topics.len(), ..Default::default() };
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        summary.partitions += 1;
        let is_down = |id: &i32| brokers.get(id).is_none_or(|broker| !broker.responds);
        summary.offline += usize::from(partition.leader.as_ref().is_none_or(is_down));
        summary.under_replicated += usize::from(partition.is_under_replicated() || partition.isr.iter().any(is_down));
        for id in &partition.replicas {
            let Some(broker) = brokers.get_mut(id) else { continue };
            broker.replicas += 1;
            broker.leaders += usize::from(partition.leader == Some(*id));
        }
    }
    Ok(ClusterSummary { brokers: brokers.into_values().collect(), ..summary })
}

pub(super) async fn activity(admin: &Admin) -> Result<Vec<BrokerActivity>> {
    let describe = |broker| async move {
        match admin.activity(broker).await {
            Ok(activity) => Ok(BrokerActivity { broker, activity, error: None }),
            Err(error) if error.kind == ErrorKind::Denied => Err(error),
            Err(error) => Ok(BrokerActivity { broker, activity: Activity::default(), error: Some(error) }),
        }
    };
    join_all(admin.cluster().await?.live_brokers().into_iter().map(describe)).await.into_iter().collect()
}

pub(super) async fn groups(admin: &Admin) -> Result<Vec<GroupSummary>> {
    let summary = |group: Group| GroupSummary {
        listing: group.listing,
        members: group.members.len(),
        topics: group.offsets.into_iter().map(|offset| offset.topic).collect(),
        lag: group.lag,
        error: group.error,
    };
    Ok(admin.groups(None).await?.into_iter().map(summary).collect())
}
