//! Warns of what changes for the clients of an older Kafka or of Amazon MSK, although no setting differs.

use goatq_protocol::ApiKey;
use goatq_protocol::message::describe_configs::DescribeConfigsResourceResult;
use goatq_rpc::mirror::RISK;
use goatq_security::sasl::iam;

use super::link::Link;
use super::safety::is_explicit;
use super::source::SourceMetadata;

const OLD_CLIENTS: &str = "the source serves clients from before Kafka 2.1, and goatQ refuses some of them; see \
    \"Old clients\" in docs/start/migration.md";
const ZOOKEEPER: &str =
    "the source uses ZooKeeper. Tools that read it, or take --zookeeper, will not find this cluster";
const OLD_TLS: &str = "the source accepts TLS 1.0 or 1.1, and goatQ needs 1.2 or later; check your oldest clients";
const IAM: &str = "the logins and rights of Amazon MSK's IAM do not move, not even a policy's Deny. Give each such \
    application a login with `goatq user create`, and its rights with `goatq acl create`";

/// `configs` are those of one broker, and empty if the source hides them.
pub(crate) fn warnings(link: &Link, source: &SourceMetadata, configs: &[DescribeConfigsResourceResult]) -> Vec<String> {
    let value = |name: &str| configs.iter().find(|it| it.name == name).and_then(|it| it.value.as_deref()).unwrap_or("");
    let has_tls = configs.iter().any(|config| is_explicit(config) && config.name.contains("ssl.keystore."));
    let has_old_tls = value("ssl.enabled.protocols").split(',').any(|it| ["TLSv1", "TLSv1.1"].contains(&it.trim()));
    let oldest_fetch = link.source.oldest_version(&source.origin, ApiKey::Fetch);
    let login = link.mirror.properties.iter().map(|it| (it.key.to_string(), it.value.to_string())).collect();
    let is_msk = source.brokers.values().any(|broker| iam::msk_region(&broker.host).is_some());
    let all = [
        (is_msk || iam::is_requested(&login), format!("{RISK}{IAM}")),
        (oldest_fetch.is_some_and(|version| version < 4), OLD_CLIENTS.to_owned()),
        (!value("zookeeper.connect").is_empty(), ZOOKEEPER.to_owned()),
        (has_tls && has_old_tls, OLD_TLS.to_owned()),
    ];
    all.into_iter().filter(|(applies, _)| *applies).map(|(_, warning)| warning).collect()
}
