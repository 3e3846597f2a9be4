"""ACLs, SCRAM users, deleted users and delegation tokens."""

import subprocess

from confluent_kafka import KafkaError, Producer
from kafka.admin import UserScramCredentialDeletion, UserScramCredentialUpsertion
from kafka.protocol.admin import (
    CreateAclsRequest,
    DeleteAclsRequest,
    DescribeAclsRequest,
    DescribeUserScramCredentialsRequest,
)

from archives.settings import ADMIN, ADMIN_PASSWORD
from archives.sites import TOPIC, Site
from archives.state import java
from launcher import TIMEOUT_S, until

SHA_256, SHA_512 = "SCRAM-SHA-256", "SCRAM-SHA-512"
ANY, LITERAL, PREFIXED = 1, 3, 4
ALL, READ, WRITE, DESCRIBE = 2, 3, 4, 8
DENY, ALLOW = 2, 3
ACL_GROUP = 3
ACL_FIELDS = (
    "resource_type",
    "resource_name",
    "resource_pattern_type",
    "principal",
    "host",
    "operation",
    "permission_type",
)

Acl = list[int | str]


def acl(
    user: str, name: str, operation: int, *, pattern: int = LITERAL, host: str = "*", permission: int = ALLOW
) -> Acl:
    return [TOPIC, name, pattern, f"User:{user}", host, operation, permission]


def create_acls(site: Site, *acls: Acl) -> None:
    site.client.call(CreateAclsRequest, 2, creations=[dict(zip(ACL_FIELDS, it, strict=True)) for it in acls])
    site.facts.setdefault("acls", []).extend(acls)


def revoke(site: Site, user: str) -> None:
    names = dict.fromkeys(["resource_name_filter", "host_filter"]) | {"principal_filter": f"User:{user}"}
    kinds = dict.fromkeys(["resource_type_filter", "pattern_type_filter", "operation", "permission_type"], ANY)
    site.client.call(DeleteAclsRequest, 2, filters=[names | kinds])
    site.facts["acls"] = [it for it in site.facts["acls"] if it[3] != f"User:{user}"]


def acls(site: Site, node: int) -> list[Acl]:
    names = dict.fromkeys(["resource_name_filter", "principal_filter", "host_filter"])
    kinds = dict.fromkeys(["resource_type_filter", "pattern_type_filter", "operation", "permission_type"], ANY)
    return sorted(
        [
            resource["resource_type"],
            resource["resource_name"],
            resource["pattern_type"],
            *(it[key] for key in ACL_FIELDS[3:]),
        ]
        for resource in site.client.call(DescribeAclsRequest, 2, node, **names, **kinds)["resources"]
        for it in resource["acls"]
    )


def set_password(site: Site, user: str, mechanism: str, password: str | None) -> None:
    """Sets or deletes one credential, as Kafka's tools do."""
    if password:
        change = UserScramCredentialUpsertion(user, mechanism, password)
    else:
        change = UserScramCredentialDeletion(user, mechanism)
    assert site.client.admin.alter_user_scram_credentials([change]) == {user: None}
    note_password(site, user, mechanism, password)
    # An old node checks the next change against its own metadata, which may lag.
    name = f"{user} {mechanism}"
    until(
        f"all nodes know of {name}", lambda: all((name in credentials(site, it)) == bool(password) for it in site.nodes)
    )


def note_password(site: Site, user: str, mechanism: str, password: str | None) -> None:
    logins = site.facts.setdefault("logins", {})
    if former := logins.pop(f"{user} {mechanism}", None):
        site.facts.setdefault("former logins", {})[f"{user} {mechanism}"] = former
    if password:
        logins[f"{user} {mechanism}"] = password


def login(user: str, mechanism: str, password: str, options: str = "") -> dict[str, str]:
    module = "org.apache.kafka.common.security.scram.ScramLoginModule"
    entry = f'{module} required username="{user}" password="{password}" {options};'
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.jaas.config": entry}


def connect(site: Site, name: str, password: str, errors: list[KafkaError]) -> Producer:
    user, mechanism = name.split()
    credential = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}
    connection = {"bootstrap.servers": site.sasl_address, "security.protocol": "SASL_PLAINTEXT"}
    return Producer({**connection, **credential, "error_cb": errors.append, "log_level": 0})


