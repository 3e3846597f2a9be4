//! Object keys: `<cluster id>/<tiered or backup>/segments/<topic id>/<partition>/<base offset>-<segment id>.segment`.

use goatq_protocol::Uuid;
use percent_encoding::percent_decode_str;

use super::Key;

/// What a segment object's key says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentName {
    pub topic_id: Uuid,
    pub partition: i32,
    pub base_offset: i64,
    /// Different for every upload.
    pub id: Uuid,
}

/// The keys of one cluster's tiered storage or backups. They share no object, so each cleans up on its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    root: Key,
}

impl Layout {
    pub fn tiered(cluster_id: &str) -> Self {
        Self { root: Key::from_iter([cluster_id, "tiered"]) }
    }

    pub fn backup(cluster_id: &str) -> Self {
        Self { root: Key::from_iter([cluster_id, "backup"]) }
    }

    /// Returns the id of the cluster that a top-level folder belongs to. Keys escape characters such as `/` and `%`.
    pub fn cluster_id(folder: &str) -> Option<String> {
        let id = percent_decode_str(folder).decode_utf8().ok()?;
        (Key::from_iter([&*id]).as_ref() == folder).then(|| id.into_owned())
    }

    /// Returns the layout of a tiered manifest's pages. It differs from this one only for an unusual cluster id: release
    /// 0.2 escaped a page's key twice, and stores and mixed clusters depend on that.
    pub fn pages(&self) -> Self {
        Self { root: self.root.as_ref().replace(".segment", ".manifest").into() }
    }

    /// Returns the prefix of one kind of object.
    pub fn folder(&self, name: &str) -> Key {
        self.root.clone().join(name)
    }

    pub fn segments(&self) -> Key {
        self.folder("segments")
    }

    pub fn topic(&self, topic_id: Uuid) -> Key {
        self.segments().join(topic_id.to_string())
    }

    pub fn partition(&self, topic_id: Uuid, partition: i32) -> Key {
        self.topic(topic_id).join(partition.to_string())
    }

    pub fn segment(&self, name: &SegmentName) -> Key {
        self.partition(name.topic_id, name.partition).join(format!("{:020}-{}.segment", name.base_offset, name.id))
    }

    /// Reverses [`Self::segment`]. Returns `None` for any other key, which clean-up must leave alone.
    pub fn parse(&self, key: &Key) -> Option<SegmentName> {
        let mut parts = key.as_ref().rsplit('/');
        let (base_offset, id) = parts.next()?.strip_suffix(".segment")?.split_once('-')?;
        let partition = parts.next()?.parse().ok()?;
        let topic_id = parts.next()?.parse().ok()?;
        let name = SegmentName { topic_id, partition, base_offset: base_offset.parse().ok()?, id: id.parse().ok()? };
        (self.segment(&name) == *key).then_some(name)
    }
}
