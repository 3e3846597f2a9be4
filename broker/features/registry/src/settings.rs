//! The config and the mode of a subject or a context.

use serde::{Deserialize, Serialize};

use crate::content::Definition;
use crate::contract::{Metadata, RuleSet};
use crate::json;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Level {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

impl Level {
    /// Returns whether a new schema must read what earlier ones wrote.
    pub(crate) fn is_backward(self) -> bool {
        matches!(self, Self::Backward | Self::BackwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Returns whether earlier schemas must read what a new one writes.
    pub(crate) fn is_forward(self) -> bool {
        matches!(self, Self::Forward | Self::ForwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Returns how many earlier versions a check covers.
    pub(crate) fn depth(self) -> usize {
        match self {
            Self::None => 0,
            Self::Backward | Self::Forward | Self::Full => 1,
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive => usize::MAX,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Policy {
    Strict,
    Lenient,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    Import,
    Forward,
}

impl Mode {
    pub(crate) fn is_read_only(self) -> bool {
        matches!(self, Self::ReadOnly | Self::ReadOnlyOverride)
    }

    /// Returns whether requests bring their own ids.
    pub(crate) fn imports(self) -> bool {
        matches!(self, Self::Import | Self::Forward)
    }
}

/// The nearest config applies as a whole: a subject's config inherits no field from its context's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Config {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alias: Option<String>,
    #[serde(deserialize_with = "json::scalar", skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    #[serde(deserialize_with = "json::scalar", skip_serializing_if = "Option::is_none")]
    validate_fields: Option<bool>,
    #[serde(deserialize_with = "json::scalar", skip_serializing_if = "Option::is_none")]
    pub(crate) validate_new_schemas: Option<bool>,
    #[serde(deserialize_with = "json::scalar", skip_serializing_if = "Option::is_none")]
    validate_rules: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_level: Option<Level>,
    #[serde(skip_serializing_if = "Option::is_none")]
    compatibility_policy: Option<Policy>,
    /// A metadata property. Only versions that agree on its value must be compatible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    default_metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    override_metadata: Option<Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) default_rule_set: Option<RuleSet>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) override_rule_set: Option<RuleSet>,
}

impl Config {
    pub(crate) fn level(&self) -> Level {
        self.compatibility_level.unwrap_or_default()
    }

    /// An empty alias or group means none.
    pub(crate) fn without_empty_names(mut self) -> Self {
        self.alias.take_if(|alias| alias.is_empty());
        self.compatibility_group.take_if(|group| group.is_empty());
        self
    }

    pub(crate) fn amends_schemas(&self) -> bool {
        self.default_metadata.is_some()
            || self.override_metadata.is_some()
            || self.default_rule_set.is_some()
            || self.override_rule_set.is_some()
    }

    /// Gives a definition the metadata and rules of `latest` where it has none, then the defaults and overrides.
    pub(crate) fn amend(&self, definition: &mut Definition, latest: Option<&Definition>) {
        let metadata = definition.metadata.take().or_else(|| latest?.metadata.clone());
        let layers = [self.default_metadata.clone(), metadata, self.override_metadata.clone()];
        definition.metadata = layers.into_iter().flatten().reduce(Metadata::overlay);

        let rule_set = definition.rule_set.take().or_else(|| latest?.rule_set.clone());
        let layers = [self.default_rule_set.clone(), rule_set, self.override_rule_set.clone()];
        definition.rule_set = layers.into_iter().flatten().reduce(RuleSet::overlay);
    }
}
