"""Runs the dashboard's queries and the shipped rules in a real Prometheus that scrapes three nodes."""

import json
import os
import re
import subprocess
import threading
import time
import urllib.parse
import urllib.request
from contextlib import ExitStack
from fnmatch import fnmatchcase

import pytest
import yaml
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

import launcher
from testbed import CHART, VALUES, render, run, wait_until

# The length of a minute in the alert rules, in seconds.
MINUTE = 60 if os.environ.get("REAL_TIME") else 1
ALERTS = CHART / "monitoring/alerts.yaml"
CONFLUENT_RULES = CHART / "monitoring/confluent-rules.yaml"


def get(address, path, **parameters):
    url = f"http://{address}{path}?{urllib.parse.urlencode(parameters)}"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, headers={"Accept": "text/plain"}), timeout=30) as response:
        return response.read().decode()


class Cluster:
    """Three nodes, a producer, a group that has stopped reading, a queue, and Prometheus."""

    def __init__(self, work, cleanup):
        self.work, self.cleanup = work, cleanup
        settings = {
            "min.insync.replicas": 2,
            "offsets.topic.num.partitions": 1,
            "remote.log.storage.url": work / "objects",
            "remote.log.manager.task.interval.ms": 1000,
            "share.coordinator.state.topic.num.partitions": 1,
        }
        nodes = launcher.Cluster(work, settings, ids=range(3))
        self.nodes = list(nodes.nodes.values())
        self.kafka, self.http = [node.address for node in self.nodes], [node.http for node in self.nodes]
        self.prometheus = launcher.reserve_address()
        self.start_prometheus()
        cleanup.enter_context(nodes)
        client = {"bootstrap.servers": ",".join(self.kafka), "log_level": 2}
        self.goatq("quota set --default-user producer_byte_rate=9999999 consumer_byte_rate=9999999")
        self.goatq("quota set --default-client-id request_percentage=1000")
        self.admin = admin = AdminClient(client)
        topics = [NewTopic("orders", 3, 3), NewTopic("single", 1, replica_assignment=[[2]])]
        for created in admin.create_topics(topics).values():
            created.result()
        assert admin.create_topics(topics[:1])["orders"].exception(), "the error panel needs a failed request"
        consumer = Consumer(client | {"group.id": "billing"})
        consumer.commit(offsets=[TopicPartition("orders", index, 0) for index in range(3)], asynchronous=False)
        consumer.close()
        self.goatq("queue create jobs -r 3 -c message.timestamp.type=CreateTime --wait 2m")
        self.goatq("topic produce jobs --value expired -H goatq-ttl-ms=0")
        self.batch, self.stopped = 1, threading.Event()
        cleanup.callback(self.stopped.set)
        threading.Thread(target=self.produce, args=[Producer(client)]).start()

    def goatq(self, line):
        run(launcher.goatq_binary(), *line.split(), "-b", ",".join(self.kafka), "--yes")

    def start_prometheus(self):
        endpoint, _ = render("-f", VALUES / "load-balancers.yaml")["ServiceMonitor/goatq"]["spec"]["endpoints"]
        job = {
            "job_name": "goatq",
            "static_configs": [
                {"targets": [address], "labels": {"__meta_kubernetes_pod_name": f"goatq-{node}"}}
                for node, address in enumerate(self.http)
            ],
            "relabel_configs": json.loads(json.dumps(endpoint["relabelings"]).replace("Label", "_label")),
        }
        intervals = dict.fromkeys(["scrape_interval", "evaluation_interval"], f"{min(MINUTE, 10)}s")
        config = {"global": intervals, "rule_files": ["alerts.yaml", str(CONFLUENT_RULES)], "scrape_configs": [job]}
        (self.work / "prometheus.yaml").write_text(yaml.safe_dump(config))
        (self.work / "alerts.yaml").write_text(
            re.sub(r"\b(\d+)m\b", lambda m: f"{int(m[1]) * MINUTE}s", ALERTS.read_text())
        )
        options = [
            "--config.file=prometheus.yaml",
            "--storage.tsdb.path=tsdb",
            f"--web.listen-address={self.prometheus}",
        ]
        log = self.work / "prometheus.log"
        self.cleanup.enter_context(launcher.Process(["prometheus", *options], log, cwd=self.work))

    def produce(self, producer):
        while not self.stopped.wait(0.5):
            for _ in range(self.batch):
                producer.produce("orders", "value")
            producer.poll(0)

    def query(self, expression):
        series = json.loads(get(self.prometheus, "/api/v1/query", query=expression))["data"]["result"]
        return [one for one in series if one["value"][1] != "NaN"]

    def expect(self, expression):
        return wait_until(f"Prometheus returns data for {expression}", lambda: self.query(expression), 90 + 12 * MINUTE)

    def expect_alert(self, name, labels=""):
        started = time.monotonic()
        self.expect(f'ALERTS{{alertname="GoatQ{name}", alertstate="firing", {labels}}}')
        print(f"{name} fired after {time.monotonic() - started:.0f} s")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with ExitStack() as cleanup:
        yield Cluster(tmp_path_factory.mktemp("monitoring"), cleanup)


