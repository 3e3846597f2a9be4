//! The variables of the Bitnami image that are not config keys: users, certificates and initial controllers.
//!
//! Bitnami's default user names apply. Its default password is public, so it does not.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rand::TryRng;
use rand::rngs::SysRng;

use super::{Sources, from_image, from_variable};
use crate::check::list_items;

/// The directories in which the image looks for mounted files, in order.
pub(super) const CONFIG_DIRS: [&str; 2] = ["bitnami/kafka/config", "opt/bitnami/kafka/config"];

const JAAS_FILE: &str = "java.security.auth.login.config";

/// A user name and its password.
type User = (String, String);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Client,
    InterBroker,
    Controller,
}

/// Returns the JAAS entry with which a node logs in as `login` and accepts `users`.
fn jaas_entry(module: &str, login: Option<&User>, users: &[User]) -> String {
    let quote = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut entry = format!("org.apache.kafka.common.security.{module} required");
    if let Some((name, password)) = login {
        entry += &format!(" username={} password={}", quote(name), quote(password));
    }
    for (name, password) in users.iter().chain(login) {
        entry += &format!(" {}={}", quote(&format!("user_{name}")), quote(password));
    }
    entry + ";"
}

impl Sources {
    /// Returns the content of the file that `VARIABLE_FILE` names, or else the variable's value.
    pub(super) fn variable_or_file(&mut self, variable: &str) -> Option<String> {
        let value = self.claim(variable);
        let file_variable = format!("{variable}_FILE");
        match self.claim(&file_variable) {
            Some(path) => self.read_secret(&file_variable, Path::new(&path)),
            None => value,
        }
    }

    fn fill_from(&mut self, key: &str, variable: &str) {
        if let Some(value) = self.variable_or_file(variable) {
            self.fill(key, value, from_variable(variable));
        }
    }

    fn mounted(&self, file: &str) -> Option<PathBuf> {
        CONFIG_DIRS.into_iter().map(|dir| self.root.join(dir).join(file)).find(|path| path.exists())
    }

    pub(super) fn bitnami_quorum(&mut self) {
        let variable = "KAFKA_INITIAL_CONTROLLERS";
        if let Some(controllers) = self.variable_or_file(variable) {
            // Each is id@host:port:directory. Nodes choose their directory ids themselves.
            let voters = list_items(&controllers).map(|item| item.rsplit_once(':').map_or(item, |(voter, _)| voter));
            self.fill("controller.quorum.voters", voters.collect::<Vec<_>>().join(","), from_variable(variable));
        }
        for name in ["NODE_ID", "BROKER_ID", "CONTROLLER_QUORUM_VOTERS"] {
            let variable = format!("KAFKA_{name}_COMMAND");
            if self.claim(&variable).is_some() {
                self.fail(&variable, format!("goatQ runs no shell commands; set KAFKA_CFG_{name} instead"));
            }
        }
    }

    pub(super) fn bitnami_security(&mut self) {
        let is_bitnami = |name: &String| name.starts_with("KAFKA_CFG_") || name.starts_with("KAFKA_CLIENT_USERS");
        if !self.variables.keys().any(is_bitnami) {
            return;
        }
        let variable = "ALLOW_PLAINTEXT_LISTENER";
        if self.claim(variable).is_some_and(|value| matches!(&*value.to_lowercase(), "yes" | "true" | "1")) {
            self.fill("allow.insecure.listeners", true, from_variable(variable));
        }
        if let Some(file) = self.mounted("kafka_jaas.conf") {
            self.fill(JAAS_FILE, file.display(), from_image());
        }
        let protocols = self.protocols();
        for (listener, role) in self.listener_roles() {
            let Some(protocol) = protocols.get(&listener) else { continue };
            let prefix = format!("listener.name.{}", listener.to_lowercase());
            if protocol.ends_with("SSL") {
                self.bitnami_tls();
                self.fill_from(&format!("{prefix}.ssl.client.auth"), &format!("KAFKA_TLS_{listener}_CLIENT_AUTH"));
            }
            if protocol.starts_with("SASL") {
                self.bitnami_sasl(&prefix, role);
            }
        }
    }

    /// Returns the listeners that this node binds or connects to, by upper-case name.
    fn listener_roles(&self) -> BTreeMap<String, Role> {
        let inter_broker = self.get("inter.broker.listener.name").or(self.get("security.inter.broker.protocol"));
        let role = |name: &str| match name.eq_ignore_ascii_case(inter_broker.unwrap_or("INTERNAL")) {
            true => (name.to_uppercase(), Role::InterBroker),
            false => (name.to_uppercase(), Role::Client),
        };
        let bound = self.list("listeners").filter_map(|listener| Some(role(listener.split_once("://")?.0)));
        bound
            .chain(self.list("controller.listener.names").map(|name| (name.to_uppercase(), Role::Controller)))
            .collect()
    }

