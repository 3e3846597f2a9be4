"""Acknowledgements of a plain share group, and queues with waiting, finished, delayed, held, paused and dead jobs."""

from contextlib import closing

from confluent_kafka import AcknowledgeType

from archives import logs
from archives.sites import GROUP, TOPIC, Site
from archives.state import configs
from launcher import until
from queues.consumers import Librdkafka

OUTCOMES = {"released": AcknowledgeType.RELEASE, "rejected": AcknowledgeType.REJECT}


def lock_s(site: Site) -> int:
    """A lock of release 0.2 has no deadline, so each test waits for its whole duration."""
    return 5 if site.release == 2 else 40


def worker(site: Site, group: str) -> Librdkafka:
    mode = {"share.acknowledgement.mode": "explicit"}
    return Librdkafka({"bootstrap.servers": site.cluster.bootstrap, "group.id": group, **mode})


def work(site: Site, group: str, *jobs: str) -> None:
    """Takes exactly these jobs. The last word of each says what to do with it; by default it is accepted."""
    with closing(worker(site, group)) as consumer:
        taken = consumer.take(len(jobs), lambda job: OUTCOMES.get(job.split()[-1], AcknowledgeType.ACCEPT))
    assert sorted(taken) == sorted(jobs)


def send_and_work(site: Site, group: str, *jobs: str) -> None:
    logs.append(site, group, logs.values(*jobs))
    work(site, group, *jobs)


def create(site: Site, name: str, options: str, topic_configs: dict[str, str] | None = None) -> None:
    """The topic comes first, so that it keeps the timestamps of its producers."""
    site.create_topic(name, {"queue.enable": "true"} | (topic_configs or {}))
    site.goatq(f"queue create {name} {options}")
    configs.note(site, f"{TOPIC}/{name}", f"{GROUP}/{name}")


def dead_letters(site: Site, queue: str) -> list[str]:
    topic = f"dlq.{queue}"
    return [record[3] for record in logs.read(site, topic, 0, site.client.leader(topic)()).records]


def write_jobs(site: Site) -> None:
    create(site, "jobs", "--ordering=key --backoff=20s")
    send_and_work(site, "jobs", "finished", "rejected", "finished too")
    logs.append(site, "jobs", [(None, "expired", [["goatq-ttl-ms", "1"]])])
    logs.append(site, "jobs", [(None, "delayed", [["goatq-delay-ms", "1000"]])], since_ms=logs.FUTURE_MS)
    until("jobs has its dead letters", lambda: dead_letters(site, "jobs") == ["rejected", "expired"])
    site.manifest.other_topics.append("dlq.jobs")


def write_redriven(site: Site) -> None:
    create(site, "redriven", "")
    send_and_work(site, "redriven", "first rejected")
    until("the first dead letter is written", lambda: dead_letters(site, "redriven"))
    site.goatq("queue redrive redriven")
    work(site, "redriven", "first rejected")
    until("the second dead letter is written", lambda: len(dead_letters(site, "redriven")) == 2)
    del site.manifest.topics["redriven"]
    site.manifest.other_topics += ["redriven", "dlq.redriven", "dlq.redriven.redrives"]


def write_kept(site: Site) -> None:
    """Has retention thin a segment around an unfinished job."""
    create(site, "kept", "--no-dead-letters --backoff=20s", logs.ROLLING | {"retention.ms": "1000"})
    jobs = ["finished"] * 3 + ["released"] + ["finished"] * 6
    for job in jobs:
        logs.append(site, "kept", logs.values(job))
    work(site, "kept", *jobs)
    logs.append(site, "kept", logs.values("waiting"))
    for node in site.nodes:
        until("the segment is thinned", lambda: len(logs.read(site, "kept", 0, node, 3).records) < 5)  # noqa: B023
    del site.manifest.topics["kept"]
    site.manifest.other_topics.append("kept")
    site.facts["deliveries"]["kept"] = {"released": 2, "waiting": 1}


def write_paused(site: Site) -> None:
    create(site, "halted", "--no-dead-letters")
    send_and_work(site, "halted", "finished")
    site.goatq("queue pause halted")
    site.manifest.configs[f"{GROUP}/halted"]["queue.paused"] = "true"
    logs.append(site, "halted", logs.values("waiting"))
    site.facts["deliveries"]["halted"] = {"waiting": 1}


def write(site: Site) -> None:
    site.facts["deliveries"] = {}
    site.create_topic("shared")
    site.configure(GROUP, "shared", {"share.auto.offset.reset": "earliest"})
    if site.release >= 2:
        write_jobs(site)
        write_redriven(site)
        create(site, "held", f"--no-dead-letters --ordering=key --lock-duration={lock_s(site)}s")
    if site.release >= 3:
        write_kept(site)
    if site.release >= 9:
        write_paused(site)


def write_late(site: Site) -> None:
    send_and_work(site, "shared", "finished", "released", "rejected", "finished too")
    logs.append(site, "shared", logs.values("waiting"))
    site.facts["deliveries"]["shared"] = {"released": 2, "waiting": 1}
    if site.release >= 2:
        send_and_work(site, "jobs", "released", "finished later")
        logs.append(
            site, "jobs", [(None, "due", [["goatq-delay-ms", "1000"]]), ("a", "urgent", [["goatq-priority", "9"]])]
        )
        site.facts["deliveries"]["jobs"] = {"released": 2, "due": 1, "urgent": 1}


def hold_job(site: Site) -> Librdkafka:
    """Returns a worker that holds a job."""
    consumer = worker(site, "held")
    logs.append(site, "held", [("a", "held", [])])
    until("the worker holds the job", consumer.poll)
    site.facts["deliveries"]["held"] = {"held": 2}
    return consumer


def check_deliveries(site: Site, group: str) -> None:
    """Finishes the jobs, and compares them and their delivery counts. A finished job would come back before them."""
    expected = site.facts["deliveries"][group]
    with closing(worker(site, group)) as consumer:
        consumer.take(len(expected))
    # On a busy machine, the short lock of the held job can expire again.
    deliveries = consumer.seen[:1] if group == "held" else consumer.seen
    assert sorted((it.value, it.count) for it in deliveries) == sorted(expected.items())


def end_pause(site: Site) -> None:
    """Resumes the paused queue, whose job a worker has not got meanwhile."""
    with closing(worker(site, "halted")) as consumer:

        def has_joined() -> bool:
            assert not consumer.poll()
            return bool(site.goatq("queue describe halted")["consumers"])

        until("the worker has joined", has_joined)
        assert not [job for _ in range(4) for job in consumer.poll()]
    paused = site.goatq("queue describe halted")
    assert (paused["paused"], paused["depth"], paused["in_flight"]) == (True, 1, 0)
    site.goatq("queue resume halted")


def check(site: Site) -> None:
    if site.release >= 9:
        end_pause(site)
    for group in site.facts["deliveries"]:
        check_deliveries(site, group)
    if site.release >= 2:
        [jobs] = [it for it in site.goatq("queue list") if it["name"] == "jobs"]
        assert (jobs["depth"], jobs["delayed"], jobs["dead_lettered"]) == (1, 1, 2)
        assert dead_letters(site, "jobs") == ["rejected", "expired"]
        assert site.goatq("queue redrive redriven")["sent"] == 1
