//! Asks every broker about itself, so that a diagnosis does not rest on the view of a node that may be the sick one.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{LocalBoxFuture, join_all};
use goatq_protocol::message::DescribeClusterRequest;
use goatq_rpc::describe_activity::{self, DescribeActivityRequest, NodeHealth};
use goatq_runtime::telemetry::health::Problem;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::client::PROBE_TIMEOUT;
use super::cluster::{Cluster, Quorum};
use super::{Admin, AdminError, ErrorKind, Result, check};

/// How long one broker may delay the console's charts.
const ACTIVITY_TIMEOUT: Duration = Duration::from_secs(3);

/// What a client finds at a broker's advertised address.
#[derive(Debug, Clone)]
pub(crate) enum Contact {
    /// The connection failed, or nothing responded in time.
    Unreachable(AdminError),
    /// A node of the cluster with this id responded.
    OtherCluster(String),
    /// The node with this id responded.
    OtherNode(i32),
    /// The broker responded. It may still have refused to report its health.
    Responds(Result<NodeHealth>),
}

/// The cluster, as its best-informed broker sees it, and what each broker says about itself.
pub struct Survey {
    pub cluster: Cluster,
    pub quorum: Result<Quorum>,
    pub(crate) contacts: BTreeMap<i32, Contact>,
}

impl Survey {
    /// Returns the unfenced brokers that respond.
    pub(crate) fn serving(&self) -> Vec<i32> {
        let responds = |id: &i32| matches!(self.contacts.get(id), Some(Contact::Responds(_)));
        self.cluster.live_brokers().into_iter().filter(responds).collect()
    }
}

impl Admin {
    /// Contacts all brokers at once, fenced ones included. Later requests go to the one with the newest metadata.
    pub fn survey(&self) -> LocalBoxFuture<'_, Result<Survey>> {
        Box::pin(async move {
            let first = self.cluster().await?;
            let mut contacts = BTreeMap::new();
            let cluster = async {
                self.contact_new_brokers(&first, &mut contacts).await;
                let Some(informed) = best_informed(&contacts) else { return Ok(first.clone()) };
                self.prefer(informed);
                let cluster = self.cluster().await?;
                // The first broker may have missed registrations.
                contacts.retain(|id, _| address(&first, *id) == address(&cluster, *id));
                self.contact_new_brokers(&cluster, &mut contacts).await;
                Ok::<_, AdminError>(cluster)
            };
            let (cluster, mut quorum) = tokio::join!(cluster, self.quorum());
            let cluster = cluster?;
            let has_new_addresses = contacts.keys().any(|id| address(&first, *id) != address(&cluster, *id));
            if has_new_addresses && quorum.as_ref().is_ok_and(|quorum| !quorum.has_majority) {
                quorum = self.quorum().await;
            }
            Ok(Survey { cluster, quorum, contacts })
        })
    }

    /// Returns a broker's report of its health and its recent traffic.
    pub async fn activity<T: DeserializeOwned>(&self, id: i32) -> Result<T> {
        let response =
            self.query(id, &DescribeActivityRequest {}, describe_activity::VERSION, ACTIVITY_TIMEOUT).await?;
        check(response.error_code, None).map_err(|error| error.needing("Describe"))?;
        let malformed =
            |error| AdminError::new(ErrorKind::Failed, format!("broker {id} sent an invalid report: {error}"));
        serde_json::from_slice(&response.activity).map_err(malformed)
    }

    /// Returns whether a broker responds. The metadata cannot tell while there is no quorum. This needs no rights.
    pub async fn responds(&self, id: i32) -> bool {
        self.query(id, &DescribeClusterRequest::default(), 0, ACTIVITY_TIMEOUT).await.is_ok()
    }

    async fn contact_new_brokers(&self, cluster: &Cluster, contacts: &mut BTreeMap<i32, Contact>) {
        let new = cluster.brokers.iter().map(|broker| broker.id).filter(|id| !contacts.contains_key(id));
        let new: Vec<_> = new.map(|id| async move { (id, self.contact(id, &cluster.id).await) }).collect();
        contacts.extend(join_all(new).await);
    }

    async fn contact(&self, id: i32, cluster_id: &str) -> Contact {
        match self.query(id, &DescribeClusterRequest::default(), 0, PROBE_TIMEOUT).await {
            Err(error) => return Contact::Unreachable(error),
            Ok(found) if found.error_code == 0 && found.cluster_id != cluster_id => {
                return Contact::OtherCluster(found.cluster_id.to_string());
            }
            Ok(_) => {}
        }
        let response = self.query(id, &DescribeActivityRequest {}, describe_activity::VERSION, PROBE_TIMEOUT).await;
        let health = response.and_then(|response| {
            check(response.error_code, None).map_err(|error| error.needing("Describe"))?;
            decode(id, &response.activity)
        });
        match health {
            Ok(health) if health.node_id != id => Contact::OtherNode(health.node_id),
            // Kafka and the oldest release close the connection. They have no problems to report.
            Err(error) if error.kind == ErrorKind::Unreachable => Contact::Responds(Ok(without_checks(id))),
            health => Contact::Responds(health),
        }
    }
}

fn address(cluster: &Cluster, id: i32) -> Option<(&str, u16)> {
    cluster.brokers.iter().find(|broker| broker.id == id).map(|broker| (broker.host.as_str(), broker.port))
}

fn without_checks(node_id: i32) -> NodeHealth {
    NodeHealth { node_id, metadata_offset: -1, checks: BTreeMap::new(), passwords: None }
}

fn decode(id: i32, json: &[u8]) -> Result<NodeHealth> {
    /// Release 0.2 sends only the texts, and has two kinds of problems.
    #[derive(Deserialize)]
    struct Texts {
        problems: Vec<String>,
    }
    let older = |_| {
        let mut health = without_checks(id);
        for text in serde_json::from_slice::<Texts>(json)?.problems {
            let check = if text.starts_with("disk full") { "disks" } else { "quorum" };
            health.checks.entry(check.to_owned()).or_default().push(Problem::degraded(text));
        }
        Ok(health)
    };
    let invalid = |error: serde_json::Error| AdminError::new(ErrorKind::Failed, format!("invalid report: {error}"));
    serde_json::from_slice(json).or_else(older).map_err(invalid)
}

/// Returns the broker with the newest metadata and, among equals, the fewest problems.
fn best_informed(contacts: &BTreeMap<i32, Contact>) -> Option<i32> {
    let reports = contacts.values().filter_map(|contact| match contact {
        Contact::Responds(Ok(health)) if health.metadata_offset >= 0 => Some(health),
        _ => None,
    });
    reports.min_by_key(|health| (-health.metadata_offset, health.checks.len())).map(|health| health.node_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problems_of_release_0_2_are_sorted_into_checks() {
        let health = decode(2, br#"{"samples":[],"problems":["no metadata quorum: x","disk full: y"]}"#).unwrap();
        assert_eq!(health.checks["quorum"], [Problem::degraded("no metadata quorum: x")]);
        assert_eq!(health.checks["disks"], [Problem::degraded("disk full: y")]);
        assert!(decode(2, b"{}").is_err());
    }

    #[test]
    fn the_broker_with_the_newest_metadata_describes_the_cluster() {
        let at = |node_id, metadata_offset| {
            (node_id, Contact::Responds(Ok(NodeHealth { metadata_offset, ..without_checks(node_id) })))
        };
        assert_eq!(best_informed(&[at(1, 7), at(2, 9), (3, Contact::OtherNode(1))].into()), Some(2));
        assert_eq!(best_informed(&[at(1, -1)].into()), None);
    }
}
