"""Roles, ACLs of roles and groups, and the groups that a delegation token and a queue's owner keep from a login."""

import json
import time

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from archives.settings import AUDIENCE, ISSUER, JWKS
from archives.sites import GROUP, TOPIC, Site
from archives.state import access, configs
from archives.state.access import ACL_GROUP, ALL, ALLOW, DENY, LITERAL, PREFIXED, READ

ALGORITHM = "ES256"
OAUTH = "org.apache.kafka.common.security.oauthbearer"
QUEUE = "team-jobs"


def write_bearer_token(site: Site) -> None:
    """Publishes a key before the nodes start, and signs a token for Cleo, who is a contractor."""
    key = ec.generate_private_key(ec.SECP256R1())
    public = jwt.get_algorithm_by_name(ALGORITHM).to_jwk(key.public_key(), as_dict=True)
    (site.folder / JWKS).write_text(json.dumps({"keys": [public | {"kid": "only"}]}))
    now = int(time.time())
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "cleo", "groups": ["contractors"], "iat": now, "exp": now + 3600}
    (site.folder / "bearer-token").write_text(jwt.encode(claims, key, ALGORITHM, {"kid": "only"}))


def cleo(site: Site) -> dict[str, str]:
    """Returns the login with that token. Only the generator has it."""
    return {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.jaas.config": f"{OAUTH}.OAuthBearerLoginModule required;",
        "sasl.login.callback.handler.class": f"{OAUTH}.OAuthBearerLoginCallbackHandler",
        "sasl.oauthbearer.token.endpoint.url": f"file:{site.folder}/bearer-token",
    }


def note_members(site: Site, role: str, members: set[str]) -> None:
    site.facts.setdefault("roles", {})[role] = sorted(members)


def add_members(site: Site, role: str, *members: str) -> None:
    site.goatq(f"role add {role} {' '.join(members)}")
    note_members(site, role, {*site.facts.get("roles", {}).get(role, []), *members})


def remove_member(site: Site, role: str, member: str) -> None:
    site.goatq(f"role remove {role} {member}")
    site.facts["roles"][role].remove(member)


def write(site: Site) -> None:
    for topic in "team-notes", "team-ledger", QUEUE:
        site.create_topic(topic)
    add_members(site, "team", "User:bob", "User:eve", "Group:engineers")
    site.goatq("role add dissolved User:bob")
    site.goatq("role delete dissolved")
    access.create_acls(
        site,
        [TOPIC, "team-", PREFIXED, "Role:team", "*", READ, ALLOW],
        [TOPIC, "team-ledger", LITERAL, "Group:contractors", "*", ALL, DENY],
        access.acl("cleo", "team-", ALL, pattern=PREFIXED),
        access.acl("cleo", "dlq.team-", ALL, pattern=PREFIXED),
        [ACL_GROUP, "team-", PREFIXED, "User:cleo", "*", ALL, ALLOW],
    )
    site.goatq_as(cleo(site), f"queue create {QUEUE}")
    configs.note(site, f"{TOPIC}/{QUEUE}", f"{GROUP}/{QUEUE}")
    site.manifest.other_topics.append(f"dlq.{QUEUE}")
    site.facts["token with groups"] = access.create_token(site, cleo(site))


def write_late(site: Site) -> None:
    remove_member(site, "team", "User:eve")
    add_members(site, "team", "User:dan")


def roles(site: Site) -> dict[str, list[str]]:
    return {it["name"]: it["members"] for it in site.goatq("role list")}


def decision(site: Site, options: str) -> tuple[bool, str | None]:
    """Returns whether a client may read the ledger, and the principal of the ACL that decides."""
    done = site.attempt(f"acl check --operation=read --topic=team-ledger {options}")
    assert done.stdout, done.stderr
    result = json.loads(done.stdout)
    return result["allowed"], result["acl"] and result["acl"]["principal"]


def check_roles(site: Site) -> None:
    assert roles(site) == site.facts["roles"]
    assert decision(site, "--principal=bob") == (True, "Role:team")
    assert decision(site, "--principal=dan") == (True, "Role:team")
    assert decision(site, "--principal=eve") == (False, None)
    assert decision(site, "--principal=cleo") == (True, "User:cleo")


def check(site: Site) -> None:
    check_roles(site)
    assert decision(site, "--principal=eve --token-group=engineers") == (True, "Role:team")
    assert decision(site, "--principal=bob --token-group=contractors") == (False, "Group:contractors")
    # Only the stored group hides the ledger from the token, and ties the queue to the group's DENYs.
    assert access.topics_of_token(site, *site.facts["token with groups"]) == [f"dlq.{QUEUE}", QUEUE, "team-notes"]
    plan = site.goatq(f"acl create --deny-principal=Group:contractors --operation=write --topic=dlq.{QUEUE} --dry-run")
    [warning] = plan["warnings"]
    assert QUEUE in warning and "User:cleo" in warning
