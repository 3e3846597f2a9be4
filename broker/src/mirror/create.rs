//! Creates a mirror, after a survey of what it can and cannot copy.

use std::fmt::Display;
use std::sync::Arc;

use goatq_controller::decide::mirrors::{CreateMirror, MirrorChangeError};
use goatq_controller::record::MirrorRecord;
use goatq_controller::topic_name;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};

use super::link::{Link, shortened};
use super::offsets::{is_share_group, list_groups};
use super::source::{SourceMetadata, check};
use super::wire::{MirrorError, Survey};
use super::{Mirrors, acls};

const MAX_PROPERTIES: usize = 100;
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
/// Most names in one message.
const MAX_NAMES: usize = 50;

/// Checks the settings, and drops the client properties that do not concern security.
fn validate(mirror: &mut MirrorRecord) -> Result<(), MirrorError> {
    if topic_name::check(&mirror.name).is_err() {
        return Err(MirrorError::invalid(
            "A mirror's name has 1 to 249 letters, digits, dots, underscores and hyphens.",
        ));
    }
    mirror.properties.retain(|entry| {
        ["security.", "ssl.", "sasl.", "enable.ssl."].iter().any(|prefix| entry.key.starts_with(prefix))
    });
    let texts = [&mirror.source, &mirror.topics, &mirror.excluded_topics, &mirror.groups];
    let mut texts = texts.into_iter().chain(mirror.properties.iter().flat_map(|entry| [&entry.key, &entry.value]));
    if mirror.properties.len() > MAX_PROPERTIES || texts.any(|text| text.len() > MAX_VALUE_BYTES) {
        return Err(MirrorError::invalid(format!(
            "A mirror can have {MAX_PROPERTIES} security settings, each of {MAX_VALUE_BYTES} bytes."
        )));
    }
    Ok(())
}

/// Formats `what: names; remedy`, unless there are no names.
fn note(what: &str, names: &[impl Display], remedy: &str) -> Option<String> {
    let shown: Vec<_> = names.iter().take(MAX_NAMES).map(ToString::to_string).collect();
    let more = if names.len() > MAX_NAMES { format!(" and {} more", names.len() - MAX_NAMES) } else { String::new() };
    (!names.is_empty()).then(|| format!("{what}: {}{more}; {remedy}", shown.join(", ")))
}

async fn scram_users(link: &Link, source: &SourceMetadata) -> Result<Option<String>, MirrorError> {
    let response = link.source.send(&source.origin, &DescribeUserScramCredentialsRequest { users: None }, 0).await?;
    check(response.error_code, "its users")?;
    let users: Vec<_> = response.results.into_iter().map(|result| result.user).collect();
    Ok(note("SCRAM passwords", &users, "Kafka never reveals them, so set them with `goatq user create`"))
}

async fn quotas(link: &Link, source: &SourceMetadata) -> Result<Option<String>, MirrorError> {
    let response = link.source.send(&source.origin, &DescribeClientQuotasRequest::default(), 1).await?;
    check(response.error_code, "its quotas")?;
    let entities = response.entries.iter().flatten().map(|quota| {
        let parts = quota
            .entity
            .iter()
            .map(|part| format!("{}={}", part.entity_type, part.entity_name.as_deref().unwrap_or("<default>")));
        parts.collect::<Vec<_>>().join(" ")
    });
    Ok(note("client quotas", &entities.collect::<Vec<_>>(), "set them with `goatq quota set`"))
}

impl Mirrors {
    /// Surveys the source and, unless the command only validates, creates the mirror.
    pub(crate) async fn create(&self, mut command: CreateMirror) -> Result<Survey, MirrorError> {
        validate(&mut command.mirror)?;
        if self.applied.image().features.format_level() < 2 {
            // The active controller may be too old to know the command.
            return Err(MirrorChangeError::FormatLevel.into());
        }
        command.mirror.id = self.find(&command.mirror.name).map(|old| old.id).unwrap_or_default();
        let link = Link::new(self, Arc::new(command.mirror.clone()))?;
        let source = link.refresh().await?;
        command.mirror.source_cluster_id = source.cluster_id.clone();
        let survey = self.survey(&link, &source).await?;
        self.controller.submit(command).await??;
        self.applied.wait_for(self.controller.image().applied_index).await;
        Ok(survey)
    }

    async fn survey(&self, link: &Link, source: &SourceMetadata) -> Result<Survey, MirrorError> {
        let plan = self.plan_topics(link, source, None).await?;
        let mut notes = shortened(plan.problems);
        for (config, topics) in &plan.ignored {
            notes.extend(note(&format!("topic config {config}"), topics, "goatQ does not support it"));
        }
        let groups = list_groups(link, source, &mut notes).await;
        let (shares, groups): (Vec<_>, Vec<_>) = groups.into_iter().map(|(_, group)| group).partition(is_share_group);
        let shares: Vec<_> = shares.into_iter().map(|group| group.group_id).collect();
        notes.extend(note("share groups", &shares, "set their start offsets with `goatq group reset-offsets`"));
        let acls = acls::read(link, source).await.unwrap_or_else(|error| {
            notes.push(format!("ACLs: {error}"));
            None
        });
        let acls = acls.unwrap_or_default();
        if acls.unknown > 0 {
            notes.push(format!("{} ACL(s) whose resource type or operation Apache Kafka does not have", acls.unknown));
        }
        if !acls.acls.is_empty() && self.config.current().security.access.is_none() {
            notes.push(
                "authorization: the ACLs have no effect until this cluster sets authorizer.class.name".to_owned(),
            );
        }
        for (what, found) in
            [("SCRAM passwords", scram_users(link, source).await), ("client quotas", quotas(link, source).await)]
        {
            notes.extend(found.unwrap_or_else(|error| match error.code == ErrorCode::UnsupportedVersion.code() {
                true => Some(format!("{what}, if any")),
                false => Some(format!("{what}, if any: {error}")),
            }));
        }
        notes.push("broker and group configs, users in JAAS files and delegation tokens, if any".to_owned());
        Ok(Survey {
            source_cluster_id: source.cluster_id.clone(),
            topics: plan.create.into_iter().map(|(topic, _)| (topic.name, topic.partitions)).collect(),
            groups: groups.into_iter().map(|group| group.group_id).collect(),
            acls: acls.acls.len(),
            not_copied: notes,
        })
    }
}