def check_refused(site: Site, name: str, password: str) -> None:
    errors: list[KafkaError] = []
    producer = connect(site, name, password, errors)
    until(f"the former password of {name} is refused", lambda: producer.poll(0.1) and errors)
    assert errors[0].code() == KafkaError._AUTHENTICATION


def topics_of_ada(site: Site) -> list[str]:
    return sorted(name for name in site.manifest.topics if name == "orders" or name[0] == "p" and name != "payments")


def create_token(site: Site, owner: dict[str, str]) -> list[str]:
    """Returns the id and the HMAC of a new delegation token."""
    command = java.command(site.folder, "token", site.sasl_address, owner)
    return subprocess.check_output(command, text=True).split()[-2:]


def token_login(token: str, hmac: str) -> dict[str, str]:
    return login(token, SHA_256, hmac, "tokenauth=true")


def topics_of_token(site: Site, token: str, hmac: str) -> list[str]:
    """kafka-python cannot log in with a token."""
    return [it["name"] for it in site.goatq_as(token_login(token, hmac), "topic list")]


def write_token(site: Site) -> None:
    site.facts.setdefault("tokens", []).append(create_token(site, login("ada", SHA_256, "ada-password")))


def write(site: Site) -> None:
    for mechanism in SHA_256, SHA_512:
        note_password(site, ADMIN, mechanism, ADMIN_PASSWORD)
    set_password(site, "ada", SHA_256, "ada-password")
    set_password(site, "grace", SHA_512, "first-password")
    set_password(site, "contractor", SHA_256, "contractor-password")
    set_password(site, "contractor", SHA_256, None)
    set_password(site, "intern", SHA_512, "intern-password")
    create_acls(
        site,
        acl("ada", "orders", READ),
        acl("ada", "p", READ, pattern=PREFIXED),
        acl("ada", "payments", DESCRIBE, permission=DENY),
        acl("grace", "orders", WRITE, host="192.0.2.1"),
        acl("intern", "*", READ),
        [ACL_GROUP, "billing", LITERAL, "User:ada", "*", READ, ALLOW],
    )
    if site.release >= 2:
        create_acls(site, acl("grace", "prices", READ, host="192.0.2.0/24"))
        # goatQ's own command stores the password for both mechanisms.
        (site.folder / "password").write_text("paired-password")
        site.goatq(f"user create paired --password-file={site.folder}/password")
        for mechanism in SHA_256, SHA_512:
            note_password(site, "paired", mechanism, "paired-password")
        write_token(site)


def write_late(site: Site) -> None:
    set_password(site, "grace", SHA_512, "second-password")
    set_password(site, "intern", SHA_512, None)
    revoke(site, "intern")
    create_acls(site, acl("grace", "stock", READ))
    if site.release == 1:
        # The files still name this user. From release 0.2, the nodes log in with it.
        for mechanism in SHA_256, SHA_512:
            set_password(site, ADMIN, mechanism, None)
    else:
        write_token(site)


def credentials(site: Site, node: int) -> set[str]:
    results = site.client.call(DescribeUserScramCredentialsRequest, 0, node, users=None)["results"]
    names = {1: SHA_256, 2: SHA_512}
    return {f"{user['user']} {names[it['mechanism']]}" for user in results for it in user["credential_infos"]}


def check_lists(site: Site, node: int) -> None:
    assert acls(site, node) == sorted(site.facts["acls"])
    assert credentials(site, node) == site.facts["logins"].keys()


def check(site: Site) -> None:
    for node in site.nodes:
        check_lists(site, node)
    for name, password in site.facts["logins"].items():
        visible = sorted(connect(site, name, password, []).list_topics(timeout=TIMEOUT_S).topics)
        assert name != f"ada {SHA_256}" or visible == topics_of_ada(site)
    for name, password in site.facts["former logins"].items():
        check_refused(site, name, password)
    # A token has the rights of its owner.
    for token, hmac in site.facts.get("tokens", []):
        assert topics_of_token(site, token, hmac) == topics_of_ada(site)
