//! Writes each successful administrative change to the audit log and the audit trail.
//!
//! The node that received the request writes the line. A request that times out is not logged, although it may still
//! take effect.

use std::fmt::Display;

use goatq_auth::audit::ConfigValues;
use goatq_config::key::Kind;
use goatq_config::overrides;
use goatq_config::table::{group_key, topic_key};
use goatq_metadata::decide::configs::{ChangedValue, ConfigOperation};
use goatq_metadata::image::{Acl, ConfigKind, ConfigResource};

use crate::RequestContext;

impl RequestContext {
    /// Logs that the client performed `action` on `resource`. No argument may contain a secret.
    pub(crate) fn log_change(&self, action: &'static str, resource: impl Display, details: impl Display) {
        self.node.audit.change(self.connection.actor(), action, resource, details);
    }

    /// Like [`Self::log_change`], but leaves the audit trail out.
    pub(crate) fn log_line(&self, action: &'static str, resource: impl Display, details: impl Display) {
        self.node.audit.log_change(self.connection.actor(), action, &resource, &details);
    }

    /// Logs the request to change one config key. Hides the values of passwords and of unknown keys.
    pub(crate) fn log_config_change(
        &self,
        target: &ConfigResource,
        operation: ConfigOperation,
        key: &str,
        value: Option<&str>,
    ) {
        let resource = format_args!("{:?}:{}", target.kind, target.name);
        match value.filter(|_| operation != ConfigOperation::Delete) {
            Some(value) => {
                let value = shown(target.kind, key, value);
                self.log_line("altered config", resource, format_args!("{operation:?} {key}={value}"));
            }
            None => self.log_line("altered config", resource, format_args!("{operation:?} {key}")),
        }
    }

    /// Adds the values that the controller has changed to the audit trail.
    pub(crate) fn keep_config_changes(&self, changed: &[ChangedValue]) {
        for ChangedValue { resource, key, old, new } in changed {
            let [old, new] =
                [old, new].map(|it| it.as_deref().map(|value| shown(resource.kind, key, value).to_owned()));
            let name = format_args!("{:?}:{}", resource.kind, resource.name);
            self.node.audit.keep_config(self.connection.actor(), &name, ConfigValues { key: key.clone(), old, new });
        }
    }

    /// Logs a config that a restore or a mirror has set where none was.
    pub(crate) fn log_new_config(&self, target: &ConfigResource, key: &str, value: &str) {
        self.log_config_change(target, ConfigOperation::Set, key, Some(value));
        let change = ChangedValue { resource: target.clone(), key: key.into(), old: None, new: Some(value.into()) };
        self.keep_config_changes(&[change]);
    }

    /// Logs a created or deleted ACL or membership.
    pub(crate) fn log_acl_change(&self, acl: &Acl, is_new: bool) {
        let Acl { resource_type, resource_name, pattern_type, principal, host, operation, allows } = acl;
        if acl.is_membership() {
            let action = if is_new { "added member" } else { "removed member" };
            return self.log_change(action, format_args!("Role:{resource_name}"), principal);
        }
        let action = if is_new { "created ACL" } else { "deleted ACL" };
        let permission = if *allows { "Allow" } else { "Deny" };
        let resource = format_args!("{resource_type:?}:{pattern_type:?}:{resource_name}");
        self.log_change(action, resource, format_args!("{permission} {operation:?} for {principal} from {host}"));
    }
}

fn shown<'a>(kind: ConfigKind, key: &str, value: &'a str) -> &'a str {
    if is_sensitive(kind, key) { "[hidden]" } else { value }
}

fn is_sensitive(kind: ConfigKind, key: &str) -> bool {
    let definition = match kind {
        ConfigKind::ClientQuota => return false,
        ConfigKind::Topic => topic_key(key),
        ConfigKind::Group => group_key(key),
        ConfigKind::Broker => overrides::definition(key),
        _ => None,
    };
    definition.is_none_or(|definition| definition.kind == Kind::Password)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_and_unknown_keys_are_sensitive() {
        for key in ["sasl.jaas.config", "ssl.keystore.key", "listener.name.a.ssl.keystore.key", "plugin.token"] {
            assert!(is_sensitive(ConfigKind::Broker, key), "{key}");
        }
        assert!(!is_sensitive(ConfigKind::Broker, "log.retention.ms"));
    }
}
