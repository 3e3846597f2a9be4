//! Loads the SASL settings, creates the bootstrap SCRAM users, ends revoked sessions and deletes expired tokens.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest;
use goatq_auth::Secret;
use goatq_auth::scram::Hash;
use goatq_auth::users::{Users, resource};
use goatq_config::LiveConfig;
use goatq_config::settings::{ConfigErrors, Problem};
use goatq_controller::Controller;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::configs::IncrementalAlterConfigs;
use goatq_metadata::decide::tokens::RemoveExpiredTokens;
use goatq_node::Node;
use goatq_runtime::telemetry::health::Phase;
use goatq_runtime::threads::offload::Offload;
use goatq_runtime::threads::outside::await_at_start;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::error::StartError;
use super::start::StartupContext;

/// The pause between two attempts to create a user. Each attempt also backs off within itself.
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

pub(super) async fn load_users(
    config: &Arc<LiveConfig>,
    offload: Offload,
    mut seed: [u8; 32],
) -> Result<Users, StartError> {
    let live = config.clone();
    let sasl = await_at_start(offload, "the SASL settings", move || live.load_sasl()).await.map_err(|error| {
        let origin = config.settings().origin(&error.key).cloned();
        ConfigErrors(vec![Problem { key: error.key, origin, what: error.why }])
    })?;
    // Clients see nonces, so they come from a stream that nothing else uses.
    let derived = digest::digest(&digest::SHA256, &seed);
    seed.copy_from_slice(derived.as_ref());
    Ok(Users::new(sasl, config.current().security.failure_delay, StdRng::from_seed(seed)))
}

/// Follows the controller's image, because no login uses a later one.
async fn revoke_sessions(users: Arc<Users>, controller: Controller) {
    let mut images = controller.watch();
    loop {
        users.revocations.update(tokio::time::Instant::now(), || controller.image());
        tokio::select! {
            biased;
            changed = images.changed() => if changed.is_err() { return },
            () = users.revocations.added() => {}
        }
    }
}

/// Creates the bootstrap users, and starts revoking sessions and deleting expired tokens.
pub(super) async fn start(starting: &StartupContext, node: &Arc<Node>) -> Result<(), StartError> {
    starting.spawn_until_cancelled(revoke_sessions(node.sasl.users.clone(), node.controller.clone()));
    for (user, passwords) in &node.sasl.users.config.bootstrap_users {
        while let Err(error) = create_user(node, user, passwords).await {
            let lacks_quorum =
                matches!(error, StartError::Submit(SubmitError::NotLeader { .. } | SubmitError::Unknown));
            if !lacks_quorum || matches!(starting.health.phase(), Phase::Failed(_)) {
                return Err(error);
            }
            tracing::info!("waiting for a metadata quorum to create the first users");
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }
    if let Some(tokens) = &node.sasl.users.config.tokens {
        let controller = node.controller.clone();
        let clock = node.clock.clone();
        let interval = tokens.check_interval;
        starting.spawn_until_cancelled(async move {
            loop {
                tokio::time::sleep(interval).await;
                let Some(now_ms) = clock.deletion_ms() else { continue };
                while controller.image().delegation_tokens().values().any(|token| token.is_expired(now_ms))
                    && let Ok(count @ 1..) = controller.submit(RemoveExpiredTokens { now_ms }).await
                {
                    tracing::info!(count, "deleted expired delegation tokens");
                }
            }
        });
    }
    Ok(())
}

/// Creates a SCRAM user, unless the cluster has that user or has deleted it.
async fn create_user(node: &Node, user: &str, passwords: &BTreeMap<Hash, Secret>) -> Result<(), StartError> {
    let config = node.config.current();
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
        return Err(StartError::FirstUser(user.to_owned(), reason.to_owned()));
    }
    if is_known() {
        return Ok(());
    }
    let resources = vec![(resource(user), node.sasl.users.store_passwords(passwords))];
    let command = IncrementalAlterConfigs { resources, validate_only: false };
    for (_, outcome) in node.submit(command).await?.resources {
        outcome.map_err(|error| StartError::FirstUser(user.to_owned(), error.to_string()))?;
    }
    Ok(())
}
