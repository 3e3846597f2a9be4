"""The backups and running mirrors of an earlier release keep working."""

from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from expect import until
from launcher import Cluster, goatq_binary
from schemas.testbed import create_topic

TOPIC = "orders"


def write(bootstrap: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(10):
        producer.produce(TOPIC, f"order {number}")
    assert producer.flush(30) == 0


def read(bootstrap: str) -> list[tuple[int | None, bytes | None]]:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False})
    _, end = consumer.get_watermark_offsets(TopicPartition(TOPIC, 0), 30)
    consumer.assign([TopicPartition(TOPIC, 0, OFFSET_BEGINNING)])
    records = [(record.offset(), record.value()) for record in consumer.consume(end, 30)]
    consumer.close()
    assert len(records) == end
    return records


def test_backups_and_mirrors_outlast_an_upgrade(folder: Path) -> None:
    def cluster(name: str, variable: str) -> Cluster:
        return Cluster(folder, {"offsets.topic.num.partitions": 1}, ids=[1], name=name, binary=goatq_binary(variable))

    def replicate(source: Cluster, copy: Cluster) -> None:
        write(source.bootstrap)
        until("the topic exists", lambda: TOPIC in [topic["name"] for topic in copy.goatq("topic", "list")])
        until("the mirror has caught up", lambda: read(copy.bootstrap) == read(source.bootstrap))

    backups = str(folder / "backups")
    with cluster("primary", "GOATQ_OLD") as primary, cluster("standby", "GOATQ_OLD") as standby:
        create_topic(primary.bootstrap, TOPIC)
        standby.goatq("mirror", "create", "dr", f"--source={primary.bootstrap}")
        replicate(primary, standby)
        primary.goatq("group", "reset-offsets", "readers", f"--topic={TOPIC}", "--to=end")
        primary.goatq("backup", "create", backups)
        # The new command works on the earlier release.
        standby.binary = goatq_binary()
        standby.goatq("mirror", "create", "spare", f"--source={primary.bootstrap}", "--topics=none")
        standby.goatq("mirror", "delete", "spare")
        with cluster("restored", "GOATQ") as restored:
            restored.goatq("backup", "restore", backups)
            restored.goatq("cluster", "compare", f"--with-backup={backups}")
            assert read(restored.bootstrap) == read(primary.bootstrap)
        for each in (primary, standby):
            each.nodes[1].stop()
            each.binary = each.nodes[1].binary = goatq_binary()
            each.start(1)
            replicate(primary, standby)
            each.goatq("cluster", "upgrade")
        primary.goatq("backup", "create", backups)
        standby.goatq("mirror", "promote", "dr")
        standby.goatq("cluster", "compare", f"--with-backup={backups}")
        assert primary.goatq("mirror", "reverse", "dr", f"--source={standby.bootstrap}")["kept"] == [TOPIC]
        replicate(standby, primary)
        assert len(read(primary.bootstrap)) == 40
