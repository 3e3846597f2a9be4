"""The files with which a release writes its archive. The archive keeps them, and the test starts with the same."""

from archives.sites import CENTURY_MS, FOLDER

INT_MAX = 2**31 - 1
ADMIN, ADMIN_PASSWORD = "admin", "bootstrap-password"
MIRROR_USER = "mirror"
ENCRYPTION_KEY = "0123456789abcdef" * 4
JWKS = "jwks.json"
ISSUER = "https://issuer.test"
AUDIENCE = "kafka"
RETENTION_BYTES = 1 << 40
# Object keys escape the slash. Release 0.1 accepts only the URL-safe alphabet.
CLUSTER_IDS = {
    "node": "q3Zx/8kTQ0+uWb1mJc5dHg",
    "source": "source-source-source-A",
    "restored": "restored-restored-resA",
}

# By the first release that has them.
SHARED: dict[int, dict[str, object]] = {
    1: {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT",
        "sasl.jaas.config": f'ScramLoginModule required username="{ADMIN}" password="{ADMIN_PASSWORD}";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:ANONYMOUS;User:{ADMIN}",
        "auto.create.topics.enable": "false",
        "balancer.mode": "off",
        "offsets.topic.num.partitions": 2,
        "transaction.state.log.num.partitions": 1,
        "share.coordinator.state.topic.num.partitions": 1,
        # The archive ages. Records have no such line: they depend on configs in the metadata.
        "offsets.retention.minutes": INT_MAX,
        "transaction.max.timeout.ms": INT_MAX,
        "log.message.timestamp.after.max.ms": 2**63 - 1,
        # What a node would delete, it deletes before the test compares.
        "log.initial.task.delay.ms": 0,
        "log.retention.check.interval.ms": 500,
        "offsets.retention.check.interval.ms": 500,
        "log.cleaner.backoff.ms": 500,
        "log.segment.delete.delay.ms": 0,
        # The members of the archive's groups send no heartbeats, and must outlast a slow test.
        "group.consumer.session.timeout.ms": 1_800_000,
        "group.consumer.max.session.timeout.ms": 1_800_000,
        "group.share.session.timeout.ms": 1_800_000,
        "group.share.max.session.timeout.ms": 1_800_000,
        # Less waiting.
        "group.initial.rebalance.delay.ms": 0,
        "group.share.heartbeat.interval.ms": 200,
        "group.share.min.heartbeat.interval.ms": 200,
        "group.share.min.record.lock.duration.ms": 1000,
        "replica.fetch.backoff.ms": 100,
    },
    2: {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "SASL",
        "delegation.token.secret.key": "token-secret",
        "delegation.token.expiry.time.ms": CENTURY_MS,
        "delegation.token.max.lifetime.ms": CENTURY_MS,
        "delegation.token.expiry.check.interval.ms": 500,
        "group.streams.session.timeout.ms": 1_800_000,
        "group.streams.max.session.timeout.ms": 1_800_000,
        "group.streams.initial.rebalance.delay.ms": 0,
        "remote.log.manager.task.interval.ms": 200,
    },
    3: {"undeleted.topic.grace.ms": CENTURY_MS},
    4: {"secrets.encryption.keys": ENCRYPTION_KEY},
    # The lowest size limit makes the trail drop most events of the changes that only fill the metadata log.
    9: {"audit.retention.ms": CENTURY_MS, "audit.retention.bytes": 1 << 20},
}


def node_settings(release: int, name: str, size: int) -> dict[str, dict[str, str]]:
    """Returns the file of each node. The metadata holds the ports, so they are fixed, and differ for each release."""

    def address(node: int, service: int) -> str:
        return f"127.0.0.1:{10_000 + 300 * release + 100 * list(CLUSTER_IDS).index(name) + 10 * node + service}"

    ids = range(1, size + 1)
    shared = {key: value for since, rows in SHARED.items() if since <= release for key, value in rows.items()}
    shared |= {
        "cluster.id": CLUSTER_IDS[name] if release >= 2 else "q3Zx_8kTQ0-uWb1mJc5dHg",
        "controller.quorum.voters": ",".join(f"{node}@{address(node, 2)}" for node in ids),
        "default.replication.factor": size,
        "min.insync.replicas": min(size, 2),
    }
    if release >= 9 and name != "restored":
        # A new cluster gets this limit only from the backup.
        shared["log.retention.bytes"] = RETENTION_BYTES
    if release >= 9 and name == "node":
        shared |= {
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "sasl.oauthbearer.groups.claim.name": "groups",
            "sasl.oauthbearer.expected.issuer": ISSUER,
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "sasl.oauthbearer.jwks.endpoint.url": f"file:{FOLDER}/{JWKS}",
        }
    files: dict[int, dict[str, object]] = {}
    for node in ids:
        files[node] = shared | {
            "node.id": node,
            "listeners": f"PLAINTEXT://{address(node, 0)},SASL://{address(node, 1)},CONTROLLER://{address(node, 2)}",
            "http.listener": address(node, 3),
            "log.dirs": f"{FOLDER}/{name}-{node}/data",
            "broker.rack": f"rack-{node}",
        }
        if release >= 3 and name != "source":
            files[node] |= {"sqs.listener": address(node, 4), "schema.registry.listener": address(node, 5)}
        if release >= 2 and name == "node":
            files[node]["remote.log.storage.url"] = f"{FOLDER}/store"
    if name == "source":
        files[1]["super.users"] = f"{shared['super.users']};User:{MIRROR_USER}"
    if name == "node":
        files[2]["log.dirs"] = f"{FOLDER}/node-2/data,{FOLDER}/node-2/second/data"
        if release >= 4:
            files[3]["log.journal.dir"] = f"{FOLDER}/node-3/journal/data"
    return {str(node): {key: str(value) for key, value in file.items()} for node, file in files.items()}