def test_every_dashboard_query_returns_data(cluster):
    dashboard = json.loads((CHART / "monitoring/dashboard.json").read_text())
    variables = [variable for variable in dashboard["templating"]["list"] if variable["type"] == "query"]
    values = {variable["name"]: variable.get("allValue") for variable in variables} | {
        "job": "goatq",
        "__rate_interval": "1m",
    }
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
    queries += [re.fullmatch(r"label_values\((.*), \w+\)", variable["query"])[1] for variable in variables]
    # Followers' fetch errors can fill the error panel too, but only by chance.
    cluster.expect('kafka_network_requestmetrics_errors_total{request="CreateTopics", error="TOPIC_ALREADY_EXISTS"}')
    for query in queries:
        cluster.expect(re.sub(r"\$(\w+)", lambda name: values[name[1]], query))
    print(f"{len(queries)} queries returned data")


def test_sums_over_nodes_count_everything_once(cluster):
    for metric, total in {
        'kafka_topic_partitions{topic="orders"}': 3,
        'kafka_topic_partition_replicas{topic="orders"}': 9,
        "kafka_brokers": 3,
        "kafka_broker_info": 3,
        "kafka_controller_kafkacontroller_activebrokercount": 3,
        "kafka_controller_kafkacontroller_globaltopiccount": 6,
        "kafka_controller_kafkacontroller_globalpartitioncount": 8,
        'goatq_queue_records_total{outcome="dead_lettered"}': 1,
        # A topic with one replica accepts writes although min.insync.replicas is 2.
        "kafka_server_replicamanager_underminisrpartitioncount": 0,
    }.items():
        cluster.expect(f"sum({metric} and on (job) goatq_node_info) == {total}")


def test_names_and_labels_of_strimzis_dashboards(cluster):
    labels = '{strimzi_io_cluster="goatq", strimzi_io_name="goatq-kafka", kubernetes_pod_name=~"goatq-.*", container="kafka"}'
    raft, channel = "kafka_server_raftmetrics", "kafka_server_raftchannelmetrics"
    cluster.expect(f"count(process_open_fds{labels} > 10) == 3")
    cluster.expect("count(0 < time() - process_start_time_seconds < 3600) == 3")
    cluster.expect(f'count({raft}_current_state{{current_state="follower"}}) == 2')
    cluster.expect(f"count({raft}_current_vote == {raft}_current_leader) == 3")
    entry = ConfigEntry("retention.ms", "60000", incremental_operation=AlterConfigOpType.SET)
    topic = ConfigResource("topic", "single", incremental_configs=[entry])
    cluster.admin.incremental_alter_configs([topic])[topic].result()
    for name in ("append_records_rate", "fetch_records_rate", "commit_latency_avg"):
        cluster.expect(f"{raft}_{name}{labels} > 0")
    for name in ("request", "response", "incoming_byte", "outgoing_byte"):
        cluster.expect(f"rate({channel}_{name}_total{labels}[1m]) > 0")


def test_every_rule_for_confluents_dashboards_records_data(cluster):
    assert "SUCCESS" in run("promtool", "check", "rules", CONFLUENT_RULES)
    cluster.goatq("topic consume orders -n 1")
    [group] = yaml.safe_load(CONFLUENT_RULES.read_text())["groups"]
    for rule in group["rules"]:
        job = rule.get("labels", {}).get("job", "goatq")
        cluster.expect(f'{rule["record"]}{{job="{job}", env="goatq", strimzi_io_cluster=""}}')
    cluster.expect('avg(kafka_controller_kafkacontroller_activebrokercount{job="kafka-controller"}) == 3')
    cluster.expect("sum(kafka_coordinator_group_groupmetadatamanager_numgroups) == 1")
    for request in ("FetchConsumer", "FetchFollower"):
        cluster.expect(f'kafka_network_requestmetrics_requestspersec{{request="{request}"}} > 0')


def test_promtool_objects_only_to_the_documented_names(cluster):
    section = (CHART / "../docs/reference/monitoring.md").read_text().split("## promtool")[1].split("\n## ")[0]
    allowed = re.findall(r"(?m)^\| `(\S+)`", section)
    for address in cluster.http:
        metrics = get(address, "/metrics")
        result = subprocess.run(
            ["promtool", "check", "metrics"], input=metrics, capture_output=True, text=True, check=False
        )
        problems = result.stderr.splitlines()
        assert problems, "promtool accepts Kafka's names now; update the docs"
        assert [line for line in problems if not any(fnmatchcase(line.split()[0], name) for name in allowed)] == []


