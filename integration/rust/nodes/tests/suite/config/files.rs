//! File formats, unknown keys, config providers and the report of `config check`.

use super::Host;

fn properties(text: &str) -> Host {
    Host::new("").file("server", text)
}

#[test]
fn encodings_and_line_ends_give_the_same_settings() {
    for (name, line_end) in [("a.properties", "\r"), ("a.properties", "\r\n"), ("a.YAML", "\r"), ("a.yml", "\r\n")] {
        let text = "# Größe\nnode.id: 3\nbroker.rack: Süd\n".replace('\n', line_end);
        let latin1 = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let marked = format!("\u{feff}{text}");
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [latin1, utf16, marked.into_bytes(), text.into_bytes()] {
            Host::new("").file(name, content).accepts(name, &["node.id = 3 ", &format!("rack = Süd  ({name}:3)")]);
        }
    }
}

#[test]
fn utf32_and_unmarked_utf16_are_refused_with_the_remedy() {
    let utf16: Vec<u8> = "node.id: 3\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let utf32: Vec<u8> = "\u{feff}node.id: 3\n".chars().map(u32::from).flat_map(u32::to_le_bytes).collect();
    for name in ["a.properties", "a.yaml"] {
        for content in [&utf16, &utf32] {
            Host::new("").file(name, content).rejects(&format!("-c {name}"), &[name, "save it as UTF-8"]);
        }
    }
}

#[test]
fn yaml_strings_stay_as_written() {
    for word in ["no", "On", "1.10", "007", "0x1F", "1e3", "1_000"] {
        let text = format!("broker.rack: &a {word}\nlog: {{dirs: [*a, y], preallocate: yes}}\nnum.partitions: 0x10\n");
        let (rack, dirs) = (format!("rack = {word} "), format!("dirs = {word},y "));
        Host::new("").file("a.yaml", text).accepts("a.yaml", &[&rack, &dirs, "preallocate = true", "partitions = 16"]);
    }
    let broken = Host::new("").file("a.yaml", "ssl.key.password: meadow\nlisteners: [");
    assert!(!broken.rejects("-c a.yaml", &["not valid YAML"]).contains("meadow"));
}

#[test]
fn harmless_keys_warn_and_likely_mistakes_fail() {
    for line in [
        "confluent.license.topic=licenses",
        "my.plugin.setting=1",
        "inter.broker.protocol.version=3.7",
        "principal.builder.class=org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
        "max.request.size=5",
        "metric.reporters=org.apache.kafka.common.metrics.JmxReporter",
        "zookeeper.connect=localhost:1\nprocess.roles=broker,controller",
    ] {
        properties(line).accepts("server", &[&format!("warning: {}", line.split('=').next().unwrap())]);
    }
    for (line, cause) in [
        ("num.partitons=3", "did you mean num.partitions?"),
        ("Node.ID=3", "did you mean node.id?"),
        ("log.retention.days=30", "unknown key"),
        ("retention.ms=-1", "log.retention.ms"),
        ("KAFKA_NODE_ID=3", "environment variable"),
        ("log.dirs=C:\\users", "four hexadecimal digits"),
        ("principal.builder.class=a.B", "must be one of"),
        ("listener.name.a.plain.sasl.server.callback.handler.class=a.B", "must be one of"),
        ("create.topic.policy.class.name=a.B", "Java class"),
    ] {
        properties(line).rejects("-c server", &[cause]);
    }
    Host::new("KAFKA_CFG_LOG_RETENTON_HOURS=-1").rejects("", &["did you mean log.retention.hours?"]);
    Host::new("KAFKA_JMX_PORT=1 KAFKA_BROKERS=a kafka_node_id=3").accepts("", &["no JMX", "ignored", "upper case"]);
}

#[test]
fn zookeeper_mode_gets_one_message() {
    let file = properties("broker.id=0\nzookeeper.connect=localhost:1\nzookeeper.connection.timeout.ms=6000");
    assert_eq!(file.rejects("-c server", &["Remove the zookeeper.* settings"]).lines().count(), 1);
}

#[test]
fn all_errors_are_reported_once() {
    let text = "num.partitions=0\nlog.dris=a\nlisteners=A:1\nbalancer.drain=x\nlog.roll.ms=0\n\
                inter.broker.listener.name=A";
    let report = properties(text).rejects("-c server", &["server:1", "server:2", "server:3", "server:4", "server:5"]);
    assert_eq!(report.lines().count(), 6, "{report}");
}

#[test]
fn check_finds_what_would_stop_the_node_on_this_host() {
    let plain = "listeners=PLAINTEXT://127.0.0.1:0";
    for (text, cause) in [
        (format!("{plain}\nprocess.roles=broker\ncontroller.quorum.voters=2@localhost:1"), "must be set in a multi"),
        (format!("{plain}\nlog.dirs=kafka"), "docs/start/migration.md"),
        ("listeners=SSL://127.0.0.1:0\nssl.keystore.location=absent.p12".to_owned(), "absent.p12"),
        (
            "listeners=SASL_PLAINTEXT://127.0.0.1:0\njava.security.auth.login.config=absent.conf".to_owned(),
            "absent.conf",
        ),
    ] {
        let host =
            properties(&text).file("kafka/meta.properties", "version=0\nbroker.id=7").file("kafka/t-0/0.log", "");
        host.accepts("--offline server", &[]);
        host.rejects("-c server", &[cause]);
    }
}

#[test]
fn providers_resolve_before_validation() {
    let text = "config.providers=env\nconfig.providers.env.class=EnvVarConfigProvider\nnode.id=${env:GOATQ_MY_ID}";
    Host::new("GOATQ_MY_ID=7").file("server", text).accepts("server --set broker.id=7", &["node.id = [hidden]"]);
    properties(text).rejects("-c server", &["node.id (server:3): cannot resolve ${env:GOATQ_MY_ID}"]);
}

#[test]
fn a_check_beside_a_running_node_accepts_only_that_nodes_configuration() {
    let node = goatq_integration::node::Node::start(&[]).unwrap();
    let host = Host::new("");
    let args = format!("--set log.dirs={}", node.data().display());
    host.accepts(&args, &["ok: "]);
    host.run(&format!("config check {args} --set node.id=7"), false, &["belongs to node"]);
}
