//! The typed views of the tiered storage settings, and their rules.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use goatq_objects::StoreSettings;
use goatq_runtime::throttle::ThrottleConfig;
use goatq_storage::log_dir::OBJECT_STORE_DIR;

use super::layers::Layers;
use super::rules::Violation;
use super::topic::Values;
use super::{LiveConfig, TopicConfig};

pub(super) const URL: &str = "remote.log.storage.url";
pub(super) const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";
const OPTIONS: &str = "remote.log.storage.options";
/// The value of `local.retention.*` that stands for `retention.*`.
const SAME_AS_RETENTION: i64 = -2;

/// A node's tiered storage settings.
#[derive(Debug, Clone)]
pub struct TieringConfig {
    /// The object store, or why the node has none.
    pub store: Result<StoreSettings, String>,
    pub cache_bytes: u64,
    pub task_interval: Duration,
    pub retry_backoff: Duration,
    pub max_retry_backoff: Duration,
    pub max_uploads: usize,
    /// Whether an empty follower starts after the uploaded records (KIP-1023).
    pub skips_uploaded: bool,
    /// Bytes per second for checks of stored objects, or 0 for none.
    pub check_rate: u64,
    pub copy_throttle: ThrottleConfig,
    pub fetch_throttle: ThrottleConfig,
}

/// A topic's tiered storage settings.
#[derive(Debug, Clone, Copy)]
pub struct TopicTiering {
    pub enabled: bool,
    pub copy_disabled: bool,
    /// -1 for no limit.
    pub local_retention_ms: i64,
    /// -1 for no limit.
    pub local_retention_bytes: i64,
    /// `None` if a sealed segment is uploaded at once.
    pub copy_lag: Option<CopyLag>,
}

/// A sealed segment is uploaded once it exceeds either limit (KIP-1241). One of them may be -1, for no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyLag {
    pub ms: i64,
    pub bytes: i64,
}

impl CopyLag {
    /// Takes each configured lag with its local retention. No lag is longer than that, so the disk still gets free.
    fn new(ms: [i64; 2], bytes: [i64; 2]) -> Option<Self> {
        let [ms, bytes] = [ms, bytes].map(|limits| limits.into_iter().filter(|limit| *limit >= 0).min().unwrap_or(-1));
        (ms != 0 && bytes != 0 && ms.max(bytes) > 0).then_some(Self { ms, bytes })
    }
}

