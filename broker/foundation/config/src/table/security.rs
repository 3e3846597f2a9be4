//! SASL, delegation tokens, authorisation.

use super::{NO_JAVA, STANDARD_AUTHORIZER};
use crate::key::Valid::{Any, AnyOf, AtLeast, Between, OneOf, OneOfIgnoringCase};
use crate::key::keys;

const BUILT_IN: &str = "The behavior of Kafka's own classes is built in. Other classes are refused.";
const NO_ASSERTIONS: &str = "A node requests its own token with a client secret, or reads it from a file.";
const HALFWAY: &str = "A node renews its ticket or token halfway through its lifetime.";
const SERVER_HANDLERS: &[&str] = &[
    "",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
];
const LOGIN_HANDLERS: &[&str] = &[
    "",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
];
const RETRIEVERS: &[&str] = &[
    "",
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever",
    "org.apache.kafka.common.security.oauthbearer.ClientCredentialsJwtRetriever",
    "org.apache.kafka.common.security.oauthbearer.FileJwtRetriever",
];
const VALIDATORS: &[&str] = &[
    "",
    "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
    "org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator",
];

keys! { pub(super) KEYS:
    "allow.everyone.if.no.acl.found" Boolean Some("false"), Low ReadOnly Any, Honoured
        "Whether the authorizer allows all operations on resources that have no ACLs.";
    "audit.retention.bytes" Long Some("1073741824"), Low ReadOnly AtLeast(1_048_576), Honoured
        "The size limit with which the audit trail's topic is created. No client can set a lower one.";
    "audit.retention.ms" Long Some("7776000000"), Low ReadOnly AtLeast(60_000), Honoured
        "The retention time with which the audit trail's topic is created. No client can set a shorter one.";
    "authorizer.class.name" Text Some(""), Low ReadOnly OneOf(&["", STANDARD_AUTHORIZER]), Honoured
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs (managed with \
         goatq acl) for all but super users. Empty disables authorization.";
    "connection.failed.authentication.delay.ms" Int Some("100"), Low ReadOnly AtLeast(0), Honoured
        "How long the broker delays its response after authentication fails.";
    "connections.max.reauth.ms" Long Some("0"), Medium ReadOnly Any, Honoured
        "How long a SASL session lasts before the client must re-authenticate. With 0, a session ends only when its \
         bearer or delegation token expires.";
    "delegation.token.expiry.check.interval.ms" Long Some("3600000"), Low ReadOnly AtLeast(1), Honoured
        "How often the node deletes expired delegation tokens.";
    "delegation.token.expiry.time.ms" Long Some("86400000"), Medium ReadOnly AtLeast(1), Honoured
        "How long a delegation token is valid after its creation or renewal.";
    "delegation.token.max.lifetime.ms" Long Some("604800000"), Medium ReadOnly AtLeast(1), Honoured
        "The age beyond which a delegation token cannot be renewed.";
    "delegation.token.secret.key" Password None, Medium ReadOnly Any, Honoured
        "Enables delegation tokens. Use the same long random value on every broker.";
    "java.security.auth.login.config" Text None, Medium ReadOnly Any, Honoured
        "Path to a JAAS file with a KafkaServer section. Also taken from -Djava.security.auth.login.config in \
         KAFKA_OPTS.";
    "principal.builder.class" Class None, Medium Cluster
        OneOf(&["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"]), Inert BUILT_IN;
    "sasl.client.callback.handler.class" Class None, Medium ReadOnly Any, Refused NO_JAVA;
    "sasl.enabled.mechanisms" List Some("SCRAM-SHA-256,SCRAM-SHA-512"), Medium ReadOnly
        AnyOf(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"]), Honoured
        "SASL mechanisms that the broker accepts. GSSAPI needs a build with the gssapi feature.";
    "sasl.jaas.config" Password None, Medium ReadOnly Any, Honoured
        "Users in Kafka's JAAS format. Define PLAIN users with `PlainLoginModule required \
         user_ada=\"password\";` and an initial SCRAM user with `ScramLoginModule required username=\"admin\" \
         password=\"password\";`. Create further SCRAM users with goatq user.";
    "sasl.kerberos.kinit.cmd" Text Some("/usr/bin/kinit"), Medium Cluster Any, Inert HALFWAY;
    "sasl.kerberos.min.time.before.relogin" Long Some("60000"), Medium Cluster Any, Inert HALFWAY;
    "sasl.kerberos.principal.to.local.rules" List Some("DEFAULT"), Medium ReadOnly Any, Honoured
        "Rules that map a Kerberos principal to a user name. DEFAULT takes the first component of a principal in \
         the default realm.";
    "sasl.kerberos.service.name" Text None, Medium ReadOnly Any, Honoured
        "The Kerberos service name of other nodes; kafka if unset.";
    "sasl.kerberos.ticket.renew.jitter" Double Some("0.05"), Medium Cluster Any, Inert HALFWAY;
    "sasl.kerberos.ticket.renew.window.factor" Double Some("0.8"), Medium Cluster Any, Inert HALFWAY;
    "sasl.login.callback.handler.class" Class None, Medium ReadOnly OneOf(LOGIN_HANDLERS), Inert BUILT_IN;
    "sasl.login.class" Class None, Medium ReadOnly Any, Refused NO_JAVA;
    "sasl.login.connect.timeout.ms" Int None, Low ReadOnly Any, Honoured
        "Timeout for connecting to the identity provider; 4000 if unset.";
    "sasl.login.read.timeout.ms" Int None, Low ReadOnly Any, Honoured
        "Timeout for the identity provider's response; 4000 if unset.";
    "sasl.login.refresh.buffer.seconds" Short Some("300"), Medium Cluster Any, Inert HALFWAY;
    "sasl.login.refresh.min.period.seconds" Short Some("60"), Medium Cluster Any, Inert HALFWAY;
    "sasl.login.refresh.window.factor" Double Some("0.8"), Medium Cluster Any, Inert HALFWAY;
    "sasl.login.refresh.window.jitter" Double Some("0.05"), Medium Cluster Any, Inert HALFWAY;
    "sasl.login.retry.backoff.max.ms" Long Some("10000"), Low ReadOnly Any, Honoured
        "The limit to which the time between failed token requests doubles, and how long a login waits for them.";
    "sasl.login.retry.backoff.ms" Long Some("100"), Low ReadOnly Any, Honoured
        "The time before a failed token request is first repeated.";
    "sasl.mechanism.controller.protocol" Text Some("GSSAPI"), High ReadOnly Any, Honoured
        "SASL mechanism for connections to controllers. If unset and GSSAPI is not enabled, the first enabled one.";
    "sasl.mechanism.inter.broker.protocol" Text Some("GSSAPI"), Medium ReadOnly Any, Honoured
        "SASL mechanism for connections to brokers. If unset and GSSAPI is not enabled, the first enabled one.";
    "sasl.oauthbearer.allow.unverified.audience" Boolean Some("false"), Medium ReadOnly Any, Honoured
        "Whether bearer tokens of any audience are valid when no expected audience is set.";
    "sasl.oauthbearer.allow.unverified.issuer" Boolean Some("false"), Medium ReadOnly Any, Honoured
        "Whether bearer tokens of any issuer are valid when no expected issuer is set.";
    "sasl.oauthbearer.assertion.algorithm" Text Some("RS256"), Medium ReadOnly
        OneOfIgnoringCase(&["ES256", "RS256"]), Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.claim.aud" Text None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.claim.exp.seconds" Int Some("300"), Low ReadOnly
        Between(0, 86400), Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.claim.iss" Text None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.claim.jti.include" Boolean Some("false"), Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.claim.nbf.seconds" Int Some("60"), Low ReadOnly Between(0, 3600), Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.claim.sub" Text None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.file" Text None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.private.key.file" Text None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.private.key.passphrase" Password None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.assertion.template.file" Text None, Medium ReadOnly Any, Inert NO_ASSERTIONS;
    "sasl.oauthbearer.client.credentials.client.id" Text None, Medium ReadOnly Any, Honoured
        "The OAuth client id with which this node requests its own token.";
    "sasl.oauthbearer.client.credentials.client.secret" Password None, Medium ReadOnly Any, Honoured
        "The OAuth client secret with which this node requests its own token.";
    "sasl.oauthbearer.clock.skew.seconds" Int Some("30"), Low ReadOnly Any, Honoured
        "The tolerance for a bearer token's exp and nbf claims.";
    "sasl.oauthbearer.expected.audience" List Some(""), High ReadOnly Any, Honoured
        "A bearer token's aud claim must contain one of these values.";
    "sasl.oauthbearer.expected.issuer" Text None, High ReadOnly Any, Honoured
        "A bearer token's iss claim must equal this value.";
    "sasl.oauthbearer.groups.claim.name" Text None, Medium ReadOnly Any, Honoured
        "The claim of a bearer token that lists its groups, such as groups or realm_access.roles. ACLs name them as \
         Group:NAME. Without this setting, no such ACL matches.";
    "sasl.oauthbearer.jwks.endpoint.refresh.ms" Long Some("3600000"), Low ReadOnly Any, Honoured
        "The age at which the broker fetches the JWKS again. A token with an unknown key causes an earlier fetch.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms" Long Some("10000"), Low ReadOnly Any, Honoured
        "The limit to which the time between repeated JWKS fetches doubles.";
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms" Long Some("100"), Low ReadOnly Any, Honoured
        "The minimum time between JWKS fetches.";
    "sasl.oauthbearer.jwks.endpoint.url" Text None, Medium ReadOnly Any, Honoured
        "The https:, http: or file: URL of the public keys that sign bearer tokens.";
    "sasl.oauthbearer.jwt.retriever.class" Class None, Medium ReadOnly OneOf(RETRIEVERS), Inert BUILT_IN;
    "sasl.oauthbearer.jwt.validator.class" Class None, Medium ReadOnly OneOf(VALIDATORS), Inert BUILT_IN;
    "sasl.oauthbearer.scope" Text None, Medium ReadOnly Any, Honoured
        "The scope that this node requests for its own token.";
    "sasl.oauthbearer.scope.claim.name" Text Some("scope"), Low ReadOnly Any, Inert
        "ACLs apply to the user name, not to scopes.";
    "sasl.oauthbearer.sub.claim.name" Text Some("sub"), Low ReadOnly Any, Honoured
        "The claim of a bearer token that holds the user name.";
    "sasl.oauthbearer.token.endpoint.url" Text None, Medium ReadOnly Any, Honoured
        "The https:, http: or file: URL of the token with which this node logs in to other nodes.";
    "sasl.server.callback.handler.class" Class None, Medium ReadOnly OneOf(SERVER_HANDLERS), Inert BUILT_IN;
    "sasl.server.max.receive.size" Int Some("524288"), Medium ReadOnly Any, Inert
        "Requests before authentication are limited to 512 KiB.";
    "secrets.encryption.keys" Password None, Medium ReadOnly Any, Honoured
        "Random keys of at least 32 characters, separated by commas, for the secrets in the metadata and in backups. The \
         first encrypts, and all decrypt. Use the same on every node.";
    "security.providers" Text None, Low ReadOnly Any, Refused NO_JAVA;
    "super.users" Text None, Medium ReadOnly Any, Honoured
        "Semicolon-separated principals (User:name) that bypass ACLs. User:ANONYMOUS covers every \
         unauthenticated connection. With a listener.name prefix, the key adds super users on that listener only.";
}
