//! Records who turns on a group's dead letters; see [`goatq_auth::owners`].

use std::collections::{BTreeMap, BTreeSet};

use goatq_auth::owners::Owner;
use goatq_config::check::list_items;
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC, GroupQueue};
use goatq_metadata::decide::configs::{AlterConfigsResponse, ConfigChange, ConfigOperation};
use goatq_metadata::decide::owners::{ConfigUpdate, ConfigureWithOwner};
use goatq_metadata::image::{AclOperation, ConfigKind, ConfigResource};

use super::dead_letter_name;
use super::submit::{WireError, submit};
use crate::RequestContext;

impl RequestContext {
    /// Returns the client as an owner. Without an authorizer the principal means nothing, and would lack all rights
    /// once there is one.
    pub(crate) fn as_owner(&self) -> Option<String> {
        self.node.access.as_ref().map(|_| Owner::encode(self.connection.actor(), self.groups_to_store()))
    }
}

type Values = BTreeMap<String, String>;

fn changed(mut values: Values, changes: &[ConfigChange]) -> Values {
    for ConfigChange { key, operation, value } in changes {
        let old = values.remove(&**key).unwrap_or_default();
        let given = value.as_deref().unwrap_or_default();
        let items: Vec<_> = match operation {
            ConfigOperation::Delete => continue,
            ConfigOperation::Set => vec![given],
            ConfigOperation::Append => list_items(&old).chain(list_items(given)).collect(),
            ConfigOperation::Subtract => {
                list_items(&old).filter(|it| list_items(given).all(|item| item != *it)).collect()
            }
        };
        values.insert(key.to_string(), items.join(","));
    }
    values
}

/// Returns the topics whose producers a queue rejects at its limit. An unregistered group can come to read any.
fn limited_topics(queue: &GroupQueue) -> Vec<&str> {
    if queue.max_depth.is_none() || queue.sheds_oldest {
        Vec::new()
    } else if queue.topics.is_empty() {
        vec!["*"]
    } else {
        queue.topics.iter().map(String::as_str).collect()
    }
}

/// The groups whose dead letters one request turns on or directs.
#[derive(Default)]
pub(crate) struct Claims {
    claimed: BTreeSet<String>,
    has_groups: bool,
    replaces: bool,
}

impl Claims {
    /// For a caller that has checked the rights itself.
    pub(crate) fn of_groups(claimed: BTreeSet<String>) -> Self {
        Self { has_groups: !claimed.is_empty(), claimed, replaces: false }
    }

    /// For a request that replaces whole configs.
    pub(crate) fn replacing() -> Self {
        Self { replaces: true, ..Self::default() }
    }

    /// Notes the changes to a resource.
    ///
    /// # Errors
    /// The changes send records to a topic on which the client lacks Write, let a queue reject its producers, or make a
    /// queue read one on which the client lacks Read. Or they give a queue a dead-letter topic that cannot work.
    pub(crate) fn add(
        &mut self,
        cx: &RequestContext,
        resource: &ConfigResource,
        changes: &[ConfigChange],
    ) -> Result<(), WireError> {
        if resource.kind != ConfigKind::Group {
            return Ok(());
        }
        self.has_groups = true;
        let new = |key: &str| {
            let change = changes.iter().find(|change| change.key == key)?;
            Some(change.value.as_deref().filter(|_| change.operation == ConfigOperation::Set).unwrap_or_default())
        };
        let image = cx.node.image();
        let stored = image.config(resource).cloned().unwrap_or_default();
        let before = GroupQueue::build(&stored);
        let after = GroupQueue::build(&changed(if self.replaces { Values::new() } else { stored }, changes));
        for topic in after.topics.iter().filter(|topic| !before.reads(topic)) {
            cx.require_on_group(AclOperation::Read, &resource.name, "Starting a queue")?;
            cx.require_on_topic(AclOperation::Read, topic, "Starting a queue")?;
        }
        let limited = limited_topics(&before);
        for topic in limited_topics(&after) {
            if !limited.contains(&topic) || after.max_depth < before.max_depth {
                cx.require_on_topic(AclOperation::Write, topic, "Rejecting producers at queue.max.depth")?;
            }
        }
        let copies = new(COPY_RECORD).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let topic = new(DEAD_LETTER_TOPIC).or(image.configs.value(resource, DEAD_LETTER_TOPIC).filter(|_| copies));
        let topic = topic.map(str::trim).filter(|topic| !topic.is_empty());
        if let Some(topic) = topic {
            cx.require_on_topic(AclOperation::Write, topic, "Sending dead letters")?;
            cx.require_lasting(AclOperation::Write, topic, "Sending dead letters")?;
            for source in &after.topics {
                cx.require_lasting(AclOperation::Read, source, "Sending dead letters")?;
            }
        }
        dead_letter_name::check(cx, &resource.name, &before, &after)?;
        if copies || topic.is_some() {
            self.claimed.insert(resource.name.clone());
        }
        Ok(())
    }

    /// Submits the change, with the client as the owner of what it claims.
    ///
    /// # Errors
    /// See [`submit`].
    pub(crate) async fn submit(
        self,
        cx: &RequestContext,
        mut update: ConfigUpdate,
    ) -> Result<AlterConfigsResponse, WireError> {
        crate::access_keys::encrypt::passwords(cx, &mut update)?;
        let is_plain = !self.has_groups;
        match update {
            ConfigUpdate::Replace(command) if is_plain => submit(cx, cx.guarded(command), 0).await,
            ConfigUpdate::Change(command) if is_plain => submit(cx, cx.guarded(command), 0).await,
            update => {
                let command = ConfigureWithOwner { update, claimed: self.claimed, owner: cx.as_owner() };
                submit(cx, cx.guarded(command), 0).await
            }
        }
    }
}