/// Returns whether a topic with these overrides is tiered. No broker config sets a default.
pub fn is_enabled(overrides: &BTreeMap<String, String>) -> bool {
    overrides.get("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Returns whether a topic config belongs to tiered storage, so that it does not carry over to another cluster.
pub fn is_tiering_key(name: &str) -> bool {
    name.starts_with("remote.") || name.starts_with("local.retention.")
}

impl TopicTiering {
    pub(super) fn build(overrides: &BTreeMap<String, String>, layers: &Layers<'_>) -> Self {
        let values = Values { overrides, layers };
        let limit = |local, total| match values.number(local) {
            SAME_AS_RETENTION => values.number(total),
            own => own,
        };
        let local_retention_ms = limit("local.retention.ms", "retention.ms");
        let local_retention_bytes = limit("local.retention.bytes", "retention.bytes");
        Self {
            enabled: is_enabled(overrides),
            copy_disabled: values.flag("remote.log.copy.disable"),
            local_retention_ms,
            local_retention_bytes,
            copy_lag: CopyLag::new(
                [values.number("remote.copy.lag.ms"), local_retention_ms],
                [values.number("remote.copy.lag.bytes"), local_retention_bytes],
            ),
        }
    }
}

impl LiveConfig {
    pub fn tiering(&self) -> TieringConfig {
        self.with_layers(|layers| {
            let number = |name| layers.get::<u64>(name).unwrap_or(1);
            let throttle = |rate, windows, seconds| ThrottleConfig {
                rate: number(rate),
                windows: number(windows) as usize,
                window: Duration::from_secs(number(seconds)),
            };
            TieringConfig {
                store: store(layers),
                cache_bytes: number("remote.log.cache.bytes"),
                task_interval: Duration::from_millis(number("remote.log.manager.task.interval.ms")),
                retry_backoff: Duration::from_millis(number("remote.log.manager.task.retry.backoff.ms")),
                max_retry_backoff: Duration::from_millis(number("remote.log.manager.task.retry.backoff.max.ms")),
                max_uploads: number("remote.log.manager.copier.thread.pool.size") as usize,
                skips_uploaded: layers.flag("follower.fetch.last.tiered.offset.enable").unwrap_or(false),
                check_rate: number("remote.log.check.bytes.per.second"),
                copy_throttle: throttle(
                    "remote.log.manager.copy.max.bytes.per.second",
                    "remote.log.manager.copy.quota.window.num",
                    "remote.log.manager.copy.quota.window.size.seconds",
                ),
                fetch_throttle: throttle(
                    "remote.log.manager.fetch.max.bytes.per.second",
                    "remote.log.manager.fetch.quota.window.num",
                    "remote.log.manager.fetch.quota.window.size.seconds",
                ),
            }
        })
    }

    pub fn topic_tiering(&self, overrides: Option<&BTreeMap<String, String>>) -> TopicTiering {
        self.with_layers(|layers| TopicTiering::build(overrides.unwrap_or(&BTreeMap::new()), layers))
    }
}

fn store(layers: &Layers<'_>) -> Result<StoreSettings, String> {
    if !layers.flag(SYSTEM_ENABLE).unwrap_or(false) {
        return Err(format!(
            "Tiered Storage functionality is disabled in the broker. Set {URL} and {SYSTEM_ENABLE}=true on all nodes."
        ));
    }
    match layers.value(URL) {
        Some(url) => parse_store(url, layers).map_err(|(key, reason)| format!("{key}: {reason}")),
        // The operator expects the plugin's bucket, not a directory on this node.
        None if layers.value("remote.log.storage.manager.class.name").is_some() => {
            Err(format!("The broker cannot load remote.log.storage.manager.class.name. Name the bucket in {URL}."))
        }
        None => {
            let log_dir = layers.list("log.dirs").chain(layers.list("log.dir")).next().unwrap_or_default();
            StoreSettings::new(&Path::new(log_dir).join(OBJECT_STORE_DIR).to_string_lossy(), [])
                .map_err(|error| error.to_string())
        }
    }
}

fn parse_store(url: &str, layers: &Layers<'_>) -> Result<StoreSettings, Violation> {
    let pair = |item: &str| item.split_once('=').map(|(name, value)| (name.trim().to_owned(), value.trim().to_owned()));
    let options: Option<Vec<_>> = layers.list(OPTIONS).map(pair).collect();
    let options = options.ok_or_else(|| (OPTIONS, "expected NAME=VALUE pairs, separated by commas".to_owned()))?;
    StoreSettings::new(url.trim(), options).map_err(|error| (URL, error.to_string()))
}

pub(super) fn violation(layers: &Layers<'_>) -> Option<Violation> {
    match layers.value(URL) {
        Some(url) => parse_store(url, layers).err(),
        None => layers.value(OPTIONS).map(|_| (OPTIONS, format!("needs {URL}"))),
    }
}

/// Checks a topic's configs by Kafka's rules. The controller checks the change from enabled to disabled.
pub(super) fn validate(name: &str, values: &BTreeMap<String, String>, layers: &Layers<'_>) -> Result<(), String> {
    let tiering = TopicTiering::build(values, layers);
    if !tiering.enabled {
        return Ok(());
    }
    store(layers)?;
    let topic = TopicConfig::build(values, layers);
    if topic.compact || super::internal_topic::InternalTopic::from_name(name).is_some() {
        return Err(
            "Remote log storage does not support compacted or internal topics. Set cleanup.policy=delete.".into()
        );
    }
    let limits = [
        ("retention.ms", topic.log.retention_ms, tiering.local_retention_ms),
        ("retention.bytes", topic.log.retention_bytes, tiering.local_retention_bytes),
    ];
    for (key, total, local) in limits {
        if total >= 0 && !(0..=total).contains(&local) {
            return Err(format!("local.{key} is {local}, but it must be -2 or between 0 and {key}, which is {total}."));
        }
        if tiering.copy_disabled && local != total {
            return Err(format!("With remote.log.copy.disable=true, local.{key} must be -2 or equal {key}."));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_lag_ends_with_the_local_retention() {
        assert_eq!(CopyLag::new([0, 500], [-1, 900]), None);
        assert_eq!(CopyLag::new([100, 500], [0, 900]), None);
        assert_eq!(CopyLag::new([-1, -1], [-1, -1]), None);
        assert_eq!(CopyLag::new([100, 500], [-1, -1]), Some(CopyLag { ms: 100, bytes: -1 }));
        assert_eq!(CopyLag::new([-1, 500], [2000, 900]), Some(CopyLag { ms: 500, bytes: 900 }));
    }
}
