//! The config of a subject or a context. These routes do not follow aliases.

use rpds::RedBlackTreeMapSync;
use serde_json::{Map, Value};

use super::{Call, Handled, describe};
use crate::access::Right;
use crate::contract::RuleSet;
use crate::outcome::{Code, Refusal};
use crate::record::Key;
use crate::settings::{Config, Level, Policy};
use crate::subject::{GLOBAL_CONTEXT, Subject};
use crate::{Change, Outcome, Record, json};

/// The level has one name in an update and its response, and another everywhere else.
const UPDATED_LEVEL: &str = "compatibility";
const LEVEL: &str = "compatibilityLevel";
const POLICY: &str = "compatibilityPolicy";

impl Call<'_> {
    pub(super) fn get_config(&self, scope: &Subject) -> Handled {
        self.require_to_see_settings(scope)?;
        let config = if self.query.flag("defaultToGlobal") {
            Some(self.registry.effective_config(scope).clone())
        } else {
            own_setting(&self.registry.configs, scope)
        };
        Ok(respond(config.ok_or_else(|| no_setting(Code::NoConfig, scope, "config"))?))
    }

    pub(super) fn set_config(&self, scope: &Subject) -> Handled {
        self.require_on_scope(Right::ALTER_CONFIGS, scope)?;
        let old = self.registry.configs.get(scope).cloned().unwrap_or_default();
        let config = updated(&old, json::body(self.body)?)?;
        config.default_rule_set.iter().chain(&config.override_rule_set).try_for_each(RuleSet::check)?;
        scope.check_scope()?;
        let stored = config.clone().without_empty_names();
        if let Some(alias) = stored.alias.as_ref().filter(|_| stored.alias != old.alias) {
            let target = scope.resolve(alias);
            target.check_scope()?;
            self.require(Right::READ, &target)?;
        }
        self.require_writable(scope)?;

        let mut response = fields(&config);
        if let Some(level) = response.remove(LEVEL) {
            response.insert(UPDATED_LEVEL.to_owned(), level);
        }
        let change = Change::new("set config", scope, summary(&stored));
        Ok(Outcome::json(&response).writing(vec![Record::config(scope, &stored)], change))
    }

    pub(super) fn delete_config(&self, scope: &Subject) -> Handled {
        self.require_on_scope(Right::ALTER_CONFIGS, scope)?;
        let config = own_setting(&self.registry.configs, scope).ok_or_else(|| Refusal::subject_not_found(scope))?;
        self.require_writable(scope)?;
        let change = Change::new("deleted config", scope, String::new());
        Ok(respond(config).writing(vec![Key::Config(scope.clone()).tombstone()], change))
    }

    pub(super) fn require_to_see_settings(&self, scope: &Subject) -> Result<(), Refusal> {
        self.require_on_scope(
            if scope.is_context() { Right::DESCRIBE_CONFIGS } else { Right::SEE_SUBJECT_CONFIGS },
            scope,
        )
    }
}

/// The default context and the global context always have a setting.
pub(super) fn own_setting<T: Clone + Default>(
    settings: &RedBlackTreeMapSync<Subject, T>,
    scope: &Subject,
) -> Option<T> {
    let has_default = scope.as_str().is_empty() || scope.context() == GLOBAL_CONTEXT;
    settings.get(scope).cloned().or_else(|| has_default.then(T::default))
}

pub(super) fn no_setting(code: Code, scope: &Subject, setting: &str) -> Refusal {
    let scope = describe(scope);
    Refusal::new(code, format!("No {setting} is set for {scope}; add defaultToGlobal=true for the one that applies"))
}

fn respond(mut config: Config) -> Outcome {
    config.compatibility_level = Some(config.level());
    Outcome::json(&config)
}

fn fields(config: &Config) -> Map<String, Value> {
    match serde_json::to_value(config) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    }
}

/// An absent field keeps its value, and null clears it.
fn updated(old: &Config, mut update: Map<String, Value>) -> Result<Config, Refusal> {
    update.remove(LEVEL);
    if let Some(level) = update.remove(UPDATED_LEVEL) {
        let level = if level.is_null() { level } else { json::name_of(&parse_level(&level)?).into() };
        update.insert(LEVEL.to_owned(), level);
    }
    if let Some(policy) = update.get_mut(POLICY) {
        let known = policy.as_str().and_then(json::variant::<Policy>);
        *policy = known.map(|policy| json::name_of(&policy)).into();
    }
    let mut merged = fields(old);
    merged.extend(update);
    serde_json::from_value(merged.into()).map_err(|error| json::bad_body(&error))
}

fn parse_level(level: &Value) -> Result<Level, Refusal> {
    level.as_str().and_then(json::variant).ok_or_else(|| {
        let message = "Invalid compatibility level; use NONE, BACKWARD, FORWARD or FULL, or one of the last three with \
                       the suffix _TRANSITIVE";
        Refusal::new(Code::InvalidLevel, message)
    })
}

/// Leaves out metadata and rules, which may hold secrets.
fn summary(config: &Config) -> String {
    let entry = |(name, value): (String, Value)| if value.is_object() { name } else { format!("{name}={value}") };
    fields(config).into_iter().map(entry).collect::<Vec<_>>().join(", ")
}
