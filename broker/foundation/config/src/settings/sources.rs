//! Merges the file, the environment and the command line, and applies the conventions of Kafka's container images.
//!
//! A convention only fills in keys that the user has not set. Everything here may read files, and blocks.

mod bitnami;
mod image;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use goatq_security::providers::read_file;
use goatq_text::properties::{decode, parse};

use super::{Entry, Origin, Problem, environment};
use crate::check::list_items;
use crate::{overrides, table};
pub use image::mounted_file;

/// Where the Apache and Confluent images look for key stores and their password files.
const SECRETS_DIR: &str = "etc/kafka/secrets";

/// The raw settings of a node.
pub struct Sources {
    /// Settings in ascending order of precedence.
    pub entries: Vec<Entry>,
    pub warnings: Vec<Problem>,
    pub errors: Vec<Problem>,
    variables: BTreeMap<String, String>,
    /// The root of the paths that the conventions use.
    root: PathBuf,
}

impl Sources {
    /// Merges the sources. `image_root` enables the defaults of the container image.
    pub fn merge(
        file: Vec<Entry>,
        variables: BTreeMap<String, String>,
        command_line: Vec<Entry>,
        image_root: Option<&Path>,
    ) -> Self {
        let environment = environment::read(variables.clone().into_iter());
        let mut sources = Self {
            entries: [file, environment.entries, command_line].concat(),
            warnings: environment.warnings,
            errors: Vec::new(),
            variables,
            root: image_root.unwrap_or(Path::new("/")).to_owned(),
        };
        sources.claim_referenced_variables();
        sources.bitnami_quorum();
        if image_root.is_some() {
            sources.image_defaults();
        }
        sources.respell_overrides();
        sources.secrets_directory();
        sources.bitnami_security();
        sources.cluster_id(image_root.is_some());
        sources
    }

    /// Returns a key's value, unless it is unset or empty.
    fn get(&self, name: &str) -> Option<&str> {
        let entry = self.entries.iter().rfind(|entry| entry.name == name)?;
        Some(entry.value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns the items of a key's value or of its built-in default.
    fn list(&self, name: &str) -> impl Iterator<Item = &str> + use<'_> {
        list_items(self.get(name).or_else(|| table::broker_key(name)?.default).unwrap_or_default())
    }

    /// Sets a key that the user has not set.
    fn fill(&mut self, name: &str, value: impl ToString, origin: Origin) {
        // An empty value unsets a key without a default, and is a value like any other for the rest.
        let keeps_empty = table::broker_key(name).is_some_and(|key| key.default.is_some());
        if self.get(name).is_none() && !(keeps_empty && self.entries.iter().any(|entry| entry.name == name)) {
            self.entries.push(Entry { name: name.to_owned(), value: value.to_string(), origin });
        }
    }

    fn fail(&mut self, key: &str, what: String) {
        let problem = Problem { key: key.to_owned(), origin: None, what };
        if !self.errors.contains(&problem) {
            self.errors.push(problem);
        }
    }

    /// Returns a variable's value, and keeps the variable from being reported as unknown.
    fn claim(&mut self, variable: &str) -> Option<String> {
        let origin = from_variable(variable);
        self.warnings.retain(|warning| warning.origin.as_ref() != Some(&origin));
        self.entries.retain(|entry| entry.origin != origin || overrides::definition(&entry.name).is_some());
        self.variables.get(variable).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Reads the file that `variable` names.
    fn read_secret(&mut self, variable: &str, path: &Path) -> Option<String> {
        let text = read_file(path).and_then(|content| decode(&content).map_err(io::Error::other));
        let text = text.map_err(|error| {
            // The message omits the file name, in case the variable holds the secret itself.
            self.fail(variable, format!("cannot read the file that it names: {error}"));
        });
        Some(text.ok()?.trim().to_owned())
    }

    /// Claims the variables that values refer to through a config provider.
    fn claim_referenced_variables(&mut self) {
        let references = self.entries.iter().flat_map(|entry| entry.value.split("${").skip(1));
        let names = references.filter_map(|text| Some(text.split_once('}')?.0.split_once(':')?.1.to_owned()));
        for name in names.collect::<Vec<_>>() {
            self.claim(&name);
        }
    }

    /// Returns the security protocol of each listener name, both in upper case.
    fn protocols(&self) -> BTreeMap<String, String> {
        let pairs = self.list("listener.security.protocol.map").filter_map(|pair| pair.split_once(':'));
        pairs.map(|(name, protocol)| (name.trim().to_uppercase(), protocol.trim().to_uppercase())).collect()
    }

    fn respell_overrides(&mut self) {
        let listeners: Vec<_> = self.protocols().into_keys().collect();
        for entry in self.entries.iter_mut().filter(|entry| matches!(entry.origin, Origin::Environment(_))) {
            if let Some(name) = environment::respell_override(&entry.name, &listeners) {
                entry.name = name;
            }
        }
    }

    /// Applies `KAFKA_SSL_*_FILENAME` and `KAFKA_SSL_*_CREDENTIALS`, which name files in [`SECRETS_DIR`].
    fn secrets_directory(&mut self) {
        for (variable, key) in [
            ("KAFKA_SSL_KEYSTORE_FILENAME", "ssl.keystore.location"),
            ("KAFKA_SSL_TRUSTSTORE_FILENAME", "ssl.truststore.location"),
            ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password"),
            ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "ssl.keystore.password"),
            ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "ssl.truststore.password"),
        ] {
            let Some(file) = self.claim(variable).filter(|_| self.get(key).is_none()) else { continue };
            let path = self.root.join(SECRETS_DIR).join(file.trim_start_matches('/'));
            if key.ends_with("location") {
                self.fill(key, path.display(), from_variable(variable));
            } else if let Some(password) = self.read_secret(variable, &path) {
                self.fill(key, password, from_variable(variable));
            }
        }
    }

    /// Returns the data directories and the metadata directory.
    fn directories(&self) -> impl Iterator<Item = &Path> {
        let key = if self.get("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
        self.list(key).chain(self.get("metadata.log.dir")).map(Path::new)
    }

    fn has_quorum_settings(&self) -> bool {
        self.get("controller.quorum.voters").or(self.get("controller.quorum.bootstrap.servers")).is_some()
    }

    /// Applies the id with which Kafka's images format empty directories. A formatted directory keeps its own.
    fn cluster_id(&mut self, in_image: bool) {
        let given = ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "CLUSTER_ID"]
            .map(|variable| Some((self.variable_or_file(variable)?, from_variable(variable))));
        if self.get("cluster.id").is_some() {
            return;
        }
        let stored_id = |dir: &Path| parse(&read_file(&dir.join("meta.properties")).ok()?).ok()?.remove("cluster.id");
        let stored = self.directories().find_map(stored_id);
        match (given.into_iter().flatten().next(), stored) {
            (Some((id, origin)), Some(stored)) if id != stored => {
                let what = format!("has no effect. The log directories already belong to cluster {stored}.");
                self.warnings.push(Problem { key: "cluster.id".to_owned(), origin: Some(origin), what });
            }
            (Some((id, origin)), _) => self.fill("cluster.id", id, origin),
            (None, None) if in_image && self.has_quorum_settings() => {
                self.fill("cluster.id", image::CLUSTER_ID, from_image());
            }
            (None, _) => {}
        }
    }
}

fn from_variable(variable: &str) -> Origin {
    Origin::Environment(variable.to_owned())
}

fn from_image() -> Origin {
    Origin::File("image default".into(), 0)
}
