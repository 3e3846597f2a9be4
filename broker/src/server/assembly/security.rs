//! Creates the initial SCRAM user.

use goatq_controller::decide::configs::IncrementalAlterConfigs;

use super::error::StartError;
use crate::node::Node;
use crate::security::Secret;
use crate::security::scram::Credential;
use crate::security::users::{resource, store_credential};

/// Creates the SCRAM user of `sasl.jaas.config`, unless the cluster has that user or has deleted it.
pub(super) async fn create_initial_user(node: &Node) -> Result<(), StartError> {
    let config = node.config.current();
    let Some((user, Secret(password))) = &config.security.first_user else { return Ok(()) };
    let is_known = || {
        let image = node.controller.image();
        image.config(&resource(user)).is_some() || image.configs.was_user_deleted(user)
    };
    if is_known() {
        return Ok(());
    }
    // A node that is only a controller may still have stale metadata. A command without effect brings it up to date.
    node.submit(IncrementalAlterConfigs { resources: Vec::new(), validate_only: true }).await?;
    if !config.quorum.is_broker && !node.applied.wait_for(node.controller.describe().await?.applied_index).await {
        let reason = "this node has not caught up with the metadata log; start it again";
        return Err(StartError::FirstUser(user.clone(), reason.to_owned()));
    }
    if is_known() {
        return Ok(());
    }
    let change = |hash| store_credential(hash, &Credential::from_password(hash, password, node.users.salt()));
    let resources = vec![(resource(user), config.security.scram().map(change).collect())];
    let command = IncrementalAlterConfigs { resources, validate_only: false };
    for (_, outcome) in node.submit(command).await?.resources {
        outcome.map_err(|error| StartError::FirstUser(user.clone(), error.to_string()))?;
    }
    Ok(())
}
