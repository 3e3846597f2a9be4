//! `memory.limits`: optional caps within the node's memory budget.

use goatq_runtime::resources::Resource;
use goatq_text::typed;

use super::LiveConfig;
use super::layers::Layers;
use super::rules::Violation;

const LIMITS: &str = "memory.limits";
/// Kafka's key for the limit of requests. If it is set, responses get as much.
const REQUEST_BYTES: &str = "queued.max.request.bytes";
/// An operator must be able to connect, to correct a limit that is too low.
const MIN_CONNECTION_BYTES: usize = 2 << 20;

impl LiveConfig {
    /// Returns a resource's cap on this node, or `usize::MAX` if it has none.
    pub fn memory_limit(&self, resource: Resource) -> usize {
        let memory = self.machine().memory;
        let configured = self.with_layers(|layers| {
            let items = layers.list(LIMITS).filter_map(|item| parse(item, memory).ok());
            let listed = items.filter(|(named, _)| *named == resource).last().map(|(_, bytes)| bytes);
            let queued = layers.get::<usize>(REQUEST_BYTES).ok().filter(|bytes| *bytes > 0);
            listed.or(queued.filter(|_| matches!(resource, Resource::Requests | Resource::Responses)))
        });
        let least = if resource == Resource::Connections { MIN_CONNECTION_BYTES } else { 1 };
        configured.unwrap_or(usize::MAX).max(least)
    }
}

pub(super) fn violation(layers: &Layers<'_>) -> Option<Violation> {
    layers.list(LIMITS).find_map(|item| parse(item, 0).err()).map(|message| (LIMITS, message))
}

/// Parses `groups:1048576`, `groups:64MiB` or `groups:10%`.
fn parse(item: &str, memory: u64) -> Result<(Resource, usize), String> {
    let (name, size) = item.split_once([':', '=']).unwrap_or((item, ""));
    let resource = Resource::ALL.into_iter().find(|resource| resource.name().eq_ignore_ascii_case(name.trim()));
    let resource = resource.ok_or_else(|| {
        format!("names the unknown resource {name:?}; use one of {}", Resource::ALL.map(Resource::name).join(", "))
    })?;
    let bytes = parse_size(size.trim(), memory).ok_or_else(|| {
        format!("has no valid size in {item:?}; write a size above 0, as in {0}:64MiB or {0}:10%", resource.name())
    })?;
    Ok((resource, bytes))
}

fn parse_size(size: &str, memory: u64) -> Option<usize> {
    let (number, unit) = match size.strip_suffix('%') {
        Some(percent) => (percent.trim().parse().ok().filter(|percent| *percent <= 100.0)?, memory / 100),
        None => (typed::amount(size, 1024).ok()?, 1),
    };
    (number > 0.0).then(|| (number * unit as f64).ceil() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_bytes_units_or_shares() {
        for (item, bytes) in [("groups:7", 7), ("Groups = 1.5 KiB", 1536), ("groups:2g", 2 << 30), ("groups:10%", 100)]
        {
            assert_eq!(parse(item, 1000), Ok((Resource::Groups, bytes)), "{item}");
        }
        for size in ["64m", "64MB", "64 Mi", "64mib", "65536k", "67108864 b"] {
            assert_eq!(parse_size(size, 0), Some(64 << 20), "{size}");
        }
        for item in
            ["groups", "groups:0%", "groups:nan%", "groups:inf", "groups:0", "groups:-1", "groups:101%", "groups:1x"]
        {
            assert!(parse(item, 1000).unwrap_err().contains("groups:64MiB"), "{item}");
        }
        assert!(parse("group:1", 1000).unwrap_err().contains("connections, requests"));
    }
}
