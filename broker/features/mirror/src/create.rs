//! Creates a mirror, after a survey of what it can and cannot copy.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use goatq_config::internal_topic::InternalTopic;
use goatq_config::layers::Source;
use goatq_config::{LiveConfig, schemas};
use goatq_metadata::decide::mirrors::{CreateMirror, PRINCIPALS_PROPERTY, Principals, RoleAcls, literal_acls};
use goatq_metadata::format::Gate;
use goatq_metadata::image::{Acl, ConfigKind, PatternType, ROLE_PREFIX, ResourceType};
use goatq_metadata::record::MirrorRecord;
use goatq_metadata::topic_name;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::describe_configs::DescribeConfigsResourceResult;
use goatq_protocol::message::{DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest};
use goatq_rpc::inventory::{Carried, StateKind};
use goatq_rpc::mirror::{COPY_PROPERTY, MirrorError, PIN_PROPERTY, RISK, SCHEMA_CONFLICTS_PROPERTY, Survey};
use goatq_security::providers::PROVIDERS_KEY;

use super::access::AccessChange;
use super::defaults::{Pin, Requester, accepts_pins};
use super::link::{Link, pattern, shortened};
use super::offsets::list_groups;
use super::source::{SourceMetadata, check};
use super::topics::TopicPlan;
use super::{Mirrors, acls, guardrails, origins, reverse, safety, security, standby, unsupported};

const MAX_PROPERTIES: usize = 100;
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
/// Most names in one message.
const MAX_NAMES: usize = 50;
const NO_AUTHORIZER: &str = "The source has ACLs, which this cluster would not enforce: every client could read the \
    copies. Set authorizer.class.name on all nodes, or leave the ACLs out with --no-acls.";
const UNREAD_ACLS: &str = "The mirror copies no new topic until it can read the source's ACLs, because a DENY could get \
    lost. Give its user Describe on the source's cluster, or leave the ACLs out with --no-acls.";

/// Checks the settings, and drops the client properties that do not concern security.
pub(crate) fn validate(mirror: &mut MirrorRecord, config: &LiveConfig) -> Result<(), MirrorError> {
    if topic_name::check(&mirror.name).is_err() {
        return Err(MirrorError::invalid(
            "A mirror's name has 1 to 249 letters, digits, dots, underscores and hyphens.",
        ));
    }
    mirror.properties.retain(|entry| {
        ["security.", "ssl.", "sasl.", "enable.ssl."].iter().any(|prefix| entry.key.starts_with(prefix))
            || [COPY_PROPERTY, PIN_PROPERTY, PRINCIPALS_PROPERTY, SCHEMA_CONFLICTS_PROPERTY, PROVIDERS_KEY]
                .contains(&&*entry.key)
    });
    let texts = [&mirror.source, &mirror.topics, &mirror.excluded_topics, &mirror.groups];
    let texts = texts.into_iter().chain(mirror.properties.iter().flat_map(|entry| [&entry.key, &entry.value]));
    if mirror.properties.len() > MAX_PROPERTIES || texts.map(|text| text.len()).max() > Some(MAX_VALUE_BYTES) {
        return Err(MirrorError::invalid(format!(
            "A mirror can have {MAX_PROPERTIES} security settings, each of {MAX_VALUE_BYTES} bytes."
        )));
    }
    let is_role = |role: &String| role.strip_prefix(ROLE_PREFIX).is_some_and(|name| !name.is_empty());
    if !Principals::of(mirror).is_ok_and(|principals| principals.mapped.values().all(is_role)) {
        return Err(MirrorError::invalid("A mirror can map a principal only to Role:NAME."));
    }
    security::check_references(mirror, config)?;
    mirror.properties.retain(|entry| entry.key != PROVIDERS_KEY);
    Ok(())
}

/// Formats `what: names; remedy`, unless there are no names.
pub(crate) fn note(what: &str, names: &[impl Display], remedy: &str) -> Option<String> {
    let shown: Vec<_> = names.iter().take(MAX_NAMES).map(ToString::to_string).collect();
    let more = if names.len() > MAX_NAMES { format!(" and {} more", names.len() - MAX_NAMES) } else { String::new() };
    (!names.is_empty()).then(|| format!("{what}: {}{more}; {remedy}", shown.join(", ")))
}

/// Warns of each name or simple pattern in a list that matches no topic of the source.
fn unmatched(option: &str, list: &str, source: &SourceMetadata) -> Option<String> {
    // Within brackets, a bar does not separate two entries.
    let entries = list.split('|').filter(|entry| !entry.is_empty() && !list.contains(['(', '[']));
    let is_unmatched = |entry: &&str| pattern(entry).is_ok_and(|it| !source.topics.keys().any(|name| it.matches(name)));
    let names: Vec<_> = entries.filter(is_unmatched).collect();
    note(&format!("{option} matches no topic of the source"), &names, "check the spelling")
}

