"""Many users, each with a password, a quota and five ACLs. Ten users share a role, which has an ACL too."""

import hashlib
from collections.abc import Iterable
from itertools import batched
from typing import ClassVar

from kafka.protocol.admin import (
    AlterClientQuotasRequest,
    AlterUserScramCredentialsRequest,
    CreateAclsRequest,
    DeleteAclsRequest,
    DescribeAclsRequest,
    DescribeClientQuotasRequest,
    DescribeUserScramCredentialsRequest,
)

import frames
from interfaces.bed import BATCH, Bed
from interfaces.rows import CONSTANT, LINEAR, NAME, Row, command, console, kafka, request, with_name
from launcher import Settings, reserve_address

PASSWORD, SALT, ITERATIONS = "interfaces", b"the same for all", 4096
SALTED_PASSWORD = hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), SALT, ITERATIONS)
SCRAM_SHA_256 = 1
ANY, TOPIC, LITERAL, READ, ALLOW = 1, 2, 3, 3, 3
ACLS_PER_USER, USERS_PER_ROLE = 5, 10
# The ACLs on one topic.
ACL_FILTER = {
    "resource_type_filter": TOPIC,
    "resource_name_filter": f"{NAME}-0",
    "pattern_type_filter": LITERAL,
    "principal_filter": None,
    "host_filter": None,
    "operation": ANY,
    "permission_type": ANY,
}


class Users(Bed):
    things = "users"
    usual_size = 200
    settings: ClassVar[Settings] = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        # The console needs no login.
        "http.login.listener.name": "PLAINTEXT",
        "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": (
            "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        ),
    }

    def configure(self) -> None:
        self.sasl_address = reserve_address()
        self.node.settings["listeners"] = f"{self.node.settings['listeners']},SASL_PLAINTEXT://{self.sasl_address}"

    def fill(self) -> None:
        self.names = self.new_names(self.size)
        for users in batched(self.names, BATCH):
            self.set_passwords(users)
            self.set_quotas(users)
            self.grant("User", users, ACLS_PER_USER)
        # A role has the name of its first member.
        roles = self.names[: max(1, self.size // USERS_PER_ROLE)]
        self.grant("Role", roles, 1)
        if self.binary:
            for index, role in enumerate(roles):
                members = [f"User:{user}" for user in self.names[index :: len(roles)]]
                self.console("POST", f"role/members?name={role}", members)

    def set_passwords(self, users: Iterable[str]) -> None:
        secret = {
            "mechanism": SCRAM_SHA_256,
            "iterations": ITERATIONS,
            "salt": SALT,
            "salted_password": SALTED_PASSWORD,
        }
        self.call(AlterUserScramCredentialsRequest, 0, upsertions=[{"name": user, **secret} for user in users])

    def set_quotas(self, users: Iterable[str]) -> None:
        rate = {"key": "producer_byte_rate", "value": float(self.random.randrange(10**8, 10**9))}
        entries = [{"entity": [{"entity_type": "user", "entity_name": user}], "ops": [rate]} for user in users]
        self.call(AlterClientQuotasRequest, 1, entries=entries)

    def grant(self, principal_type: str, names: Iterable[str], topics: int) -> None:
        right = {"resource_type": TOPIC, "resource_pattern_type": LITERAL, "operation": READ, "permission_type": ALLOW}
        acls = [
            {**right, "resource_name": f"{name}-{number}", "principal": f"{principal_type}:{name}", "host": "*"}
            for name in names
            for number in range(topics)
        ]
        self.call(CreateAclsRequest, 2, creations=acls)

    def create_acl(self, user: str) -> None:
        self.grant("User", [user], 1)

    def delete_acl(self, user: str) -> None:
        self.call(DeleteAclsRequest, 2, filters=[with_name(ACL_FILTER, user)])

    async def log_in(self, user: str) -> None:
        async with frames.connect(self.sasl_address, "interfaces") as connection:
            await connection.log_in(user, PASSWORD)


ROWS: list[Row[Users]] = [
    kafka("A login with SCRAM", CONSTANT, lambda bed, user: bed.loop.run(bed.log_in(user))),
    request("DescribeAcls, one topic", CONSTANT, DescribeAclsRequest, 2, **ACL_FILTER),
    request("DescribeAcls, all", LINEAR, DescribeAclsRequest, 2, **ACL_FILTER | {"resource_name_filter": None}),
    request(
        "DescribeUserScramCredentials, one", CONSTANT, DescribeUserScramCredentialsRequest, 0, users=[{"name": NAME}]
    ),
    request(
        "DescribeClientQuotas, one",
        CONSTANT,
        DescribeClientQuotasRequest,
        1,
        components=[{"entity_type": "user", "match_type": 0, "match": NAME}],
    ),
    console("GET users", LINEAR),
    console("GET acls", LINEAR),
    console("GET quotas", LINEAR),
    console("GET roles", LINEAR),
    console("GET access", CONSTANT),
    console("GET audit?limit=20", CONSTANT),
    command("user list", LINEAR),
    command("acl list", LINEAR),
    command("acl check --principal NAME --operation read --topic NAME-0", CONSTANT),
    command("role list", LINEAR),
    Row("command", "role describe NAME", CONSTANT, lambda bed, _: bed.goatq("role", "describe", bed.names[0])),
    command("whoami", CONSTANT),
    command("audit --limit 20", CONSTANT),
    command("audit --resource NAME", LINEAR),
    kafka("CreateAcls", CONSTANT, Users.create_acl).on_new_names(20, after=Users.delete_acl),
    kafka("DeleteAcls", CONSTANT, Users.delete_acl).on_new_names(20, before=Users.create_acl),
    kafka("AlterUserScramCredentials", CONSTANT, lambda bed, user: bed.set_passwords([user])),
    kafka("AlterClientQuotas", CONSTANT, lambda bed, user: bed.set_quotas([user])),
    command("acl create --allow-principal NAME --operation read --topic NAME-0", CONSTANT).on_new_names(
        5, after=Users.delete_acl
    ),
    command("role add NAME NAME", CONSTANT).on_new_names(5),
    command("team create NAME --prefix NAME- --member NAME", CONSTANT).on_new_names(5),
    command("guardrail set NAME- --max-partitions 6", CONSTANT).on_new_names(5),
]
