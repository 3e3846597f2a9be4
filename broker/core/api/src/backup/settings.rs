//! Exports and imports users, quotas, ACLs, guardrails, and the configs of groups and the cluster. An import overwrites
//! nothing.

use std::collections::BTreeSet;

use goatq_auth::access_keys::AccessKey;
use goatq_config::queue::{DEAD_LETTER_TOPIC, registry};
use goatq_config::table::is_site_key;
use goatq_config::validator::TableValidator;
use goatq_metadata::decide::ConfigValidator;
use goatq_metadata::decide::acls::CreateAcls;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::decide::guardrails::ChangeGuardrails;
use goatq_metadata::decide::mirrors::RoleAcls;
use goatq_metadata::decide::owners::ConfigUpdate;
use goatq_metadata::format::Gate;
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_mirror::restore::limit_min_isr;
use goatq_node::Node;
use goatq_protocol::ErrorCode;
use goatq_rpc::backup::Settings;
use goatq_rpc::inventory::{Carried, StateKind, guardrail_bounds, guardrail_name};
use goatq_rpc::mirror::MirrorError;

use crate::RequestContext;
use crate::common::owners::Claims;
use crate::common::partition_error::is_internal;

/// Resources or ACLs per request to the controller.
const PER_REQUEST: usize = 200;

fn is_portable(resource: &ConfigResource) -> bool {
    resource.kind != ConfigKind::Topic && StateKind::of(resource).in_backup() == Carried::Yes
}

pub(super) fn export(node: &Node) -> Settings {
    let image = node.image();
    let validator = TableValidator::new(node.config.clone());
    let is_exported = |resource: &ConfigResource| is_portable(resource) && !node.mirrors.users.is_inter_node(resource);
    let configs = image.configs.iter().filter(|(resource, _)| is_exported(resource)).map(|(resource, values)| {
        let mut values = values.clone();
        values.retain(|key, _| resource.kind == ConfigKind::ScramUser || !validator.is_sensitive(resource.kind, key));
        values.retain(|key, _| !is_site_key(key));
        (resource.clone(), values)
    });
    Settings {
        configs: configs.filter(|(_, values)| !values.is_empty()).collect(),
        acls: image.acls.iter().cloned().collect(),
        access_keys: AccessKey::export(&image),
        guardrails: image.guardrails(),
        has_roles: image.features.allows(Gate::Roles),
    }
}

/// Refuses ACLs that would protect nothing. A restore asks before it copies a record.
pub(super) fn require_authorizer(node: &Node, settings: &Settings) -> Result<(), MirrorError> {
    if settings.acls.is_empty() || node.access.is_some() {
        return Ok(());
    }
    // A command takes INVALID_REQUEST for a call that the broker lacks.
    Err(MirrorError::new(
        ErrorCode::InvalidConfig,
        "The backup has ACLs, which this cluster would not enforce: every client could read every topic. Set \
         authorizer.class.name on all nodes, or leave the ACLs out with --skip acls.",
    ))
}

/// Returns the settings that the cluster lacks, and a warning for everything else that differs. In a dry run, the
/// `restored` topics need not exist.
pub(super) fn missing(node: &Node, mut settings: Settings, restored: &BTreeSet<String>) -> (Settings, Vec<String>) {
    let image = node.image();
    let has_other_topics = image.topics.iter().any(|it| !is_internal(&it.name) && !restored.contains(&*it.name));
    let has_topic = |name: &str| restored.contains(name) || image.topics.by_name(name).is_some();
    let mut warnings = Vec::new();
    let mut resources = Vec::new();
    for (resource, mut values) in settings.configs.into_iter().filter(|(resource, _)| is_portable(resource)) {
        // Backups of release 0.4 and earlier have them.
        values.retain(|key, _| !is_site_key(key));
        let is_cluster = resource.kind == ConfigKind::Broker;
        if is_cluster {
            limit_min_isr(&mut values, image.brokers.len());
        }
        if let Some(current) = image.config(&resource) {
            values.retain(|key, value| current.get(key) != Some(value));
            // A second mechanism would let a user's old password back in.
            let is_kept = |key: &String| resource.kind == ConfigKind::ScramUser || current.contains_key(key);
            if values.keys().any(is_kept) {
                warnings.push(format!("{}: kept this cluster's settings where they differ", label(&resource)));
            }
            values.retain(|key, _| !is_kept(key));
        }
        if values.is_empty() {
            continue;
        }
        if resource.kind == ConfigKind::ScramUser && node.mirrors.users.nodes.contains(&resource.name) {
            warnings.push(format!("{}: not restored: this cluster's nodes log in with it", label(&resource)));
            continue;
        }
        if is_cluster && has_other_topics {
            warnings.push(format!("left out the cluster-wide configs, which would affect other topics: {values:?}"));
            continue;
        }
        let is_queue = registry::topics(&values).next().is_some();
        if is_queue && !registry::topics(&values).any(has_topic) {
            warnings.push(format!("left out queue {:.249}, which has no topic here", resource.name));
            continue;
        }
        resources.push((resource, values));
    }
    settings.acls.retain(|acl| !image.acls.contains(acl));
    for own in image.guardrails() {
        if settings.guardrails.extract_if(.., |rule| rule.prefix == own.prefix).any(|rule| rule != own) {
            warnings.push(format!("{}: kept this cluster's, which differs", guardrail_name(&own.prefix)));
        }
    }
    settings.access_keys.retain(|id, stored| {
        let imported = || AccessKey::import(id, stored, node.config.keyring());
        AccessKey::find(&image, id).is_none()
            && imported().map_err(|error| warnings.push(format!("access key {id}: not restored: {error}"))).is_ok()
    });
    (Settings { configs: resources, ..settings }, warnings)
}

