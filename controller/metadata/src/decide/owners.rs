//! Owners: the users for whom brokers copy records after a request has ended.
//!
//! An owner is an annotation whose value only brokers interpret.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::configs::{AlterConfigs, AlterConfigsResponse, ConfigCommand, IncrementalAlterConfigs};
use super::guardrails::{Judge, Judged};
use super::subjects::{DEAD_LETTER_OWNER, MIRROR_OWNER};
use super::{Command, Context, Decision};
use crate::image::ConfigKind;
use crate::record::MetadataRecord;

/// The subject of the owners of dead letters, by group. Only a group with a dead-letter topic has one.
pub const DEAD_LETTER_OWNERS: &str = DEAD_LETTER_OWNER.row.name;
/// The subject of the owners of mirrors, by mirror id.
pub const MIRROR_OWNERS: &str = MIRROR_OWNER.row.name;
/// The group config that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// Either kind of config change.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ConfigUpdate {
    /// Replaces whole configs.
    Replace(AlterConfigs),
    /// Changes single values.
    Change(IncrementalAlterConfigs),
}

/// Changes configs and, in the same entry, the owners of the groups' dead letters.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ConfigureWithOwner {
    /// The change.
    pub update: ConfigUpdate,
    /// The groups whose dead letters the change turns on or directs.
    pub claimed: BTreeSet<String>,
    /// Their new owner. `None` leaves them without one.
    pub owner: Option<String>,
}

impl Command for ConfigureWithOwner {
    type Response = AlterConfigsResponse;

    fn decide(self, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        self.decide_before(&mut Judge::exempt(), cx)
    }
}

impl Judged for ConfigureWithOwner {
    fn decide_before(self, judge: &mut Judge<'_>, cx: &mut Context<'_>) -> Decision<AlterConfigsResponse> {
        let (validate_only, mut decision) = match self.update {
            ConfigUpdate::Replace(command) => (command.validate_only, command.decide_with(judge, cx, &[])),
            ConfigUpdate::Change(command) => (command.validate_only, command.decide_with(judge, cx, &[])),
        };
        if validate_only {
            return decision;
        }
        let mut new_topics = BTreeMap::new();
        for record in &decision.records {
            if let MetadataRecord::Config(config) = record
                && config.resource_type == ConfigKind::Group.id()
                && config.key == DEAD_LETTER_TOPIC
            {
                new_topics.insert(config.resource_name.to_string(), config.value.clone());
            }
        }
        let changed = decision.response.resources.iter().filter(|(it, ok)| it.kind == ConfigKind::Group && ok.is_ok());
        for (group, _) in changed {
            let old_topic = cx.image.configs.value(group, DEAD_LETTER_TOPIC);
            let topic = new_topics.get(&group.name).map_or(old_topic, Option::as_deref);
            let old = DEAD_LETTER_OWNER.text(cx.image, &group.name);
            let new = if self.claimed.contains(&group.name) { self.owner.as_deref() } else { old };
            let new = new.filter(|_| topic.is_some_and(|topic| !topic.trim().is_empty()));
            if new != old {
                decision.records.push(DEAD_LETTER_OWNER.set(&group.name, new.map(str::to_owned).as_ref()));
            }
        }
        decision
    }
}

/// Sets the owner of a mirror, and removes the owners of deleted mirrors.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SetMirrorOwner {
    /// The mirror's name.
    pub name: String,
    /// `None` leaves it without one.
    pub owner: Option<String>,
}

impl Command for SetMirrorOwner {
    type Response = ();

    fn decide(self, cx: &mut Context<'_>) -> Decision<()> {
        let mirrors = cx.image.topics.mirrors();
        let mut records = MIRROR_OWNER.remove_if(cx.image, |id| mirrors.iter().all(|mirror| mirror.id != id));
        let id = mirrors.by_name(&self.name).map(|mirror| mirror.id);
        if let Some(id) = id.filter(|id| MIRROR_OWNER.text(cx.image, id) != self.owner.as_deref()) {
            records.push(MIRROR_OWNER.set(&id, self.owner.as_ref()));
        }
        Decision { records, response: () }
    }
}
