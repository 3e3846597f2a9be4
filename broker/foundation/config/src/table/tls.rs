//! TLS.

use crate::key::Valid::{Any, OneOf, OneOfIgnoringCase};
use crate::key::keys;

const NO_JSSE: &str = "Selects a part of Java's TLS implementation; goatQ uses rustls with AWS-LC.";

keys! { pub(super) KEYS:
    "ssl.allow.dn.changes" Boolean Some("false"), Low ReadOnly Any, Honoured
        "Whether a dynamic keystore update may change the certificate's distinguished name.";
    "ssl.allow.san.changes" Boolean Some("false"), Low ReadOnly Any, Honoured
        "Whether a dynamic keystore update may drop subject alternative names.";
    "ssl.certificate.location" Text None, Medium Cluster Any, Honoured
        "Path to the PEM certificate chain for ssl.key.location, such as cert-manager's tls.crt.";
    "ssl.cipher.suites" List Some(""), Medium Cluster Any, Honoured
        "Enabled cipher suites, in order of preference. Empty enables AES-GCM and ChaCha20-Poly1305 with ECDHE.";
    "ssl.client.auth" Text Some("none"), Medium Cluster OneOfIgnoringCase(&["required", "requested", "none"]), Honoured
        "Whether clients must or may present a certificate. A SASL_SSL listener needs its listener prefix.";
    "ssl.enabled.protocols" List Some("TLSv1.2,TLSv1.3"), Medium Cluster Any, Honoured
        "Enabled TLS versions. Versions before TLSv1.2 are always disabled.";
    "ssl.endpoint.identification.algorithm" Text Some("https"), Low Cluster Any, Honoured
        "With https, the node checks the host name in other nodes' certificates. Empty disables the check.";
    "ssl.engine.factory.class" Class None, Low Cluster
        OneOf(&["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"]), Inert NO_JSSE;
    "ssl.key.location" Text None, Medium Cluster Any, Honoured
        "Path to a PEM private key, such as cert-manager's tls.key. An alternative to ssl.keystore.location.";
    "ssl.key.password" Password None, Medium Cluster Any, Honoured
        "Password of a PEM or JKS private key. Defaults to ssl.keystore.password.";
    "ssl.keymanager.algorithm" Text Some("SunX509"), Medium Cluster Any, Inert NO_JSSE;
    "ssl.keystore.certificate.chain" Password None, Medium Cluster Any, Honoured
        "PEM certificate chain for ssl.keystore.key.";
    "ssl.keystore.key" Password None, Medium Cluster Any, Honoured
        "PEM private key. An alternative to ssl.keystore.location.";
    "ssl.keystore.location" Text None, Medium Cluster Any, Honoured
        "Path to a PEM, PKCS12 or JKS file with the private key and certificate chain. Reloaded when it changes.";
    "ssl.keystore.password" Password None, Medium Cluster Any, Honoured
        "Password of a PKCS12 or JKS keystore.";
    "ssl.keystore.type" Text Some("JKS"), Medium Cluster Any, Honoured
        "PEM, PKCS12 or JKS. Optional, because the node detects the format.";
    "ssl.principal.mapping.rules" Text Some("DEFAULT"), Low ReadOnly Any, Honoured
        "Rules that map a client certificate's distinguished name to a user name: DEFAULT, or \
         RULE:pattern/replacement/ with an optional L or U. The first match applies.";
    "ssl.protocol" Text Some("TLSv1.3"), Medium Cluster Any, Honoured
        "With TLSv1.2, the node does not offer TLSv1.3 when it connects to other nodes.";
    "ssl.provider" Text None, Medium Cluster Any, Inert NO_JSSE;
    "ssl.secure.random.implementation" Text None, Low Cluster Any, Inert NO_JSSE;
    "ssl.trustmanager.algorithm" Text Some("PKIX"), Medium Cluster Any, Inert NO_JSSE;
    "ssl.truststore.certificates" Password None, Medium Cluster Any, Honoured
        "Trusted certificates as PEM text. An alternative to ssl.truststore.location.";
    "ssl.truststore.location" Text None, Medium Cluster Any, Honoured
        "Path to a PEM, PKCS12 or JKS file with the trusted certificates. Reloaded when it changes.";
    "ssl.truststore.password" Password None, Medium Cluster Any, Honoured
        "Password of a PKCS12 or JKS truststore.";
    "ssl.truststore.type" Text Some("JKS"), Medium Cluster Any, Honoured
        "PEM, PKCS12 or JKS. Optional, because the node detects the format.";
}