/// Writes each change to the audit log. Returns a warning for everything that it leaves out.
pub(super) async fn import(
    cx: &RequestContext,
    settings: Settings,
    restored: &BTreeSet<String>,
) -> Result<Vec<String>, MirrorError> {
    settings.require_level(cx.node.image().features.format_level())?;
    let (settings, mut warnings) = missing(&cx.node, settings, restored);
    let set = |(key, value): (&String, &String)| ConfigChange {
        key: key.as_str().into(),
        operation: ConfigOperation::Set,
        value: Some(value.as_str().into()),
    };
    for configs in settings.configs.chunks(PER_REQUEST) {
        let resources = configs.iter().map(|(resource, values)| (resource.clone(), values.iter().map(set).collect()));
        let command = IncrementalAlterConfigs { resources: resources.collect(), validate_only: false };
        let routed = configs.iter().filter(|(_, values)| values.contains_key(DEAD_LETTER_TOPIC));
        let claims = Claims::of_groups(routed.map(|(group, _)| group.name.clone()).collect());
        let altered = claims.submit(cx, ConfigUpdate::Change(command)).await;
        for (resource, result) in altered.map_err(|(_, message)| MirrorError::unavailable(message))?.resources {
            let values = configs.iter().filter(|(known, _)| *known == resource).flat_map(|(_, values)| values);
            match result {
                Ok(()) => values.for_each(|(key, value)| log_restored(cx, &resource, key, value)),
                Err(error) => warnings.push(format!("{}: not restored: {error}", label(&resource))),
            }
        }
    }
    let roles = RoleAcls::new(cx.node.image().acls.iter().chain(&settings.acls));
    for request in roles.in_safe_order(settings.acls.into_iter().map(|acl| (acl, true)).collect(), PER_REQUEST) {
        let acls: Vec<_> = request.into_iter().map(|(acl, _)| acl).collect();
        cx.node.submit(CreateAcls { acls: acls.clone() }).await?.map_err(MirrorError::invalid)?;
        acls.iter().for_each(|acl| cx.log_acl_change(acl, true));
    }
    for (id, stored) in &settings.access_keys {
        let key = AccessKey::import(id, stored, cx.node.config.keyring()).map_err(MirrorError::invalid)?;
        match cx.node.submit(key.creation(id)).await? {
            Ok(()) => cx.log_change("created access key", id, format_args!("for {}", key.principal)),
            Err(error) => warnings.push(format!("access key {id}: not restored: {error}")),
        }
    }
    if !settings.guardrails.is_empty() {
        match cx.node.submit(ChangeGuardrails { set: settings.guardrails.clone(), delete: Vec::new() }).await? {
            Ok(()) => settings.guardrails.iter().for_each(|rule| {
                cx.log_change("created", guardrail_name(&rule.prefix), guardrail_bounds(&rule.bounds));
            }),
            Err(error) => warnings.push(format!("guardrails: not restored: {error}")),
        }
    }
    Ok(warnings)
}

/// Logs a change as the Kafka API for it does.
fn log_restored(cx: &RequestContext, resource: &ConfigResource, key: &str, value: &str) {
    match resource.kind {
        ConfigKind::ScramUser => cx.log_change("altered SCRAM credential", &resource.name, format_args!("Set {key}")),
        ConfigKind::ClientQuota => cx.log_change("set client quota", &resource.name, format_args!("{key}={value}")),
        _ => cx.log_new_config(resource, key, value),
    }
}

fn label(resource: &ConfigResource) -> String {
    match resource.kind {
        ConfigKind::Broker => "cluster-wide configs".to_owned(),
        kind => format!("{kind} {}", resource.name),
    }
}
