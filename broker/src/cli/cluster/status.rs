//! `goatq cluster status`: collects the state of the cluster, also when it has no quorum or a full disk.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use futures_util::{StreamExt, stream};
use goatq_protocol::message::describe_configs::DescribeConfigsResource;
use goatq_protocol::message::describe_quorum::DescribeQuorumPartition;
use goatq_protocol::message::{DescribeClusterResponse, DescribeConfigsRequest, DescribeLogDirsRequest};
use goatq_storage::health::Reserve;
use goatq_storage::io::Space;
use tokio::time::timeout;

use super::connection::Connection;
use super::report::{Report, StatusResponses};
use super::{Server, brokers, check_error, metadata, quorum, reassignments};

/// How long a node may take to respond; several election timeouts.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(8);
/// A voter that the leader has not heard from for this long counts as down.
const VOTER_SILENCE_MS: i64 = 3_000;
/// Brokers whose disks are checked at a time.
const CONCURRENT_CHECKS: usize = 32;
/// Kafka's config resource type for brokers.
const BROKER_RESOURCE: i8 = 4;
const RESERVE_KEYS: [&str; 2] = ["log.dir.reserve.bytes", "log.dir.reserve.percent"];

/// Prints the report. Exits with a failure if the cluster has no quorum.
pub(super) async fn run(server: &Server, json: bool) -> anyhow::Result<ExitCode> {
    let mut connection = Connection::open(&server.bootstrap_server).await?;
    let cluster = timeout(RESPONSE_TIMEOUT, brokers(&mut connection)).await.ok().context(
        "the node accepts connections but does not respond: it has no metadata quorum or is still starting. Its \
         /readyz endpoint gives the reason",
    )??;
    let moving = reassignments(&mut connection).await?;
    let metadata = metadata(&mut connection).await?;
    let (quorum, mut problems) =
        tokio::join!(timeout(RESPONSE_TIMEOUT, quorum(&mut connection)), disk_problems(&cluster));
    let quorum = quorum.unwrap_or_else(|_| {
        Ok(DescribeQuorumPartition { leader_id: -1, leader_epoch: -1, high_watermark: -1, ..Default::default() })
    })?;
    let has_quorum = has_majority(&quorum);
    if !has_quorum {
        let problem = "no metadata quorum: a majority of the voters do not respond, so this report may be stale. Start \
                       them, or run `goatq cluster recover` if their disks are lost";
        problems.insert(0, problem.to_owned());
    }
    let responses = StatusResponses { cluster: &cluster, metadata: &metadata, quorum: &quorum, reassignments: &moving };
    let report = Report::from_responses(&responses, problems);
    match json {
        true => println!("{}", serde_json::to_string_pretty(&report)?),
        false => print!("{report}"),
    }
    Ok(if has_quorum { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether the leader has recently heard from a majority. Its own timestamp is the time of the response.
fn has_majority(quorum: &DescribeQuorumPartition) -> bool {
    let heard = || quorum.current_voters.iter().map(|voter| voter.last_fetch_timestamp);
    let now = heard().max().unwrap_or(0);
    heard().filter(|at| now.saturating_sub(*at) < VOTER_SILENCE_MS).count() * 2 > quorum.current_voters.len()
}

async fn disk_problems(cluster: &DescribeClusterResponse) -> Vec<String> {
    let checks = cluster.brokers.iter().filter(|broker| !broker.is_fenced).map(|broker| async move {
        let (id, address) = (broker.broker_id, format!("{}:{}", broker.host, broker.port));
        let checked = timeout(RESPONSE_TIMEOUT, check_disks(id, &address)).await.context("no response").flatten();
        checked.unwrap_or_else(|error| vec![format!("node {id}: cannot check its disks: {error:#}")])
    });
    stream::iter(checks).buffered(CONCURRENT_CHECKS).concat().await
}

async fn check_disks(id: i32, address: &str) -> anyhow::Result<Vec<String>> {
    let mut connection = Connection::open(address).await?;
    let reserve = reserve(&mut connection, id).await?;
    let dirs = connection.send(&DescribeLogDirsRequest { topics: Some(Vec::new()) }, 4).await?;
    check_error(dirs.error_code, None)?;
    let problems = dirs.results.iter().filter_map(|dir| {
        let path = dir.log_dir.escape_debug();
        if dir.error_code != 0 {
            return Some(format!("node {id}: log directory {path} is offline; replace its disk"));
        }
        let space = Space { total: dir.total_bytes.try_into().ok()?, available: dir.usable_bytes.try_into().ok()? };
        let state = if reserve.leaves_space(space, true) { "disk nearly full" } else { "disk full" };
        (!reserve.leaves_space(space, false)).then(|| {
            format!(
                "node {id}: {state}: {path} has {} bytes free, and produce requests fail below {}. Add space or lower retention",
                space.available,
                reserve.on(space)
            )
        })
    });
    Ok(problems.collect())
}

async fn reserve(connection: &mut Connection, id: i32) -> anyhow::Result<Reserve> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: id.to_string().into(),
        configuration_keys: Some(RESERVE_KEYS.map(Into::into).into()),
    };
    let response =
        connection.send(&DescribeConfigsRequest { resources: vec![resource], ..Default::default() }, 4).await?;
    let result = response.results.first().context("empty DescribeConfigs response")?;
    check_error(result.error_code, result.error_message.as_deref())?;
    let [bytes, percent] = RESERVE_KEYS.map(|key| {
        let config = result.configs.iter().find(|config| config.name == key);
        config.and_then(|config| config.value.as_deref()).with_context(|| format!("the broker does not report {key}"))
    });
    Ok(Reserve { bytes: bytes?.parse()?, percent: percent?.parse()? })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use goatq_storage::io::sim::SimDisk;

    use super::*;
    use crate::server::assembly::testing::started;

    #[tokio::test]
    async fn status_and_health_report_a_full_disk_until_space_is_freed() {
        let disk = SimDisk::new(1);
        let settings = [("node.id", "1"), ("log.dirs", "/data"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
        let node = started(&settings, Arc::new(disk.clone())).await;
        let address = node.addresses()["PLAINTEXT"].to_string();
        for (capacity, expected) in [(disk.used() + (64 << 10), 1), (1 << 40, 0)] {
            disk.set_capacity(capacity);
            let noticed = async {
                while node.health().problems().len() != expected {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            timeout(Duration::from_secs(60), noticed).await.unwrap();
            for problems in [node.health().problems(), check_disks(1, &address).await.unwrap()] {
                assert_eq!(problems.len(), expected, "{problems:?}");
                assert!(
                    problems.iter().all(|text| text.contains("disk full") && text.contains("/data")),
                    "{problems:?}"
                );
            }
        }
        node.shutdown().await;
    }
}
