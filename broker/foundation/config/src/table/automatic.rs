//! The broker keys whose default depends on the machine, the cluster or other keys.

const BROKER_COUNT: &str = "the number of brokers, up to 3";
const MIN_ISR: &str = "2, or 1 with a replication factor of 1";
const FIRST_MECHANISM: &str = "GSSAPI if it is enabled, or else the first enabled mechanism";
const DURABILITY: &str =
    "fsync-majority where that raises no minimum ISR and no unclean election can happen, or else fsync";

const DEFAULTS: &[(&str, &str)] = &[
    ("advertised.listeners", "the addresses in listeners"),
    ("auto.create.topics.enable", "true if all client listeners are on loopback, or else false"),
    ("broker.id", "the value of node.id"),
    ("default.replication.factor", BROKER_COUNT),
    ("durability", DURABILITY),
    ("log.cleaner.dedupe.buffer.size", "a sixteenth of the memory, from 32 to 128 MiB"),
    ("log.dirs", "the value of log.dir, which defaults to goatq-data in the working directory"),
    ("log.durability", DURABILITY),
    (
        "log.group.commit.interval.us",
        "chosen for each round: 0 on an idle node, 1000 while small appends keep arriving",
    ),
    ("log.journal.bypass.enable", "true while a log directory's disk is short of bandwidth"),
    ("log.journal.bytes", "a sixteenth of the data disk and at most half of a journal disk, from 128 MiB to 2 GiB"),
    ("log.scrub.bytes.per.second", "enough for a pass in about two weeks, and at least 4 MiB (256 KiB on a busy disk)"),
    ("log.tail.cache.bytes", "an eighth of the memory"),
    ("max.connections", "three quarters of the open file limit"),
    ("metadata.log.dir", "the first log directory"),
    ("min.insync.replicas", "2 with three or more replicas, or else 1"),
    ("node.id", "1, or broker.id if that is set"),
    ("num.network.threads", "one per core"),
    ("num.replica.alter.log.dirs.threads", "one per log directory"),
    ("num.replica.fetchers", "one for every four cores, from 1 to 8"),
    ("offsets.topic.replication.factor", BROKER_COUNT),
    ("queued.max.request.bytes", "up to a third of the memory"),
    ("remote.log.cache.bytes", "a sixteenth of the memory, from 32 MiB to 1 GiB"),
    ("remote.log.storage.system.enable", "true if remote.log.storage.url is set, or else false"),
    ("replica.fetch.max.bytes", "an equal share of the response if memory allows, and at least 1 MiB"),
    ("replica.selector.class", "RackAwareReplicaSelector from format level 6, or else LeaderSelector"),
    ("sasl.mechanism.controller.protocol", FIRST_MECHANISM),
    ("sasl.mechanism.inter.broker.protocol", FIRST_MECHANISM),
    ("security.inter.broker.protocol", "PLAINTEXT if a listener uses it, or else the protocol of the first listener"),
    ("share.coordinator.state.topic.min.isr", MIN_ISR),
    ("share.coordinator.state.topic.replication.factor", BROKER_COUNT),
    ("transaction.state.log.min.isr", MIN_ISR),
    ("transaction.state.log.replication.factor", BROKER_COUNT),
];

/// Returns the rule by which a node chooses a key's default, if the table's value does not always apply.
pub fn automatic_default(name: &str) -> Option<&'static str> {
    DEFAULTS.iter().find(|(key, _)| *key == name).map(|(_, rule)| *rule)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;
    use crate::settings::{Entry, Origin};
    use crate::table::{broker_key, broker_keys, topic_key};
    use crate::{LiveConfig, Settings};

    #[test]
    fn every_default_that_a_node_replaces_has_a_rule() {
        let pairs = [
            ("broker.id", "7"),
            ("listeners", "PLAINTEXT://192.0.2.1:9092"),
            ("allow.insecure.listeners", "true"),
            ("remote.log.storage.url", "/tier"),
        ];
        let entries =
            pairs.map(|(name, value)| Entry { name: name.into(), value: value.into(), origin: Origin::Program });
        let live = LiveConfig::new(Settings::new(entries).unwrap(), Machine::default()).unwrap();
        for key in broker_keys().filter(|key| live.settings().default_of(key.name) != key.default) {
            assert!(automatic_default(key.name).is_some(), "{}", key.name);
        }
        assert!(DEFAULTS.iter().all(|(name, _)| broker_key(name).or(topic_key(name)).is_some()));
    }
}
