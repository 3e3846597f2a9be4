//! A schema's metadata and rules. The registry stores them, and clients act on them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::json;
use crate::outcome::{Code, Refusal};

/// The property that holds a schema's version, if the request that registered it named one.
pub(crate) const VERSION_PROPERTY: &str = "confluent:version";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "json::text_map", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "BTreeSet::is_empty")]
    sensitive: BTreeSet<String>,
}

impl Metadata {
    pub(crate) fn overlay(mut self, top: Self) -> Self {
        self.tags.extend(top.tags);
        self.properties.extend(top.properties);
        self.sensitive.extend(top.sensitive);
        self
    }

    /// Passes the parts that the GUID covers.
    pub(crate) fn digest(&self, add: &mut dyn FnMut(&[u8])) {
        let tags = self.tags.iter().flat_map(|(path, tags)| [path].into_iter().chain(tags));
        let properties = self.properties.iter().flat_map(|(key, value)| [key, value]);
        tags.chain(properties).chain(&self.sensitive).for_each(|text| add(text.as_bytes()));
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_only_at: Option<Environment>,
}

impl RuleSet {
    fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules)
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn has_type(&self, rule_type: &str) -> bool {
        self.rules().any(|rule| rule.rule_type.as_deref() == Some(rule_type))
    }

    /// A rule of `top` replaces the rule with its name.
    pub(crate) fn overlay(self, top: Self) -> Self {
        let join = |mut rules: Vec<Rule>, top: Vec<Rule>| {
            let replaced: BTreeSet<&str> = top.iter().map(|rule| rule.name.as_str()).collect();
            rules.retain(|rule| !replaced.contains(rule.name.as_str()));
            rules.extend(top);
            rules
        };
        Self {
            migration_rules: join(self.migration_rules, top.migration_rules),
            domain_rules: join(self.domain_rules, top.domain_rules),
            encoding_rules: join(self.encoding_rules, top.encoding_rules),
            enable_only_at: top.enable_only_at.or(self.enable_only_at),
        }
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let mut names = BTreeSet::new();
        for (index, rule) in self.rules().enumerate() {
            let migrates = matches!(rule.mode, RuleMode::Upgrade | RuleMode::Downgrade | RuleMode::UpDown);
            let problem = if rule.name.is_empty() || !names.insert(&rule.name) {
                "needs a name of its own"
            } else if rule.rule_type.is_none() {
                "needs a type"
            } else if migrates != (index < self.migration_rules.len()) {
                "has the wrong mode; UPGRADE, DOWNGRADE and UPDOWN are for migration rules, and only for them"
            } else {
                continue;
            };
            return Err(Refusal::new(Code::InvalidRuleSet, format!("Invalid rule set: rule {} {problem}", index + 1)));
        }
        Ok(())
    }

    /// Passes the parts that the GUID covers.
    pub(crate) fn digest(&self, add: &mut dyn FnMut(&[u8])) {
        for rule in self.rules() {
            let kind = json::name_of(&rule.kind);
            let mode = json::name_of(&rule.mode);
            let head = [Some(&rule.name), rule.doc.as_ref(), Some(&kind), Some(&mode), rule.rule_type.as_ref()];
            let params = rule.params.iter().flat_map(|(key, value)| [key, value]);
            let tail = [&rule.expr, &rule.on_success, &rule.on_failure].into_iter().flatten();
            head.into_iter()
                .flatten()
                .chain(&rule.tags)
                .chain(params)
                .chain(tail)
                .for_each(|text| add(text.as_bytes()));
            if rule.disabled {
                add(&[1]);
            }
        }
        if let Some(environment) = &self.enable_only_at {
            add(json::name_of(environment).as_bytes());
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "json::or_default")]
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    doc: Option<String>,
    #[serde(deserialize_with = "json::or_default")]
    kind: RuleKind,
    #[serde(deserialize_with = "json::or_default")]
    mode: RuleMode,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    rule_type: Option<String>,
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    #[serde(deserialize_with = "json::text_map", skip_serializing_if = "BTreeMap::is_empty")]
    params: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_success: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_failure: Option<String>,
    #[serde(deserialize_with = "json::or_default")]
    disabled: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleKind {
    #[default]
    Transform,
    Condition,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum RuleMode {
    Upgrade,
    Downgrade,
    UpDown,
    Write,
    Read,
    #[default]
    WriteRead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Environment {
    All,
    Client,
    Gateway,
    Server,
    None,
}
