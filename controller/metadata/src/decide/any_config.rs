//! A validator for unit tests, which accepts every config.

use std::collections::BTreeMap;

use super::{ConfigValidator, InvalidConfig};
use crate::image::{ConfigKind, ConfigResource};

#[derive(Debug)]
pub(super) struct AnyConfig;

impl ConfigValidator for AnyConfig {
    fn validate(&self, _: &ConfigResource, _: &BTreeMap<String, String>, _: &[&str]) -> Result<(), InvalidConfig> {
        Ok(())
    }

    fn list_base(&self, _: &ConfigResource, _: &str) -> Option<String> {
        None
    }

    fn is_sensitive(&self, _: ConfigKind, _: &str) -> bool {
        false
    }
}
