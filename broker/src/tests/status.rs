//! What `goatq cluster status` reports about a running node.

use std::sync::Arc;
use std::time::Duration;

use goatq_cli::cluster::status::problems;
use goatq_cli::connect::ClientArgs;
use goatq_rpc::describe_activity::NodeHealth;
use goatq_runtime::telemetry::health::Problem;
use goatq_storage::io::sim::SimDisk;
use tokio::time::timeout;

use crate::server::assembly::testing::started;

#[tokio::test]
async fn status_and_health_report_a_full_disk_until_space_is_freed() {
    let disk = SimDisk::new(1);
    let settings = [("node.id", "1"), ("log.dirs", "/data"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    let node = started(&settings, Arc::new(disk.clone())).await;
    let admin = ClientArgs::local(node.addresses()["PLAINTEXT"].port()).connect().await.unwrap();
    for (capacity, expected) in [(disk.used() + (64 << 10), 1), (1 << 40, 0)] {
        disk.set_capacity(capacity);
        let noticed = async {
            while node.health().problems().len() != expected {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_secs(60), noticed).await.unwrap();
        let survey = admin.survey().await.unwrap();
        for problems in [node.health().problems(), problems(&admin, &survey).await] {
            assert_eq!(problems.len(), expected, "{problems:?}");
            assert!(problems.iter().all(|text| text.contains("disk full") && text.contains("/data")), "{problems:?}");
        }
    }
    node.shutdown().await;
}

#[tokio::test]
async fn the_doctor_the_health_and_a_metric_name_a_slow_disk_until_it_recovers() {
    // These have no block device, so the node leaves the verdict alone.
    let dirs = "/simulated/a,/simulated/b";
    let settings = [("node.id", "1"), ("log.dirs", dirs), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    let node = started(&settings, Arc::new(SimDisk::new(1))).await;
    let admin = ClientArgs::local(node.addresses()["PLAINTEXT"].port()).connect().await.unwrap();
    let names_disk = |text: &String| text.contains("disk slow: /simulated/b on node 1");
    for is_slow in [true, false] {
        node.node().directories.open()[1].health().stall().set_slow(is_slow);
        let noticed = async {
            while node.health().problems().iter().any(names_disk) != is_slow {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_secs(60), noticed).await.unwrap();
        assert!(!node.health().is_blocked());
        let findings = admin.doctor().await.unwrap();
        assert_eq!(findings.iter().any(|it| it.check == "disks" && names_disk(&it.summary)), is_slow, "{findings:?}");
        let metrics = node.node().metrics.encode(node.node().clock.monotonic()).unwrap();
        for (dir, value) in [("a", 0), ("b", u8::from(is_slow))] {
            assert!(metrics.contains(&format!("goatq_log_dir_slow{{dir=\"/simulated/{dir}\"}} {value}")), "{metrics}");
        }
    }
    node.shutdown().await;
}

#[tokio::test]
async fn a_node_reports_no_quorum_problem_that_has_ended() {
    let settings = [("node.id", "1"), ("log.dirs", "/data"), ("listeners", "PLAINTEXT://127.0.0.1:0")];
    let node = started(&settings, Arc::new(SimDisk::new(1))).await;
    let admin = ClientArgs::local(node.addresses()["PLAINTEXT"].port()).connect().await.unwrap();
    admin.survey().await.unwrap();
    // A timer also clears the stored problem, so try until a request gets ahead of it.
    let ahead_of_the_timer = async {
        loop {
            node.health().set_problems("quorum", vec![Problem::degraded("no metadata quorum")]);
            let report: NodeHealth = admin.activity(1).await.unwrap();
            if node.health().problems_by_check().contains_key("quorum") {
                break report;
            }
        }
    };
    let report = timeout(Duration::from_secs(60), ahead_of_the_timer).await.unwrap();
    assert_eq!(report.checks.get("quorum"), None);
    node.shutdown().await;
}
