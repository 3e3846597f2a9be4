//! The conventions of the Apache, Confluent and Bitnami images.

use std::process::{Child, Stdio};

use goatq_integration::cluster::metadata;
use goatq_integration::node::{Node, free_ports};

use super::Host;

const IMAGE: &str = "--offline --image-defaults=.";

#[test]
fn image_defaults_rank_below_every_setting() {
    Host::new("").accepts(IMAGE, &["PLAINTEXT://0.0.0.0:9092", "PLAINTEXT://localhost:9092", "./var/lib/goatq/data"]);
    let variables = "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092 KAFKA_CONTROLLER_QUORUM_VOTERS=0@:29093
        KAFKA_BROKER_ID=0 KAFKA_NUM_PARTITIONS=2 KAFKA_CFG_NUM_PARTITIONS=3";
    let host = Host::new(variables).file("mnt/shared/config/server.properties", "log.dir=mine\nhttp.listener=");
    let listeners = "\nlisteners = PLAINTEXT://0.0.0.0:29092,CONTROLLER://:29093 ";
    let text = host.accepts(IMAGE, &[listeners, "partitions = 3", "topics.enable = true", "cluster.id = 5L6g"]);
    assert!(!text.contains("log.dirs") && !text.contains("9644"), "{text}");
}

#[test]
fn the_image_for_kafka_takes_what_kafka_ignores() {
    let variables = "KAFKA_SSL_ENABLED_MECHANISMS=PLAIN KAFKA_LISTENER_NAME_PLAINTEXT_SASL_MECHANISM=PLAIN";
    let host = Host::new(variables).file("etc/kafka/docker/run", "");
    host.accepts(IMAGE, &["Kafka has no such key either", "It is a client config", "topics.enable = true"]);
}

#[test]
fn data_goes_to_the_mounted_volume_and_is_never_abandoned() {
    const META: &str = "version=1\nnode.id=1\ncluster.id=old";
    for (mount, dir) in [("/bitnami", "bitnami/kafka"), ("/var/lib/kafka/data", "lib/kafka"), ("/tmp", "lib/goatq")] {
        let host = Host::new("CLUSTER_ID=new").file("proc/self/mounts", format!("a / overlay rw\nb {mount} ext4 rw"));
        host.accepts(IMAGE, &[&format!("{dir}/data "), "cluster.id = new"]);
        let host = host.file("var/lib/goatq/data/meta.properties", META);
        host.accepts(IMAGE, &["lib/goatq/data ", "already belong to cluster old"]);
        host.rejects("--image-defaults=. --set log.dirs=empty", &["would start empty"]);
    }
}

#[test]
fn key_stores_are_found_where_the_images_keep_them() {
    let apache = Host::new("KAFKA_SSL_KEYSTORE_FILENAME=a.jks KAFKA_SSL_KEYSTORE_CREDENTIALS=word");
    apache.rejects("--image-defaults=.", &["KAFKA_SSL_KEYSTORE_CREDENTIALS: cannot read"]);
    let apache = apache.file("etc/kafka/secrets/word", "meadow\n");
    let text = apache.accepts(IMAGE, &["location = ./etc/kafka/secrets/a.jks", "ssl.keystore.password = [hidden]"]);
    assert!(!text.contains("warning"), "{text}");
    Host::new("KAFKA_CFG_LISTENERS=SSL://:9092 KAFKA_CERTIFICATE_PASSWORD=meadow")
        .file("opt/bitnami/kafka/config/certs/kafka.keystore.jks", "")
        .file("bitnami/kafka/config/certs/kafka.truststore.jks", "")
        .accepts(IMAGE, &["keystore.jks", "truststore.jks", "ssl.client.auth = required", "ssl.truststore.password"]);
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Starts a node with the listener `SASL_HOST`, and logs in with each mechanism, user and password.
fn assert_logins(host: &Host, logins: &[(&str, &str, &str)]) {
    let ports = free_ports(2).unwrap();
    let args = format!(
        "serve --set http.listener= --set listeners=PLAINTEXT://127.0.0.1:{},SASL_HOST://127.0.0.1:{} \
         --set listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_HOST:SASL_PLAINTEXT",
        ports[0], ports[1]
    );
    let _node = Running(host.goatq(&args).env("GOATQ_LOG", "warn").stdout(Stdio::null()).spawn().unwrap());
    for (mechanism, user, password) in logins {
        let command = format!(
            "topic list --wait 60s -b 127.0.0.1:{} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism={mechanism} \
             -X sasl.username={user} -X sasl.password={password}",
            ports[1]
        );
        Host::new("").run(&command, true, &[]);
    }
}

#[test]
fn bitnami_users_can_log_in() {
    let host = Host::new("KAFKA_CFG_NODE_ID=0 KAFKA_CLIENT_USERS=app,etl@east KAFKA_CLIENT_PASSWORDS_FILE=words");
    let logins = [("PLAIN", "app", "a\"b\\"), ("SCRAM-SHA-256", "app", "a\"b\\"), ("SCRAM-SHA-512", "etl@east", "c")];
    assert_logins(&host.file("words", "a\"b\\,c\n"), &logins);
    let node = "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=INTERNAL:SASL_PLAINTEXT KAFKA_CLIENT_PASSWORDS=a
        KAFKA_CFG_ADVERTISED_LISTENERS=INTERNAL://:9092 KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@localhost:1";
    Host::new(node).accepts(IMAGE, &["listener.name.internal.plain.sasl.jaas.config = [hidden]"]);
    Host::new(&format!("{node},2@localhost:2")).rejects("--image-defaults=.", &["KAFKA_INTER_BROKER_PASSWORD: must"]);
    Host::new("KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://127.0.0.1:0").rejects("", &["no default password"]);
}

#[test]
fn jaas_comes_from_listener_variables_or_kafka_opts() {
    let mut host = Host::new("KAFKA_SASL_ENABLED_MECHANISMS=PLAIN");
    let entry = "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  user_app=\"meadow\";\n";
    host.variables.push(("KAFKA_LISTENER_NAME_SASL_HOST_PLAIN_SASL_JAAS_CONFIG".to_owned(), entry.to_owned()));
    assert_logins(&host, &[("PLAIN", "app", "meadow")]);
    let host = Host::new("KAFKA_SASL_ENABLED_MECHANISMS=PLAIN KAFKA_OPTS=-Djava.security.auth.login.config=jaas");
    let host = host.file("jaas", format!("KafkaServer {{ {} }};", entry.replace('\\', "")));
    assert_logins(&host, &[("PLAIN", "app", "meadow")]);
}

#[test]
fn any_cluster_id_and_an_empty_advertised_host_survive_a_restart() {
    for id in ["MkU3OEVBNTcwNTJENDM2Qk", "my cluster: Süd=1"] {
        let settings = [&*format!("cluster.id={id}"), "advertised.listeners=PLAINTEXT://:1", "broker.id=0"];
        let mut node = Node::start(&settings).unwrap();
        metadata(&node).unwrap();
        node.kill().unwrap();
        node.restart().unwrap();
        let response = metadata(&node).unwrap();
        let host_name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
        assert_eq!(response.cluster_id.as_deref(), Some(id));
        assert_eq!((response.brokers[0].node_id, &*response.brokers[0].host), (0, host_name.trim()));
    }
}
