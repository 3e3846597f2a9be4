"""A cluster below format level 5 cannot roll to this release. Its operator can go back, or stop all nodes."""

from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from expect import until
from launcher import REPLICATED, Cluster, goatq_binary
from upgrade.load import PARTITIONS, SINK, SOURCE, Load
from upgrade.test_rolling import gauge


def test_a_roll_waits_and_a_full_stop_upgrades(folder: Path) -> None:
    old, new = goatq_binary("GOATQ_OLD"), goatq_binary()
    with Cluster(folder, REPLICATED | {"transaction.state.log.num.partitions": "3"}, binary=old) as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        for result in admin.create_topics([NewTopic(name, PARTITIONS, 3) for name in (SOURCE, SINK)]).values():
            result.result()
        level = gauge(cluster.nodes[1], "goatq_format_level")
        assert level < 5
        load = Load(cluster.bootstrap)
        try:
            load.wait_for_progress()
            for number, node in cluster.nodes.items():
                others = ",".join(str(other) for other in cluster.nodes if other != number)
                node.stop()
                node.start(new)
                node.wait_unready(f"run an earlier release: {others}. Do not continue a rolling upgrade")
                load.wait_for_progress()
                (node.kill if number == 2 else node.stop)()
                node.start(old)
                node.wait_ready()
                cluster.wait_in_sync()
                load.wait_for_progress()
                assert gauge(node, "goatq_format_level") == level
            for node in cluster.nodes.values():
                node.stop()
                node.binary = new
            cluster.start(*cluster.nodes)
            until("all have level 5", lambda: {gauge(it, "goatq_format_level") for it in cluster.nodes.values()} == {5})
            load.wait_for_progress()
            load.verify()
        finally:
            load.stop()