def test_alerts_use_existing_metrics(cluster):
    assert "SUCCESS" in run("promtool", "check", "rules", ALERTS)
    sources = "".join(path.read_text() for path in (CHART / "../broker").glob("**/src/**/*.rs"))
    for name in re.findall(r"(\w+)\{job", ALERTS.read_text()):
        # This cluster has no TLS, no mirror and no backup.
        if name.startswith(("goatq_tls_", "goatq_mirror_", "goatq_backup_")):
            assert sources.count(f'"{name}"'), name
        else:
            cluster.expect(name)


def test_slow_disk_alert_names_only_the_directory_that_stays_slow(tmp_path):
    series = [
        {"series": f'goatq_log_dir_slow{{job="goatq", instance="{node}", dir="/data"}}', "values": values}
        for node, values in {"sound": "0 0 0 0 0", "brief": "0 0 1 1 0", "slow": "0 1 1 1 0"}.items()
    ]
    alert = {
        "exp_labels": {"job": "goatq", "instance": "slow", "dir": "/data", "severity": "warning"},
        "exp_annotations": {
            "summary": "The disk of /data on slow is slow.",
            "runbook_url": "docs/operate/runbook.md#goatqdiskslow",
        },
    }
    checks = [
        {"alertname": "GoatQDiskSlow", "eval_time": "3m", "exp_alerts": [alert]},
        {"alertname": "GoatQDiskSlow", "eval_time": "4m", "exp_alerts": []},
    ]
    test = {"interval": "1m", "input_series": series, "alert_rule_test": checks}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": [str(ALERTS)], "tests": [test]}))
    assert "SUCCESS" in run("promtool", "test", "rules", tmp_path / "test.yaml")


def test_alerts_fire_for_growing_lag_a_stuck_queue_and_a_dead_broker(cluster):
    cluster.expect("sum(up) == 3")
    # The disk of the machine that runs the test may really be low or slow.
    cluster.expect('absent(ALERTS{alertname!~"GoatQDiskLow|GoatQDiskSlow"})')
    cluster.goatq("topic delete dlq.jobs")
    cluster.goatq("topic produce jobs --value expired -H goatq-ttl-ms=0")
    producer = Producer({"bootstrap.servers": ",".join(cluster.kafka), "log_level": 2})
    producer.produce("jobs", "old", timestamp=int(time.time() - 7200) * 1000)
    producer.flush()
    cluster.batch = 500
    cluster.expect_alert("ConsumerLagGrowing", 'consumergroup="billing", topic="orders"')
    cluster.batch = 1
    cluster.expect_alert("QueueBacklogOld", 'group="jobs"')
    cluster.expect_alert("DeadLettersFailing", 'group="jobs"')
    cluster.nodes[2].kill()
    cluster.expect_alert("BrokerDown", 'broker="2"')
    cluster.expect_alert("NodeDown", f'instance="{cluster.http[2]}"')
    cluster.expect_alert("OfflinePartitions")
    cluster.expect('sum(kafka_controller_kafkacontroller_offlinepartitionscount{job="goatq"}) == 1')
    [follower] = cluster.expect('kafka_server_raftmetrics_current_state{state="follower"}')
    follower = cluster.http.index(follower["metric"]["instance"])
    cluster.nodes[follower].kill()
    cluster.expect_alert("NoActiveController")
    for node in (follower, 2):
        cluster.nodes[node].start()
    cluster.expect('sum(kafka_brokers) == 3 unless on () ALERTS{severity="critical"}')


def test_alert_fires_while_the_object_store_fails(cluster):
    alert = 'ALERTS{alertname="GoatQTieredStorageFailing"}'
    cluster.expect(f"sum(goatq_remote_store_up) == 3 unless on () {alert}")
    [probe] = (cluster.work / "objects").rglob("nodes/0")

    def block_probe():
        probe.unlink()
        probe.mkdir()
        return True

    wait_until("a directory has taken the place of the node's probe object", block_probe)
    cluster.expect_alert("TieredStorageFailing", f'instance="{cluster.http[0]}"')
    probe.rmdir()
    cluster.expect(f"absent({alert})")


def test_memory_alert_fires_before_a_refusal(cluster):
    [used] = cluster.expect('max(goatq_memory_used_bytes{resource="groups"}) > 0')
    cluster.goatq(f"cluster config set memory.limits=groups:{int(float(used['value'][1]) / 0.7)}")
    cluster.expect_alert("MemoryLow", 'resource="groups"')
    cluster.expect('sum(goatq_memory_shortages_total{action="refused"}) == 0')
