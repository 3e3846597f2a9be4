//! The static settings whose values the metadata stores for all nodes.

use std::sync::Arc;

use goatq_metadata::decide::settings::{DURABILITY, FileSettings, SETTINGS};
use goatq_metadata::image::MetadataImage;

use super::LiveConfig;
use crate::describe::canonical;
use crate::table;

impl LiveConfig {
    /// Returns those that this node's static configuration sets.
    pub fn file_settings(&self) -> FileSettings {
        let keys = SETTINGS.iter().filter_map(|setting| table::broker_key(setting.key));
        keys.filter_map(|key| Some((key.name.to_owned(), canonical(key, self.settings.get(key.name)?)))).collect()
    }

    /// Puts the stored values in the place of this node's own, where they differ.
    pub fn apply_stored(&self, image: &MetadataImage) {
        let file = self.file_settings();
        let mut settings = self.settings.clone();
        for setting in SETTINGS {
            // The stored value can become fsync while this broker is down. The controller then trusts its logs.
            if setting.key == DURABILITY.key && setting.in_file(&file) == "fsync" {
                continue;
            }
            if let Some(stored) = setting.stored(image).filter(|stored| *stored != setting.in_file(&file)) {
                settings.stored.insert(setting.key, stored.to_owned());
            }
        }
        self.current.write().settings = Arc::new(settings);
    }
}
