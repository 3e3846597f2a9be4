//! SASL, delegation tokens, authorisation.

use super::{NO_JAVA, NO_SECURITY, STANDARD_AUTHORIZER};
use crate::config::key::Valid::{Any, AtLeast, Between, ListOf, OneOf, OneOfIgnoringCase};
use crate::config::key::keys;

keys! { pub(super) KEYS:
    "allow.everyone.if.no.acl.found" Boolean Some("false"), Low ReadOnly Any, Honoured
        "Whether the authorizer allows all operations on resources that have no ACLs.";
    "authorizer.class.name" Text Some(""), Low ReadOnly OneOf(&["", STANDARD_AUTHORIZER]), Honoured
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs (managed with \
         kafka-acls.sh) for all but super users. Empty disables authorization.";
    "connection.failed.authentication.delay.ms" Int Some("100"), Low ReadOnly AtLeast(0), Honoured
        "How long the broker delays its response after authentication fails.";
    "connections.max.reauth.ms" Long Some("0"), Medium ReadOnly Any, Refused NO_SECURITY;
    "delegation.token.expiry.check.interval.ms" Long Some("3600000"), Low ReadOnly AtLeast(1), Inert NO_SECURITY;
    "delegation.token.expiry.time.ms" Long Some("86400000"), Medium ReadOnly AtLeast(1), Inert NO_SECURITY;
    "delegation.token.max.lifetime.ms" Long Some("604800000"), Medium ReadOnly AtLeast(1), Inert NO_SECURITY;
    "delegation.token.secret.key" Password None, Medium ReadOnly Any, Refused NO_SECURITY;
    "principal.builder.class" Class None, Medium ReadOnly Any, Refused NO_JAVA;
    "sasl.client.callback.handler.class" Class None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.enabled.mechanisms" List Some("SCRAM-SHA-256,SCRAM-SHA-512"), Medium ReadOnly
        ListOf(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]), Honoured
        "SASL mechanisms that the broker accepts.";
    "sasl.jaas.config" Password None, Medium ReadOnly Any, Honoured
        "Users in Kafka's JAAS format. Define PLAIN users with `PlainLoginModule required \
         user_ada=\"password\";` and an initial SCRAM user with `ScramLoginModule required username=\"admin\" \
         password=\"password\";`. Create further SCRAM users with kafka-configs.sh.";
    "sasl.kerberos.kinit.cmd" Text Some("/usr/bin/kinit"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.kerberos.min.time.before.relogin" Long Some("60000"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.kerberos.principal.to.local.rules" List Some("DEFAULT"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.kerberos.service.name" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.kerberos.ticket.renew.jitter" Double Some("0.05"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.kerberos.ticket.renew.window.factor" Double Some("0.8"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.callback.handler.class" Class None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.class" Class None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.connect.timeout.ms" Int None, Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.read.timeout.ms" Int None, Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.refresh.buffer.seconds" Short Some("300"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.refresh.min.period.seconds" Short Some("60"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.refresh.window.factor" Double Some("0.8"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.refresh.window.jitter" Double Some("0.05"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.retry.backoff.max.ms" Long Some("10000"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.login.retry.backoff.ms" Long Some("100"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.mechanism.controller.protocol" Text Some("GSSAPI"), High ReadOnly Any, Refused NO_SECURITY;
    "sasl.mechanism.inter.broker.protocol" Text Some("GSSAPI"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.allow.unverified.audience" Boolean Some("false"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.allow.unverified.issuer" Boolean Some("false"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.algorithm" Text Some("RS256"), Medium ReadOnly OneOfIgnoringCase(&["ES256", "RS256"]),
        Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.claim.aud" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.claim.exp.seconds" Int Some("300"), Low ReadOnly Between(0, 86400), Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.claim.iss" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.claim.jti.include" Boolean Some("false"), Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.claim.nbf.seconds" Int Some("60"), Low ReadOnly Between(0, 3600), Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.claim.sub" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.file" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.private.key.file" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.private.key.passphrase" Password None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.assertion.template.file" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.client.credentials.client.id" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.client.credentials.client.secret" Password None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.clock.skew.seconds" Int Some("30"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.expected.audience" List Some(""), High ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.expected.issuer" Text None, High ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.jwks.endpoint.refresh.ms" Long Some("3600000"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" Long Some("10000"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" Long Some("100"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.jwks.endpoint.url" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.jwt.retriever.class" Class None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.jwt.validator.class" Class None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.scope" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.scope.claim.name" Text Some("scope"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.sub.claim.name" Text Some("sub"), Low ReadOnly Any, Refused NO_SECURITY;
    "sasl.oauthbearer.token.endpoint.url" Text None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.server.callback.handler.class" Class None, Medium ReadOnly Any, Refused NO_SECURITY;
    "sasl.server.max.receive.size" Int Some("524288"), Medium ReadOnly Any, Refused NO_SECURITY;
    "security.providers" Text None, Low ReadOnly Any, Refused NO_JAVA;
    "super.users" Text None, Medium ReadOnly Any, Honoured
        "Semicolon-separated principals (User:name) that bypass ACLs. User:ANONYMOUS covers every \
         unauthenticated connection, including other brokers on the inter-broker listener.";
}
