//! Tests spanning the key table, validation, layers and typed views.

mod effect;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use goatq_metadata::decide::ConfigValidator;
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_storage::config::LogConfig;

use super::key::Kind;
use super::layers::{Dynamic, Source};
use super::machine::Machine;
use super::settings::{Entry, Origin};
use super::{LiveConfig, Settings, TopicConfig, check, table, validator};

fn entries(pairs: &[(&str, &str)]) -> Vec<Entry> {
    let entry = |(name, value): &(&str, &str)| Entry {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
        origin: Origin::CommandLine,
    };
    pairs.iter().map(entry).collect()
}

fn live(pairs: &[(&str, &str)]) -> Result<LiveConfig, String> {
    let settings = Settings::new(entries(pairs)).map_err(|error| error.to_string())?;
    LiveConfig::new(settings, Machine::default()).map_err(|error| error.to_string())
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn tables_are_sorted_and_defaults_are_valid() {
    let broker: Vec<_> = table::broker_keys().collect();
    let names: BTreeSet<_> = broker.iter().map(|key| key.name).collect();
    assert_eq!(names.len(), broker.len(), "duplicate key");
    for key in &broker {
        assert_eq!(table::broker_key(key.name), Some(*key), "{} is out of order", key.name);
    }
    let topic: Vec<_> = table::topic_keys().collect();
    assert!(topic.is_sorted_by(|a, b| a.name < b.name));
    let group: Vec<_> = table::group_keys().collect();
    assert!(group.is_sorted_by(|a, b| a.name < b.name));
    let by_name: Vec<_> = topic.iter().chain(&group).collect();
    for key in broker.iter().chain(by_name.iter().copied()) {
        if let Some(default) = key.default.filter(|default| !default.is_empty()) {
            assert_eq!(check::check(key, default), Ok(()), "{}", key.name);
            assert!(check::is_default(key, default));
        }
        assert!(key.doc.ends_with('.') && key.doc.len() > 20, "{}", key.name);
    }
}

#[test]
fn explicit_timeouts_turn_silence_detection_off() {
    let silence = |pairs: &[(&str, &str)]| {
        live(pairs)
            .unwrap()
            .current()
            .quorum
            .silence
            .map(|config| (config.timeout.as_millis(), config.fences, config.elects))
    };
    let (session, election) =
        (("broker.session.timeout.ms", "9000"), ("controller.quorum.election.timeout.ms", "1000"));
    assert_eq!(silence(&[]), Some((1250, true, true)));
    assert_eq!(silence(&[session]), Some((1250, false, true)));
    assert_eq!(silence(&[("broker.heartbeat.interval.ms", "3000")]), Some((1250, false, true)));
    assert_eq!(silence(&[election]), Some((1250, true, false)));
    assert_eq!(silence(&[("controller.quorum.fetch.timeout.ms", "5000")]), Some((1250, true, false)));
    assert_eq!(silence(&[session, election]), Some((1250, false, false)));
    assert_eq!(silence(&[session, election, ("node.silence.timeout.ms", "700")]), Some((700, true, true)));
    assert_eq!(silence(&[("node.silence.timeout.ms", "0")]), None);
}

#[test]
fn cluster_wide_keys_cannot_be_set_per_broker() {
    let validator = validator::TableValidator::new(Arc::new(live(&[]).unwrap()));
    let set = |resource, name| {
        let value = if name == "log.durability" { "page-cache" } else { "2" };
        validator.validate(&resource, &map(&[(name, value)]), &[name]).is_ok()
    };
    for name in validator::CLUSTER_WIDE_ONLY {
        assert!(set(ConfigResource::all_brokers(), name) && !set(ConfigResource::broker(1), name), "{name}");
    }
    assert!(set(ConfigResource::broker(1), "max.connections"));
}

#[test]
fn empty_value_does_not_mask_synonyms() {
    let live = live(&[("log.retention.hours", "-1"), ("log.retention.ms", "5"), ("log.retention.ms", "")]).unwrap();
    assert_eq!(live.topic(None).log.retention_ms, -1);
}

#[test]
fn topic_synonyms_are_broker_keys() {
    for key in table::topic_keys() {
        for (synonym, factor) in table::topic_synonyms(key.name) {
            let synonym = table::broker_key(synonym).expect("a broker key");
            assert_eq!(synonym.status, key.status, "{}", key.name);
            assert!(*factor == 1 || key.kind == Kind::Long);
        }
    }
}

/// Topic defaults are inherited from the broker defaults and match Kafka's.
#[test]
fn topic_defaults_match_kafka() {
    let live = live(&[]).unwrap();
    for key in table::topic_keys() {
        let inherited = live.with_layers(|layers| layers.topic_default(key).map(|text| text.into_owned()));
        let own = key.default.map(str::to_owned);
        assert_eq!(inherited, own, "{}", key.name);
    }
    let topic = live.topic(None);
    let never = u64::try_from(i64::MAX).unwrap();
    assert_eq!(topic.log, LogConfig { flush_messages: never, ..LogConfig::default() });
    assert_eq!((topic.max_message_bytes, topic.timestamp_after_max_ms), (1_048_588, 3_600_000));
}

#[test]
fn validates_individual_entries() {
    let cases = [
        ("num.partitions", "3", Ok(0)),
        ("num.partitions", " 3 ", Ok(0)),
        ("num.partitions", "0", Err("Invalid value 0 for configuration num.partitions: Value must be at least 1")),
        ("num.partitions", "x", Err("Invalid value x for configuration num.partitions: Not a number of type INT")),
        ("num.partitions", "3000000000", Err("Not a number of type INT")),
        ("num.partition", "3", Err("unknown key; did you mean num.partitions?")),
        ("nonsense.xyz", "3", Err("unknown key; `goatq config explain` lists all keys")),
        (
            "retention.ms",
            "3",
            Err("a topic config, not a broker config; its default for all topics is log.retention.ms"),
        ),
        ("zookeeper.connect", "h:2181", Err("not supported. There is no ZooKeeper")),
        ("listener.name.internal.max.connections", "x", Err("Not a number")),
        ("auto.create.topics.enable", "FALSE", Ok(0)),
        ("auto.create.topics.enable", "no", Err("Expected value to be either true or false")),
        ("compression.type", "zip", Err("String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer")),
        ("compression.gzip.level", "-1", Ok(0)),
        ("compression.gzip.level", "0", Err("Value must be at least 1")),
        ("compression.zstd.level", "23", Err("Value must be no more than 22")),
        ("log.cleanup.policy", "compact , delete", Ok(0)),
        ("log.cleanup.policy", "", Ok(0)),
        ("log.cleanup.policy", "compact,purge", Err("String must be one of: compact, delete")),
        ("log.cleaner.min.cleanable.ratio", "1.5", Err("Value must be no more than 1")),
        ("log.durability", "maybe", Err("String must be one of: fsync, fsync-majority, page-cache")),
        // Keys with no effect are accepted with a warning.
        ("num.io.threads", "8", Ok(0)),
        ("num.io.threads", "16", Ok(1)),
        ("num.io.threads", "0", Err("Value must be at least 1")),
        ("transaction.state.log.replication.factor", "1", Ok(0)),
        ("group.share.max.size", "300", Ok(0)),
        ("group.streams.num.warmup.replicas", "3", Ok(1)),
        // Values that request unsupported behaviour are rejected.
        ("authorizer.class.name", "", Ok(0)),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer", Ok(0)),
        ("authorizer.class.name", "my.Authorizer", Err("String must be one of")),
        ("sasl.enabled.mechanisms", "DIGEST-MD5", Err("String must be one of: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512")),
        ("ssl.client.auth", "always", Err("must be one of")),
        ("remote.log.storage.manager.class.name", "org.example.Plugin", Ok(1)),
        ("create.topic.policy.class.name", "a.B", Err("Names a Java class")),
    ];
    for (name, value, expected) in cases {
        let found = Settings::new(entries(&[(name, value)]));
        match (&found, expected) {
            (Ok(settings), Ok(warnings)) => assert_eq!(settings.warnings().len(), warnings, "{name}={value}"),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{name}={value}: {error}"),
            _ => panic!("{name}={value}: {found:?}"),
        }
    }
}

#[test]
fn reports_all_errors_with_their_origins() {
    let mut list = entries(&[("a.b", "1"), ("num.partitions", "0")]);
    list[1].origin = Origin::File("server.properties".into(), 7);
    let text = Settings::new(list).unwrap_err().to_string();
    let lines: Vec<_> = text.lines().collect();
    assert!(lines[0].starts_with("a.b (--set): unknown key"));
    assert!(lines[1].starts_with("num.partitions (server.properties:7): Invalid value 0"));
}

/// A set of settings, and either success or a fragment of the expected error.
type Case<'a> = (&'a [(&'a str, &'a str)], Result<(), &'a str>);

fn check_cases(cases: &[Case<'_>]) {
    for (pairs, expected) in cases {
        let found = live(pairs).map(drop);
        match (&found, expected) {
            (Ok(()), Ok(())) => {}
            (Err(error), Err(part)) => assert!(error.contains(part), "{pairs:?}: {error}"),
            _ => panic!("{pairs:?}: {found:?}"),
        }
    }
}

#[test]
fn validates_cross_key_constraints() {
    let cases: &[Case<'_>] = &[
        (&[], Ok(())),
        (&[("listeners", "PLAINTEXT://:9092")], Err("can be reached from other machines")),
        (&[("listeners", "PLAINTEXT://:9092"), ("allow.insecure.listeners", "true")], Ok(())),
        (
            &[("listeners", "PLAINTEXT://0.0.0.0:9092"), ("allow.insecure.listeners", "true")],
            Err("advertised.listeners"),
        ),
        (&[("listeners", "IN://127.0.0.1:9092")], Err("no security protocol is defined for listener IN")),
        (
            &[
                ("listeners", "IN://127.0.0.1:1,OUT://127.0.0.1:2"),
                ("listener.security.protocol.map", "IN:PLAINTEXT,OUT:PLAINTEXT"),
                ("inter.broker.listener.name", "in"),
            ],
            Ok(()),
        ),
        (&[("listeners", "PLAINTEXT://127.0.0.1:1,PLAINTEXT://[::1]:2")], Err("a unique name")),
        (
            &[
                ("listeners", "A://127.0.0.1:1,B://127.0.0.1:1"),
                ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT"),
            ],
            Err("a unique port, but 1 is used twice"),
        ),
        (&[("listeners", "CONTROLLER://127.0.0.1:9093")], Err("at least one non-controller listener")),
        (&[("listeners", "PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2")], Ok(())),
        (&[("listeners", "PLAINTEXT://127.0.0.1:1,CONTROLLER://:2")], Err("can be reached from other machines")),
        (&[("listeners", "PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:1")], Err("1 is used twice")),
        (&[("inter.broker.listener.name", "X")], Err("X is not defined in listeners")),
        (
            &[("advertised.listeners", "PLAINTEXT://0.0.0.0:1")],
            Err("a wildcard address, which clients cannot connect to"),
        ),
        (&[("security.inter.broker.protocol", "SASL_SSL")], Err("does not use SASL_SSL")),
        (&[("process.roles", "controller,broker"), ("node.id", "7"), ("broker.id", "7")], Ok(())),
        (&[("node.id", "7"), ("broker.id", "8")], Err("differs from node.id (7)")),
        (&[("controller.quorum.voters", "1@localhost:9093")], Ok(())),
        (&[("controller.quorum.bootstrap.servers", "localhost:2"), LISTENERS], Ok(())),
        (&[("log.retention.hours", "0")], Err("must be -1 or above 0")),
        (&[("log.cleaner.threads", "200")], Err("more than 1 MiB for each")),
        (&[("group.min.session.timeout.ms", "5"), ("group.max.session.timeout.ms", "4")], Err("at least group.min")),
        (&[("offsets.topic.compression.codec", "5")], Err("must be 0 (none)")),
        (&[("queued.max.request.bytes", "5")], Err("at least socket.request.max.bytes")),
        (&[("http.listener", "")], Ok(())),
        (&[("http.listener", "nowhere")], Err("is not host:port")),
        (&[("schema.registry.listener", "http://localhost:8081")], Err("is not host:port")),
        (&[("http.listener", "127.0.0.1: 9644")], Err("is not host:port")),
        (&[("sqs.listener", "9324")], Err("is not host:port")),
        (&[("sqs.listener", "0.0.0.0:9324")], Err("read and delete the messages of all queues")),
        (&[("sqs.listener", "127.0.0.1:9324"), ("sqs.account.id", "123456789012")], Ok(())),
        (&[("sqs.account.id", "1234")], Err("is not 12 digits")),
        (&[("schema.registry.listener", "[::1]:8081")], Ok(())),
        (&[("schema.registry.listener", "0.0.0.0:8081")], Err("change and delete all schemas")),
        (&[("schema.registry.listener", "0.0.0.0:8081"), ("allow.insecure.listeners", "true")], Ok(())),
        (&[("cluster.id", "short")], Ok(())),
        (&[("log.dirs", "/a, /b")], Ok(())),
    ];
    check_cases(cases);
}

#[test]
fn validates_listener_security() {
    const KEYSTORE: (&str, &str) = ("ssl.keystore.location", "/k.pem");
    const PEM: (&str, &str) = ("ssl.keystore.type", "PEM");
    const AUTHORIZER: (&str, &str) =
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    const PLAIN: (&str, &str) = ("sasl.enabled.mechanisms", "PLAIN");
    const ADA: (&str, &str) = ("sasl.jaas.config", "PlainLoginModule required user_ada=\"secret\";");
    let cases: &[Case<'_>] = &[
        (&[("listeners", "SSL://127.0.0.1:1")], Err("must name a file")),
        (&[("listeners", "SSL://10.0.0.1:1"), KEYSTORE, ("ssl.client.auth", "required")], Ok(())),
        (&[("listeners", "SSL://127.0.0.1:1"), KEYSTORE, PEM], Ok(())),
        (&[("listeners", "SSL://10.0.0.1:1"), KEYSTORE, PEM], Err("can be reached from other machines")),
        (&[("listeners", "SASL_SSL://10.0.0.1:1"), KEYSTORE, PEM], Ok(())),
        (&[("listeners", "SASL_PLAINTEXT://10.0.0.1:1")], Ok(())),
        (&[("listeners", "SASL_PLAINTEXT://127.0.0.1:1"), PLAIN], Err("with users")),
        (&[("listeners", "SASL_PLAINTEXT://127.0.0.1:1"), PLAIN, ADA], Ok(())),
        (&[("listeners", "SASL_PLAINTEXT://10.0.0.1:1"), PLAIN, ADA], Err("sends passwords unencrypted")),
        (&[("sasl.jaas.config", "LdapLoginModule required secret=\"x\";")], Err("LdapLoginModule is not supported")),
        (&[("sasl.jaas.config", "ScramLoginModule required username=ada;")], Err("password is missing")),
        (
            &[("listeners", "SASL_PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2"), THREE_VOTERS, ("node.id", "1")],
            Ok(()),
        ),
        (&[AUTHORIZER, ("super.users", "User:ada")], Ok(())),
        (&[AUTHORIZER, ("super.users", "User:ada"), LISTENERS], Ok(())),
        (&[AUTHORIZER, ("super.users", "User:ada; User:ANONYMOUS"), LISTENERS], Ok(())),
    ];
    check_cases(cases);
    let message =
        live(&[("sasl.jaas.config", "ScramLoginModule required username=\"ada\" password=\"secret")]).unwrap_err();
    assert!(!message.contains("secret"), "{message}");
}

/// A listener for clients and one for controllers.
const LISTENERS: (&str, &str) = ("listeners", "PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2");
const THREE_VOTERS: (&str, &str) = ("controller.quorum.voters", "1@a:2,2@b:2,3@c:2");

#[test]
fn validates_roles_against_voters() {
    let broker = ("process.roles", "broker");
    let controller = ("process.roles", "controller");
    let only_controllers = ("listeners", "CONTROLLER://127.0.0.1:2");
    let servers = ("controller.quorum.bootstrap.servers", "a:2,b:2");
    let cases: &[Case<'_>] = &[
        (&[THREE_VOTERS, LISTENERS], Ok(())),
        (&[THREE_VOTERS], Err("the other controllers connect to it")),
        (&[("controller.quorum.voters", "1@a:2,2@b:2"), LISTENERS], Ok(())),
        (&[("controller.quorum.voters", "1@a:2,1@b:2"), LISTENERS], Err("node 1 is listed twice")),
        (&[("controller.quorum.voters", "a:2"), LISTENERS], Err("is not id@host:port")),
        (&[THREE_VOTERS, LISTENERS, ("node.id", "4")], Err("must include this node (4)")),
        (&[servers, LISTENERS], Ok(())),
        (&[servers], Err("the other controllers connect to it")),
        (&[THREE_VOTERS, broker], Err("includes this node (1), but process.roles does not include controller")),
        (&[THREE_VOTERS, broker, ("node.id", "4")], Ok(())),
        (&[broker, servers], Ok(())),
        (&[broker], Err("must be set on a broker-only node")),
        (&[broker, servers, LISTENERS], Err("controller.listener.names on a broker-only node")),
        (&[controller, only_controllers], Ok(())),
        (&[controller, only_controllers, THREE_VOTERS], Ok(())),
        (&[controller, LISTENERS], Err("must all be in controller.listener.names")),
        (&[controller], Err("on a controller-only node")),
        (&[("process.roles", "")], Err("process.roles")),
        (&[("process.roles", "zookeeper")], Err("must be one of")),
        (&[("broker.session.timeout.ms", "3000")], Err("twice broker.heartbeat.interval.ms")),
        (&[("controller.quorum.auto.join.enable", "true")], Ok(())),
        (&[servers, broker, ("controller.quorum.auto.join.enable", "true")], Err("requires the controller role")),
    ];
    check_cases(cases);
    let sole_voter = |pairs: &[(&str, &str)]| live(pairs).unwrap().current().quorum.is_sole_voter(1);
    assert!(sole_voter(&[]) && sole_voter(&[LISTENERS, ("controller.quorum.voters", "1@a:2")]));
    assert!(sole_voter(&[LISTENERS, ("controller.quorum.voters", "1@a:2"), (servers.0, "a:2")]));
    assert!(!sole_voter(&[LISTENERS, THREE_VOTERS]) && !sole_voter(&[broker, servers]));

    let peers = |pairs: &[(&str, &str)]| live(pairs).unwrap().current().quorum.peers();
    assert_eq!((peers(&[]), peers(&[LISTENERS, THREE_VOTERS]), peers(&[LISTENERS, servers])), (1, 3, 3));
    assert_eq!(peers(&[broker, servers]), 0, "a broker-only node does not count controllers as peers");
}

#[test]
fn views_combine_settings_defaults_and_host_properties() {
    let config = live(&[]).unwrap().current();
    assert_eq!(config.network.listeners[0].to_string(), "PLAINTEXT://127.0.0.1:9092");
    assert_eq!((config.network.threads, config.network.request_memory_bytes), (2, 1_431_655_765));
    assert_eq!(config.network.max_connections, 1000 / 100 * 75);
    assert_eq!(config.log.dirs, [std::path::PathBuf::from("goatq-data")]);
    assert_eq!((config.topics.default_replication_factor, config.offsets.replication_factor), (None, None));
    assert!(config.topics.auto_create);
    let factor = [("offsets.topic.replication.factor", "2")];
    assert_eq!(live(&factor).unwrap().current().offsets.replication_factor, Some(2));

    let open = [("listeners", "PLAINTEXT://:9092"), ("allow.insecure.listeners", "true")];
    let config = live(&open).unwrap().current();
    assert!(!config.topics.auto_create, "auto-creation defaults to off on exposed listeners");
    assert_eq!(config.network.advertised["PLAINTEXT"].to_string(), "PLAINTEXT://localhost:9092");

    let explicit = [open[0], open[1], ("auto.create.topics.enable", "true"), ("connections.max.idle.ms", "-1")];
    let config = live(&explicit).unwrap().current();
    assert!(config.topics.auto_create);
    assert!(config.network.idle_timeout > std::time::Duration::from_secs(86_400));

    let rack = |value| live(&[("broker.rack", value)]).unwrap().current().identity.rack.clone();
    assert_eq!((rack("a").as_deref(), rack("")), (Some("a"), None));
}

#[test]
fn layer_precedence_and_reported_synonyms() {
    let live = live(&[("log.retention.hours", "2"), ("num.partitions", "3")]).unwrap();
    let dynamic = Dynamic {
        cluster: map(&[("log.segment.bytes", "2000000"), ("message.max.bytes", "5")]),
        broker: map(&[("log.segment.bytes", "3000000")]),
    };
    live.apply(dynamic).unwrap();
    let shown = |name: &str| -> Vec<(String, Source)> {
        let key = table::broker_key(name).unwrap();
        live.with_layers(|layers| {
            layers.synonyms(key).into_iter().map(|l| (format!("{}={}", l.name, l.value), l.source)).collect()
        })
    };
    let segment = |value: &str, source| (format!("log.segment.bytes={value}"), source);
    assert_eq!(
        shown("log.segment.bytes"),
        [
            segment("3000000", Source::DynamicBroker),
            segment("2000000", Source::DynamicDefault),
            segment("1073741824", Source::Default)
        ]
    );
    assert_eq!(shown("log.retention.ms"), []);
    let hours = |value: &str, source| (format!("log.retention.hours={value}"), source);
    assert_eq!(shown("log.retention.hours"), [hours("2", Source::Static), hours("168", Source::Default)]);

    let topic = live.topic(Some(&map(&[("segment.bytes", "4000000"), ("cleanup.policy", "compact")])));
    assert_eq!(topic.log.segment_bytes, 4_000_000);
    assert!(topic.compact && !topic.delete);
    assert_eq!(topic.max_message_bytes, 5);
    assert_eq!(topic.log.retention_ms, 2 * 3_600_000);
    let plain = live.topic(None);
    assert_eq!(plain.log.segment_bytes, 3_000_000);
}

#[test]
fn converts_time_units_and_ignores_invalid_overrides() {
    let cases = [
        (&[("log.retention.hours", "-1")][..], -1),
        (&[("log.retention.minutes", "5"), ("log.retention.hours", "9")][..], 300_000),
        (&[("log.retention.ms", "7"), ("log.retention.minutes", "5")][..], 7),
    ];
    for (pairs, expected) in cases {
        let live = live(pairs).unwrap();
        let topic: TopicConfig = (*live.topic(None)).clone();
        assert_eq!(topic.log.retention_ms, expected, "{pairs:?}");
    }
    let live = live(&[]).unwrap();
    let odd = live.topic(Some(&map(&[("segment.bytes", "many"), ("no.such.key", "1")])));
    assert_eq!(*odd, *live.topic(None));
}

#[test]
fn a_dynamic_change_that_breaks_a_rule_is_not_applied() {
    let live = live(&[]).unwrap();
    let before = live.current();
    let bad = Dynamic { cluster: map(&[("log.cleaner.threads", "500")]), broker: BTreeMap::new() };
    assert!(live.check(&bad).is_err());
    assert!(live.apply(bad).is_err());
    assert_eq!(*live.current(), *before);
}

#[test]
fn group_overrides_respect_broker_bounds() {
    let broker = [("group.share.max.session.timeout.ms", "50000"), ("group.share.heartbeat.interval.ms", "6000")];
    let live = Arc::new(live(&broker).unwrap());
    let validator = validator::TableValidator::new(live.clone());
    let group = ConfigResource { kind: ConfigKind::Group, name: "g".into() };
    let set = |name, value| validator.validate(&group, &map(&[(name, value)]), &[name]).map_err(|refused| refused.0);
    let cases = [
        ("share.session.timeout.ms", "50000", ""),
        ("share.session.timeout.ms", "50001", "less than or equal to group.share.max.session.timeout.ms"),
        ("share.session.timeout.ms", "44999", "greater than or equal to group.share.min.session.timeout.ms"),
        ("consumer.heartbeat.interval.ms", "15001", "less than or equal to group.consumer.max.heartbeat.interval.ms"),
        ("share.auto.offset.reset", "by_duration:PT1H", ""),
        ("share.auto.offset.reset", "by_duration:p7d", ""),
        ("share.auto.offset.reset", "by_duration:1h", "share.auto.offset.reset"),
        ("streams.num.standby.replicas", "3", "group.streams.max.standby.replicas"),
        ("retention.ms", "1", "Unknown group config name: retention.ms"),
    ];
    for (name, value, expected_error) in cases {
        match set(name, value) {
            Ok(()) => assert!(expected_error.is_empty(), "{name}={value} should have been rejected"),
            Err(error) => {
                assert!(!expected_error.is_empty() && error.contains(expected_error), "{name}={value}: {error}")
            }
        }
    }
    // The bounds may have changed since the override was stored.
    let own = map(&[("share.session.timeout.ms", "60000"), ("share.delivery.count.limit", "many")]);
    let (plain, own) = (live.group(None), live.group(Some(&own)));
    assert_eq!((plain.sharers.heartbeat_interval_ms, plain.sharers.session_timeout.as_secs()), (6_000, 45));
    assert_eq!((own.sharers.session_timeout.as_secs(), own.share.max_deliveries), (50, 5));
}

#[test]
fn an_unusable_dynamic_config_affects_only_itself() {
    const PASSWORD: &str = "listener.name.ssl.ssl.keystore.password";
    let live = Arc::new(live(&[]).unwrap());
    live.apply_usable(Dynamic { cluster: map(&[("log.roll.ms", "5000")]), ..Dynamic::default() });
    let cluster = map(&[
        ("log.retention.ms", "77"),
        ("log.roll.ms", "0"),
        ("max.connections.per.ip", "0"),
        ("max.connections.per.ip.overrides", "127.0.0.1:5"),
    ]);
    let broker = map(&[(PASSWORD, "goatq-encrypted:1:lost"), ("log.retention.bytes", "88")]);
    live.apply_usable(Dynamic { cluster, broker: broker.clone() });
    assert_eq!(Vec::from_iter(live.unusable().into_keys()), [PASSWORD, "log.roll.ms"]);
    let log = &live.topic(None).log;
    assert_eq!((log.retention_ms, log.retention_bytes, log.segment_ms), (77, 88, 5000));
    assert_eq!(live.current().network.max_connections_per_ip, 0);

    let validator = validator::TableValidator::new(live.clone());
    validator.validate(&ConfigResource::broker(1), &broker, &["log.retention.bytes"]).unwrap();
    validator.validate(&ConfigResource::broker(1), &broker, &[PASSWORD]).unwrap_err();
    live.apply_usable(Dynamic::default());
    assert!(live.unusable().is_empty());
}

#[test]
fn unknown_retention_deletes_nothing() {
    let live = live(&[("log.retention.bytes", "9")]).unwrap();
    let limits = |overrides: &[(&str, &str)]| {
        let log = &live.topic(Some(&map(overrides))).log;
        (log.retention_ms, log.retention_bytes, log.min_compaction_lag_ms)
    };
    for key in ["retention.ms", "retention.bytes", "cleanup.policy", "min.compaction.lag.ms"] {
        assert_eq!(limits(&[(key, "forever")]), (-1, -1, i64::MAX), "{key}");
    }
    let cluster = map(&[("log.retention.ms", "forever"), ("deleted.topic.retention.ms", "forever")]);
    live.apply_usable(Dynamic { cluster, ..Dynamic::default() });
    assert_eq!(limits(&[]), (-1, -1, i64::MAX));
    assert_eq!(limits(&[("retention.ms", "5")]), (5, 9, 0));
    assert_eq!(live.deleted_topic_retention_ms(&goatq_metadata::image::MetadataImage::default()), i64::MAX);
}
