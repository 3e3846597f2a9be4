//! Exports and imports users, quotas, ACLs, and the configs of groups and the cluster. An import overwrites nothing.

use goatq_controller::decide::ConfigValidator;
use goatq_controller::decide::acls::CreateAcls;
use goatq_controller::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_controller::image::{ConfigKind, ConfigResource};

use super::wire::Settings;
use crate::api::common::partition_error::is_internal;
use crate::config::validator::TableValidator;
use crate::mirror::restore::limit_min_isr;
use crate::mirror::wire::MirrorError;
use crate::node::Node;

/// Resources or ACLs per request to the controller.
const PER_REQUEST: usize = 200;

fn is_portable(resource: &ConfigResource) -> bool {
    !matches!(resource.kind, ConfigKind::Topic | ConfigKind::Broker) || *resource == ConfigResource::all_brokers()
}

pub(super) fn export(node: &Node) -> Settings {
    let (image, validator) = (node.image(), TableValidator::new(node.config.clone()));
    let configs = image.configs.iter().filter(|(resource, _)| is_portable(resource)).map(|(resource, values)| {
        let mut values = values.clone();
        values.retain(|key, _| resource.kind == ConfigKind::ScramUser || !validator.is_sensitive(resource.kind, key));
        (resource.clone(), values)
    });
    Settings { configs: configs.collect(), acls: image.acls.iter().cloned().collect() }
}

/// Returns a warning for everything that it leaves out.
pub(super) async fn import(
    node: &Node,
    settings: Settings,
    restored_topics: usize,
) -> Result<Vec<String>, MirrorError> {
    let image = node.image();
    let (mut warnings, mut resources) = (Vec::new(), Vec::new());
    for (resource, mut values) in settings.configs.into_iter().filter(|(resource, _)| is_portable(resource)) {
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
        if is_cluster && image.topics.iter().filter(|topic| !is_internal(&topic.name)).count() > restored_topics {
            warnings.push(format!("left out the cluster-wide configs, which would affect other topics: {values:?}"));
            continue;
        }
        let changes = values.into_iter().map(|(key, value)| ConfigChange {
            key: key.into(),
            operation: ConfigOperation::Set,
            value: Some(value.into()),
        });
        resources.push((resource, changes.collect()));
    }
    for resources in resources.chunks(PER_REQUEST) {
        let command = IncrementalAlterConfigs { resources: resources.to_vec(), validate_only: false };
        for (resource, result) in node.submit(command).await?.resources {
            warnings.extend(result.err().map(|error| format!("{}: not restored: {error}", label(&resource))));
        }
    }
    for acls in settings.acls.chunks(PER_REQUEST) {
        node.submit(CreateAcls { acls: acls.to_vec() }).await?.map_err(MirrorError::invalid)?;
    }
    if !settings.acls.is_empty() && node.access.is_none() {
        warnings.push("the ACLs have no effect until this cluster sets authorizer.class.name".to_owned());
    }
    Ok(warnings)
}

fn label(resource: &ConfigResource) -> String {
    match resource.kind {
        ConfigKind::Broker => "cluster-wide configs".to_owned(),
        kind => format!("{kind} {}", resource.name),
    }
}