async fn scram_users(link: &Link, source: &SourceMetadata) -> Result<Option<String>, MirrorError> {
    // An empty list means all users. To a null one, Kafka 4.4 does not respond if it denies the request.
    let request = DescribeUserScramCredentialsRequest { users: Some(Vec::new()) };
    let response = link.source.send(&source.origin, &request, 0).await?;
    check(response.error_code, "its users")?;
    let users: Vec<_> = response.results.into_iter().map(|result| result.user).collect();
    Ok(note("SCRAM passwords", &users, "set them with `goatq user create`, or use --copy users with a goatQ source"))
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

/// Returns whether a source with these broker settings can have a kind of state.
fn may_have(kind: StateKind, configs: &[DescribeConfigsResourceResult], has_queues: bool) -> bool {
    let sets = |part: &str| configs.iter().any(|config| safety::is_explicit(config) && config.name.contains(part));
    let has_layer = |layer: Source| configs.iter().any(|config| config.config_source == layer as i8);
    match kind {
        StateKind::AccessKeys => sets("sqs."),
        StateKind::Tokens => sets("delegation.token."),
        StateKind::ClusterConfigs => has_layer(Source::DynamicDefault),
        StateKind::BrokerConfigs => has_layer(Source::DynamicBroker) || sets("ssl.") || sets("sasl."),
        StateKind::Owners => has_queues,
        StateKind::StoreClaim => sets("remote.log.storage.url"),
        _ => true,
    }
}

impl Mirrors {
    /// Surveys the source and, unless the command only validates, creates the mirror.
    pub fn create<'a>(
        &'a self,
        mut command: CreateMirror,
        caller: &'a str,
        requester: &'a dyn Requester,
    ) -> BoxFuture<'a, Result<Survey, MirrorError>> {
        Box::pin(async move {
            validate(&mut command.mirror, &self.config)?;
            let old = self.find(&command.mirror.name).unwrap_or_default();
            command.mirror.id = old.id;
            command.mirror.properties.extend(old.properties.iter().filter(|it| reverse::is_own_property(it)).cloned());
            Principals::inherit(&mut command.mirror, &old)
                .map_err(|error| MirrorError::invalid(format!("Invalid principals: {error}.")))?;
            let link = Link::new(self, Arc::new(command.mirror.clone()))?;
            let source = link.refresh().await?;
            command.mirror.source_cluster_id = source.cluster_id.clone();
            let mut plan = Box::pin(self.plan_topics(&link, &source, None)).await?;
            let pins: Vec<Pin> = std::mem::take(&mut plan.pins).into_values().collect();
            let conflict = plan.conflict.take();
            let (mut survey, holds) = Box::pin(self.survey(&link, &source, plan)).await?;
            // A mirror that already copies the ACLs has a lasting warning, and must be able to get new credentials.
            if old.acls {
                survey.warnings.append(&mut survey.blockers);
            }
            match conflict {
                // A mirror that exists must be able to get new credentials. It leaves those topics out.
                Some(conflict) if !old.id.is_zero() => survey.not_copied.push(conflict),
                Some(conflict) => survey.blockers.insert(0, conflict),
                None => {}
            }
            if !command.validate_only && !survey.blockers.is_empty() {
                return Err(MirrorError::invalid(&survey.blockers[0]));
            }
            // The mirror can begin with the other topics, or wait.
            if command.validate_only {
                survey.blockers.extend(holds);
            } else {
                survey.warnings.extend(holds.iter().map(|hold| format!("{RISK}{hold}")));
            }
            let handover = Box::pin(self.plan_rebuild(&link, &source, caller, &mut survey.warnings)).await?;
            if accepts_pins(&command.mirror) {
                survey.warnings.extend(pins.iter().filter_map(Pin::risk));
            } else {
                Box::pin(self.settle_defaults(&command, &pins, requester, &mut survey)).await?;
            }
            let is_dry_run = command.validate_only;
            self.store(command).await?;
            if !is_dry_run && !handover.is_empty() {
                let taken = async { self.hand_over(self.find(&link.mirror.name)?.id, handover).await };
                Box::pin(taken).await.map_err(|error| {
                    let remedy = "Delete it with --delete-topics, and create it again.";
                    MirrorError::invalid(format!(
                        "The mirror could not take over the earlier copies: {error}. {remedy}"
                    ))
                })?;
            }
            Ok(survey)
        })
    }

    /// Adopts the defaults that this cluster can. Records that still depend on a pin fail a new mirror's dry run.
    async fn settle_defaults(
        &self,
        command: &CreateMirror,
        pins: &[Pin],
        requester: &dyn Requester,
        survey: &mut Survey,
    ) -> Result<(), MirrorError> {
        let plan = self.plan_defaults(pins, command.mirror.id, requester.may_alter_cluster_configs());
        survey.adopted_defaults = plan.adopted;
        survey.warnings.extend(plan.unbounded_growth);
        if command.validate_only && self.find(&command.mirror.name).is_err() {
            survey.blockers.extend(plan.risks);
        } else {
            survey.warnings.extend(plan.risks);
        }
        if !command.validate_only && !survey.adopted_defaults.is_empty() {
            self.store(CreateMirror { validate_only: true, ..command.clone() }).await?;
            self.adopt_defaults(&survey.adopted_defaults, requester).await?;
        }
        Ok(())
    }

    /// Stores a mirror's settings, and encrypts its secrets if the cluster can.
    pub async fn store(&self, mut command: CreateMirror) -> Result<(), MirrorError> {
        security::encrypt(&mut command.mirror, self.config.keyring())?;
        self.controller.submit(command).await??;
        self.applied.wait_for(self.controller.image().applied_index).await;
        Ok(())
    }

    async fn survey(
        &self,
        link: &Link,
        source: &SourceMetadata,
        plan: TopicPlan,
    ) -> Result<(Survey, Vec<String>), MirrorError> {
        let mut notes = shortened(plan.problems);
        for ((config, reason), topics) in &plan.ignored {
            let remedy = format!("goatQ does not support it ({reason}), so remove it from your topic declarations");
            notes.extend(note(&format!("topic config {config}"), topics, &remedy));
        }
        let remedy = "the copies use local disks until you run `goatq topic alter TOPIC -c remote.storage.enable=true`";
        notes.extend(note("tiered storage", &plan.tiered, remedy));
        let groups = list_groups(link, source, &mut notes).await;
        let image = self.applied.image();
        let mut factors: Vec<(&str, usize)> = Vec::new();
        for (topic, _) in &plan.create {
            factors.push((&*topic.name, topic.replication_factor.unsigned_abs().into()));
        }
        for copy in image.topics.mirrors().read_only_topics_of(link.mirror.id) {
            let first = image.topics.by_id(&copy.topic_id).and_then(|topic| topic.partition(0));
            factors.extend(first.map(|partition| (&*copy.name, partition.target_replicas().len())));
        }
        let differences = safety::replicas(source, factors);
        let mut survey = Survey {
            source_cluster_id: source.cluster_id.clone(),
            differences,
            topics: plan.create.into_iter().map(|(topic, _)| (topic.name, topic.partitions)).collect(),
            groups: groups.into_iter().map(|(_, group)| group.group_id).collect(),
            not_copied: notes,
            principals: link.principals.clone(),
            ..Survey::default()
        };
        if plan.adopt.is_some() {
            survey.topics.insert(schemas::TOPIC.into(), 1);
            let warning = "the source continues this cluster's schema registry, which is read-only until the promotion";
            survey.warnings.push(warning.to_owned());
        }
        survey.warnings.extend(plan.unchecked_ids);
        survey.warnings.extend(unmatched("--topics", &link.mirror.topics, source));
        survey.warnings.extend(unmatched("--exclude-topics", &link.mirror.excluded_topics, source));
        let configs = safety::read(link, source).await;
        match &configs {
            Ok(configs) => {
                survey.source_values = Some(safety::compared_values(configs));
                survey.unsupported = shortened(unsupported::list(configs));
            }
            Err(error) => survey.warnings.push(format!("the broker settings are not compared: {error}")),
        }
        survey.warnings.extend(origins::warnings(link, source, configs.as_deref().unwrap_or_default()));
        let holds = self.add_acls(&mut survey, link, source).await;
        self.add_settings(&mut survey, link, source).await?;
        let has_queues = !self.survey_queues(link, source).await.wanted.is_empty();
        let may_exist = |kind| configs.as_ref().map_or(true, |configs| may_have(kind, configs, has_queues));
        let carried = |kind: StateKind| if may_exist(kind) { kind.in_mirror() } else { Carried::Yes };
        survey.not_copied.extend(StateKind::left_behind(carried));
        survey.warnings = shortened(survey.warnings);
        Ok((survey, holds))
    }

    /// Returns why the mirror will hold topics back.
    async fn add_acls(&self, survey: &mut Survey, link: &Link, source: &SourceMetadata) -> Vec<String> {
        let (found, steps) = match self.survey_acls(link, source).await {
            Ok(surveyed) => surveyed,
            Err(error) => {
                survey.not_copied.push(format!("ACLs: {error}"));
                let is_enforced = self.config.current().security.access.is_some();
                return Vec::from_iter(is_enforced.then(|| UNREAD_ACLS.to_owned()));
            }
        };
        let image = self.applied.image();
        survey.memberships = found.acls.iter().filter(|acl| acl.is_membership()).count();
        survey.acls = found.acls.len() - survey.memberships;
        if found.unknown > 0 {
            let count = found.unknown;
            survey
                .not_copied
                .push(format!("{count} ACL(s) whose resource type or operation Apache Kafka does not have"));
        }
        survey.access_changes.extend(steps.effects.iter().map(|(acl, add)| AccessChange::acl(acl, *add).to_string()));
        survey.warnings.extend(steps.notes);
        let others = image.topics.iter().filter(|topic| {
            InternalTopic::from_name(&topic.name).is_none()
                && image.topics.mirrors().topic(topic.id).is_none_or(|copy| copy.mirror_id != link.mirror.id)
        });
        let others = others.map(|topic| topic.name.clone()).collect();
        let is_wide = |acl: &Acl| acl.pattern_type != PatternType::Literal || acl.resource_name == "*" || !acl.allows;
        let roles = RoleAcls::new(image.acls.iter());
        for (acl, _) in steps.effects.iter().filter(|(acl, _)| acl.is_membership() || is_wide(acl)) {
            let on_topics = roles.expand(acl).into_iter().filter(|it| it.resource_type == ResourceType::Topic);
            let mut names = BTreeSet::new();
            on_topics.for_each(|it| names.extend(literal_acls(&it, &others).map(|literal| literal.resource_name)));
            let what = format!("the {} also applies to topics outside the mirror", acls::label(acl));
            survey.warnings.extend(note(&what, &Vec::from_iter(names), "use --no-acls to set the ACLs yourself"));
        }
        if !found.acls.is_empty() && self.config.current().security.access.is_none() {
            survey.blockers.push(NO_AUTHORIZER.to_owned());
        } else if let Err(error) = found.require_level(&image) {
            survey.blockers.push(format!("{error} Or leave the ACLs out with --no-acls."));
        }
        let idle = self.idle_acls(link, source.format_level, &found.acls);
        survey.warnings.extend(idle.grants());
        let is_unused = |role: &String| found.acls.iter().all(|acl| acl.principal != *role);
        let unused = link.principals.mapped.iter().filter(|(_, role)| is_unused(role)).map(|(from, _)| from);
        survey.warnings.extend(note("--map-principal matches no ACL", &Vec::from_iter(unused), "check the spelling"));
        shortened(idle.denials(None))
    }

    async fn add_settings(&self, survey: &mut Survey, link: &Link, source: &SourceMetadata) -> Result<(), MirrorError> {
        let plan = self.survey_settings(link, source).await?;
        survey.access_changes.extend(plan.described());
        survey.warnings.extend([plan.defects, plan.notes].concat());
        let rules = self.survey_guardrails(link, source).await?;
        survey.access_changes.extend(rules.effects.iter().map(ToString::to_string));
        survey.warnings.extend(rules.notes);
        survey.copies = standby::selected(&link.mirror).into_iter().map(str::to_owned).collect();
        let lacks = |kind| !standby::kinds(&link.mirror).contains(&kind);
        let mut found = Vec::new();
        match guardrails::read(link, source).await {
            Ok(None) if guardrails::are_copied(&link.mirror) => {
                let level = Gate::Guardrails.level();
                survey
                    .warnings
                    .push(format!("only a goatQ source from format level {level} on has guardrails to copy"));
            }
            _ if guardrails::are_copied(&link.mirror) => {}
            rules => {
                let names =
                    rules.map(|rules| Vec::from_iter(rules.iter().flatten().map(|it| format!("{}*", it.prefix))));
                found.push(("guardrails", names.map(|names| note("guardrails", &names, "use --copy guardrails"))));
            }
        }
        if lacks(ConfigKind::ScramUser) {
            found.push(("SCRAM passwords", scram_users(link, source).await));
        }
        if lacks(ConfigKind::ClientQuota) {
            found.push(("client quotas", quotas(link, source).await));
        }
        for (what, found) in found {
            survey.not_copied.extend(found.unwrap_or_else(|error| {
                let is_unsupported = error.code == ErrorCode::UnsupportedVersion.code();
                Some(if is_unsupported { format!("{what}, if any") } else { format!("{what}, if any: {error}") })
            }));
        }
        if lacks(ConfigKind::Group) && !survey.groups.is_empty() {
            survey.not_copied.push("group configs, if any; use --copy group-configs with a goatQ source".to_owned());
        }
        Ok(())
    }
}