    fn bitnami_tls(&mut self) {
        self.fill_from("ssl.client.auth", "KAFKA_TLS_CLIENT_AUTH");
        self.fill("ssl.client.auth", "required", from_image());
        self.fill_from("ssl.truststore.location", "KAFKA_TLS_TRUSTSTORE_FILE");
        self.fill_from("ssl.key.password", "KAFKA_CERTIFICATE_PASSWORD");
        let is_pem = self.variable_or_file("KAFKA_TLS_TYPE").is_some_and(|kind| kind.eq_ignore_ascii_case("PEM"));
        let files: &[_] = if is_pem {
            &[("certificate", "keystore.pem"), ("key", "keystore.key"), ("truststore", "truststore.pem")]
        } else {
            self.fill_from("ssl.keystore.password", "KAFKA_CERTIFICATE_PASSWORD");
            self.fill_from("ssl.truststore.password", "KAFKA_CERTIFICATE_PASSWORD");
            &[("keystore", "keystore.jks"), ("truststore", "truststore.jks")]
        };
        for (store, file) in files {
            if let Some(path) = self.mounted(&format!("certs/kafka.{file}")) {
                self.fill(&format!("ssl.{store}.location"), path.display(), from_image());
            }
        }
    }

    /// Writes the JAAS entries of the listener whose keys start with `prefix`.
    fn bitnami_sasl(&mut self, prefix: &str, role: Role) {
        self.fill("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512", from_image());
        let own_key = format!("{prefix}.sasl.enabled.mechanisms");
        if let Some(mechanism) = self.get("sasl.mechanism.controller.protocol").filter(|_| role == Role::Controller) {
            let mechanism = mechanism.to_owned();
            self.fill(&own_key, mechanism, from_image());
        }
        let mechanisms = self.get(&own_key).or(self.get("sasl.enabled.mechanisms")).unwrap_or_default().to_lowercase();
        let (login, variable) = match role {
            Role::Client => (None, "KAFKA_CLIENT_PASSWORDS"),
            Role::InterBroker => (self.node_user("KAFKA_INTER_BROKER", "user"), "KAFKA_INTER_BROKER_PASSWORD"),
            Role::Controller => (self.node_user("KAFKA_CONTROLLER", "controller_user"), "KAFKA_CONTROLLER_PASSWORD"),
        };
        let users = if role == Role::Controller { Vec::new() } else { self.client_users() };
        let has_passwords = !users.is_empty() || self.variable_or_file(variable).is_some();
        if self.get(JAAS_FILE).or(self.get("sasl.jaas.config")).is_some() && !has_passwords {
            return;
        }
        let jaas_key = |mechanism: &str| format!("{prefix}.{mechanism}.sasl.jaas.config");
        let has_own_jaas = list_items(&mechanisms).any(|mechanism| self.get(&jaas_key(mechanism)).is_some());
        let lacks_users = !has_passwords && role != Role::Controller;
        let lacks_login = login.is_none() && role != Role::Client;
        for mechanism in list_items(&mechanisms) {
            let module = match mechanism {
                "plain" => "plain.PlainLoginModule",
                "scram-sha-256" | "scram-sha-512" => "scram.ScramLoginModule",
                _ => continue,
            };
            if !lacks_users && !lacks_login {
                self.fill(&jaas_key(mechanism), jaas_entry(module, login.as_ref(), &users), from_variable(variable));
            } else if !has_own_jaas {
                let missing = if lacks_login { variable } else { "KAFKA_CLIENT_PASSWORDS" };
                self.fail(missing, "must be set for SASL, because goatQ has no default password".to_owned());
            }
        }
    }

    fn node_user(&mut self, prefix: &str, default_name: &str) -> Option<User> {
        let name = self.variable_or_file(&format!("{prefix}_USER")).unwrap_or_else(|| default_name.to_owned());
        let password = self.variable_or_file(&format!("{prefix}_PASSWORD")).or_else(|| self.private_password(&name))?;
        Some((name, password))
    }

    /// Returns a password for a node that logs in to no other node. Single-node files rarely set one.
    fn private_password(&mut self, name: &str) -> Option<String> {
        if self.list("process.roles").count() < 2 || self.list("controller.quorum.voters").count() != 1 {
            return None;
        }
        let client = self.client_users().into_iter().find(|(client, _)| client == name);
        let random = || Some(format!("{:016x}{:016x}", SysRng.try_next_u64().ok()?, SysRng.try_next_u64().ok()?));
        client.map(|(_, password)| password).or_else(random)
    }

    fn client_users(&mut self) -> Vec<User> {
        let [names, passwords] =
            [("KAFKA_CLIENT_USERS", "user"), ("KAFKA_CLIENT_PASSWORDS", "")].map(|(name, default)| {
                let list = self.variable_or_file(name).unwrap_or_else(|| default.to_owned());
                list.replace([',', ';'], " ").split_whitespace().map(str::to_owned).collect::<Vec<_>>()
            });
        if !passwords.is_empty() && names.len() != passwords.len() {
            let what = format!("has {} passwords, but KAFKA_CLIENT_USERS has {} users", passwords.len(), names.len());
            self.fail("KAFKA_CLIENT_PASSWORDS", what);
        }
        names.into_iter().zip(passwords).collect()
    }
}
