//! Records who turns on a group's dead letters; see [`goatq_auth::owners`].

use std::collections::BTreeSet;

use goatq_auth::owners::Owner;
use goatq_config::check::list_items;
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC, registry};
use goatq_controller::decide::configs::{AlterConfigsResponse, ConfigChange, ConfigOperation};
use goatq_controller::decide::owners::{ConfigUpdate, ConfigureWithOwner};
use goatq_controller::format::ANNOTATIONS_LEVEL;
use goatq_controller::image::{AclOperation, ConfigKind, ConfigResource};

use super::submit::{WireError, submit};
use crate::RequestContext;

impl RequestContext {
    /// Returns the client as an owner. Without an authorizer the principal means nothing, and would lack all rights
    /// once there is one.
    pub(crate) fn as_owner(&self) -> Option<String> {
        self.node.access.as_ref().map(|_| Owner::encode(self.connection.actor()))
    }

    /// Returns whether the metadata can store owners.
    pub(crate) fn stores_owners(&self) -> bool {
        self.node.image().features.format_level() >= ANNOTATIONS_LEVEL
    }
}

/// The groups whose dead letters one request turns on or directs.
#[derive(Default)]
pub(crate) struct Claims {
    claimed: BTreeSet<String>,
    has_groups: bool,
}

impl Claims {
    /// Notes the changes to a resource.
    ///
    /// # Errors
    /// The changes send records to a topic on which the client lacks Write, or make a queue read one on which it lacks
    /// Read.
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
        let stored = image.configs.value(resource, registry::TOPICS).unwrap_or_default();
        for topic in list_items(new(registry::TOPICS).unwrap_or_default()) {
            if list_items(stored).all(|known| known != topic) {
                cx.require_on_group(AclOperation::Read, &resource.name, "Starting a queue")?;
                cx.require_on_topic(AclOperation::Read, topic, "Starting a queue")?;
            }
        }
        let copies = new(COPY_RECORD).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let topic = new(DEAD_LETTER_TOPIC).or(image.configs.value(resource, DEAD_LETTER_TOPIC).filter(|_| copies));
        let topic = topic.map(str::trim).filter(|topic| !topic.is_empty());
        if let Some(topic) = topic {
            cx.require_on_topic(AclOperation::Write, topic, "Sending dead letters")?;
        }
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
        update: ConfigUpdate,
    ) -> Result<AlterConfigsResponse, WireError> {
        let is_plain = !(self.has_groups && cx.stores_owners());
        match update {
            ConfigUpdate::Replace(command) if is_plain => submit(cx, command, 0).await,
            ConfigUpdate::Change(command) if is_plain => submit(cx, command, 0).await,
            update => submit(cx, ConfigureWithOwner { update, claimed: self.claimed, owner: cx.as_owner() }, 0).await,
        }
    }
}
