//! Finalized feature levels in the image.

use std::{collections::BTreeMap, sync::Arc};

use bytestring::ByteString;

use crate::format::{BASE_FORMAT_LEVEL, FORMAT_FEATURE, Gate};

/// The cluster's finalized feature levels. Level 0 is equivalent to absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FeaturesImage {
    levels: Arc<BTreeMap<ByteString, i16>>,
}

impl FeaturesImage {
    /// Returns a feature's level, or 0 if it is not finalized.
    pub fn level(&self, name: &str) -> i16 {
        self.levels.get(name).copied().unwrap_or(0)
    }

    /// The cluster's format level; see [`mod@crate::format`].
    pub fn format_level(&self) -> i16 {
        self.level(FORMAT_FEATURE).max(BASE_FORMAT_LEVEL)
    }

    /// Returns whether the cluster's format level allows something.
    pub fn allows(&self, gate: Gate) -> bool {
        self.format_level() >= gate.level()
    }

    /// Iterates over the finalized features in name order. ApiVersions reports the image's applied index as their
    /// epoch.
    pub fn iter(&self) -> impl Iterator<Item = (&ByteString, i16)> + '_ {
        self.levels.iter().map(|(name, level)| (name, *level))
    }

    /// Sets a level; 0 removes the feature.
    pub(crate) fn set(&mut self, name: &ByteString, level: i16) {
        let levels = Arc::make_mut(&mut self.levels);
        if level == 0 {
            levels.remove(&**name);
        } else {
            levels.insert(name.clone(), level);
        }
    }
}
