//! The defaults of the container image.

use std::path::{Path, PathBuf};

use super::{Origin, Sources, from_image};

/// The id that the Apache image gives to a cluster without `CLUSTER_ID`. Its multi-node examples rely on it.
pub(super) const CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// The data directory in the image's own volume.
const DATA_DIR: &str = "var/lib/goatq/data";

/// Only the image that stands in for Kafka's has this file.
const KAFKA_COMMAND: &str = "etc/kafka/docker/run";

/// The data directories of Kafka's images, each with the highest directory at which people mount its volume.
const KAFKA_DATA_DIRS: [(&str, &str); 4] = [
    ("var/lib/kafka/data", "var/lib/kafka"),
    ("bitnami/kafka/data", "bitnami"),
    ("tmp/kraft-combined-logs", "tmp/kraft-combined-logs"),
    ("tmp/kafka-logs", "tmp/kafka-logs"),
];

/// Returns the `server.properties` that is mounted where the Apache or Bitnami image reads it.
pub fn mounted_file(root: &Path) -> Option<PathBuf> {
    let dirs = ["mnt/shared/config"].into_iter().chain(super::bitnami::CONFIG_DIRS);
    dirs.map(|dir| root.join(dir).join("server.properties")).find(|file| file.exists())
}

/// Replaces the host of `NAME://host:port`.
fn with_host(listener: &str, host: &str) -> Option<String> {
    Some(format!("{}://{host}:{}", listener.split_once("://")?.0, listener.rsplit_once(':')?.1))
}

impl Sources {
    pub(super) fn image_defaults(&mut self) {
        let is_kafkas = |origin: &Origin| matches!(origin, Origin::Environment(name) if name.starts_with("KAFKA_"));
        let has_kafkas_files = mounted_file(&self.root).is_some() || self.root.join(KAFKA_COMMAND).exists();
        if has_kafkas_files || self.entries.iter().any(|entry| is_kafkas(&entry.origin)) {
            // The applications in a compose file for Kafka rely on Kafka's default.
            self.fill("auto.create.topics.enable", true, from_image());
        }
        self.fill("allow.insecure.listeners", true, from_image());
        self.fill("http.listener", "0.0.0.0:9644", from_image());
        self.fill("listeners", self.default_listeners().join(","), from_image());
        if !self.has_quorum_settings() {
            let wildcards = self.list("listeners").filter(|listener| listener.contains("://0.0.0.0:"));
            let advertised: Vec<_> = wildcards.filter_map(|listener| with_host(listener, "localhost")).collect();
            self.fill("advertised.listeners", advertised.join(","), from_image());
        }
        self.data_directory();
    }

    /// Returns listeners on all interfaces for the advertised ports and this node's port as a voter.
    fn default_listeners(&self) -> Vec<String> {
        let advertised = self.list("advertised.listeners");
        let mut listeners: Vec<_> = advertised.filter_map(|listener| with_host(listener, "0.0.0.0")).collect();
        if listeners.is_empty() && self.list("process.roles").any(|role| role == "broker") {
            listeners.push(format!("PLAINTEXT://{}:9092", if self.has_quorum_settings() { "" } else { "0.0.0.0" }));
        }
        let id = format!("{}@", self.get("node.id").or(self.get("broker.id")).unwrap_or("1"));
        let voter = self.list("controller.quorum.voters").find_map(|voter| voter.strip_prefix(&id)?.rsplit_once(':'));
        if let Some((name, (_, port))) = self.list("controller.listener.names").next().zip(voter)
            && !listeners.iter().any(|listener| listener.starts_with(&format!("{name}://")))
        {
            listeners.push(format!("{name}://:{port}"));
        }
        listeners
    }

    /// Chooses the directory that holds data already, else the one on a mounted volume.
    fn data_directory(&mut self) {
        let own = self.root.join(DATA_DIR);
        let is_used = own.join("meta.properties").exists();
        if self.get("log.dir").is_none() {
            let mounted = self.mounted_data_directory().filter(|_| !is_used);
            self.fill("log.dirs", mounted.as_ref().unwrap_or(&own).display(), from_image());
        }
        if is_used && !self.directories().any(|dir| dir.join("meta.properties").exists()) {
            let own = own.display();
            let what = format!("would start empty, although {own} holds data. Set log.dirs={own}, or move that data");
            self.fail("log.dirs", what);
        }
    }

    fn mounted_data_directory(&self) -> Option<PathBuf> {
        let table = super::read_file(&self.root.join("proc/self/mounts")).ok()?;
        let table = String::from_utf8_lossy(&table);
        let mounts = table.lines().filter_map(|line| line.split(' ').nth(1)?.strip_prefix('/')).map(Path::new);
        let is_mounted = |(dir, top): &(&str, &str)| {
            mounts.clone().any(|mount| mount.starts_with(top) && Path::new(dir).starts_with(mount))
        };
        let dirs = KAFKA_DATA_DIRS.into_iter().filter(is_mounted).map(|(dir, _)| self.root.join(dir));
        dirs.min_by_key(|dir| !dir.join("meta.properties").exists())
    }
}
