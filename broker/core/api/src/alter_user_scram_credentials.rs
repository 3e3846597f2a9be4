//! AlterUserScramCredentials (key 51, version 0; KIP-554): creates, updates and deletes SCRAM credentials.
//!
//! Deleting a user's last credential also revokes its access keys, and ends its memberships in the roles that have no
//! DENY. A change to one half of a
//! [pair](goatq_auth::pairs) deletes the other, unless the nodes or the caller log in with it. Deleting the half
//! whose mechanism is off leaves the other too.
//!
//! Unlike Kafka, the listeners between nodes accept the login of the nodes' files. A request that gives that user
//! another password, or deletes it, could not take effect and fails with `POLICY_VIOLATION`.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_auth::pairs::{Risk, is_sole_mechanism, risk};
use goatq_auth::scram::{Credential, Hash, ITERATIONS};
use goatq_auth::users::{credential, resource, store_credential};
use goatq_metadata::decide::acls::EndMemberships;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs, keep_credential};
use goatq_metadata::image::{AclOperation, MetadataImage, is_paired_credential};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlteredScramUser, ScramCredentialDeletion,
    ScramCredentialUpsertion,
};

use super::common::config_resource::outcome;
use super::common::current_metadata::await_current;
use super::common::submit::{WireError, refusal, submit, submit_authorized};
use super::{RequestContext, access_keys};

type Change = Result<ConfigChange, WireError>;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let current = await_current(cx, 0).await;
    let image = cx.node.image();
    let deletions = request.deletions.iter().map(|old| (&old.name, old.mechanism, delete(&image, old)));
    let upsertions = request.upsertions.iter().map(|new| (&new.name, new.mechanism, set(new)));
    let mut seen = BTreeSet::new();
    let mut users: BTreeMap<ByteString, Result<Vec<ConfigChange>, WireError>> = BTreeMap::new();
    for (user, mechanism, change) in deletions.chain(upsertions) {
        let change = match seen.insert((user, mechanism)) {
            true => cx.check_cluster(AclOperation::Alter).map_err(refusal).and(current.clone()).and(change),
            false => {
                reject(ErrorCode::DuplicateResource, "A user credential cannot be altered twice in the same request.")
            }
        };
        let changes = users.entry(user.clone()).or_insert(Ok(Vec::new()));
        match (changes.as_mut(), change) {
            (Ok(changes), Ok(change)) => changes.push(change),
            (Ok(_), Err(error)) => *changes = Err(error),
            (Err(_), _) => {}
        }
    }
    for (user, changes) in &mut users {
        if let Ok(requested) = changes
            && let Some(mechanism) = other_half_in_use(cx, &image, user, requested)
        {
            requested.push(keep_credential(mechanism));
        }
        if let Ok(requested) = changes
            && let Err(error) = check_node_login(cx, &image, user, requested)
        {
            *changes = Err(error);
        }
        // The keys and memberships go first, so that a failure leaves a user who can be deleted again.
        if changes.as_ref().is_ok_and(|changes| deletes_user(&image, user, changes))
            && let Err(error) = end_access(cx, user).await
        {
            *changes = Err(error);
        }
    }
    let requested = users.iter().filter_map(|(user, changes)| Some((resource(user), changes.clone().ok()?))).collect();
    let result = submit_authorized(
        cx,
        AclOperation::Alter,
        IncrementalAlterConfigs { resources: requested, validate_only: false },
        0,
    )
    .await;
    let results = users.into_iter().map(|(user, changes)| {
        let error = changes.as_ref().err().cloned().or_else(|| outcome(&result, &resource(&user)));
        if let (Ok(changes), None) = (&changes, &error) {
            log_changes(cx, &image, &user, changes);
        }
        AlteredScramUser {
            error_code: error.as_ref().map_or(ErrorCode::None, |(code, _)| *code).code(),
            error_message: error.map(|(_, message)| message),
            user,
        }
    });
    AlterUserScramCredentialsResponse { throttle_time_ms: 0, results: results.collect() }
}

async fn end_access(cx: &RequestContext, user: &str) -> Result<(), WireError> {
    access_keys::revoke_all(cx, user).await?;
    let member = format!("User:{user}");
    if cx.node.image().acls.memberships().any(|membership| membership.principal == member) {
        submit(cx, EndMemberships { member }, 0).await?.iter().for_each(|ended| cx.log_acl_change(ended, false));
    }
    Ok(())
}

/// Refuses to end a password that the nodes would go on accepting.
fn check_node_login(
    cx: &RequestContext,
    image: &MetadataImage,
    user: &str,
    changes: &[ConfigChange],
) -> Result<(), WireError> {
    let sets_other =
        |change: &ConfigChange| change.value.as_deref().is_some_and(|stored| is_foreign(cx, user, &change.key, stored));
    if changes.iter().any(sets_other) {
        return still_accepted(user, "Put the new password into the JAAS config of every node");
    }
    if deletes_user(image, user, changes) { check_deletion(cx, user) } else { Ok(()) }
}

/// Refuses to delete the user with which the nodes log in.
pub(crate) fn check_deletion(cx: &RequestContext, user: &str) -> Result<(), WireError> {
    if cx.node.sasl.users.config.is_node_login(user) {
        return still_accepted(user, "Give the nodes another user in their JAAS config");
    }
    Ok(())
}

fn still_accepted(user: &str, remedy: &str) -> Result<(), WireError> {
    let message = format!(
        "The listeners between nodes would still accept the configured password of {user}. {remedy} and restart them, \
         and then repeat this change."
    );
    Err((ErrorCode::PolicyViolation, message.into()))
}

/// Returns whether a credential of the nodes' login has another password than their files.
fn is_foreign(cx: &RequestContext, user: &str, mechanism: &str, stored: &str) -> bool {
    let config = &cx.node.sasl.users.config;
    let parsed = Hash::ALL.into_iter().find(|hash| hash.mechanism() == mechanism).zip(Credential::from_text(stored));
    config.is_node_login(user) && !parsed.is_some_and(|(hash, it)| config.is_node_password(user, hash, &it))
}

fn is_named(changes: &[ConfigChange], mechanism: &str) -> bool {
    changes.iter().any(|change| &*change.key == mechanism)
}

/// Returns the half of a pair that the request does not name, if the nodes or the caller log in with it, or if the
/// request only retires a mechanism that is off.
fn other_half_in_use(
    cx: &RequestContext,
    image: &MetadataImage,
    user: &str,
    changes: &[ConfigChange],
) -> Option<&'static str> {
    let target = resource(user);
    let is_other_half = |mechanism: &&str| {
        !is_named(changes, mechanism) && image.configs.value(&target, mechanism).is_some_and(is_paired_credential)
    };
    let other = Hash::ALL.into_iter().map(Hash::mechanism).find(is_other_half)?;
    let config = cx.node.config.current();
    let mut listeners = config.quorum.listener_names.iter().chain([&config.network.inter_broker_listener]);
    let is_used_by_nodes = cx.node.mirrors.users.is_inter_node(&target)
        && listeners.any(|listener| cx.node.config.peer_mechanism(listener).1 == other)
        && !image.configs.value(&target, other).is_some_and(|stored| is_foreign(cx, user, other, stored));
    let login = &cx.connection.login;
    let is_used_by_caller = login.principal().strip_prefix("User:") == Some(user) && login.mechanism() == Some(other);
    let only_deletes = changes.iter().all(|change| change.operation == ConfigOperation::Delete);
    let retires_mechanism = only_deletes && is_sole_mechanism(&cx.node.sasl.users.config, other);
    (is_used_by_nodes || is_used_by_caller || retires_mechanism).then_some(other)
}

/// Also logs what has become of a credential that the request did not name.
fn log_changes(cx: &RequestContext, before: &MetadataImage, user: &str, changes: &[ConfigChange]) {
    let mut changes = changes.to_vec();
    changes.retain(|change| matches!(change.operation, ConfigOperation::Set | ConfigOperation::Delete));
    for change in &changes {
        cx.log_change("altered SCRAM credential", user, format_args!("{:?} {}", change.operation, change.key));
    }
    let after = cx.node.image();
    let target = resource(user);
    for mechanism in Hash::ALL.into_iter().map(Hash::mechanism).filter(|mechanism| !is_named(&changes, mechanism)) {
        let Some(stored) = before.configs.value(&target, mechanism) else { continue };
        if is_paired_credential(stored) && after.configs.value(&target, mechanism).is_none() {
            cx.log_change("altered SCRAM credential", user, format_args!("Delete {mechanism}"));
        } else if risk(&cx.node.sasl.users.config, &after, user) == Some(Risk::Leftover) {
            tracing::warn!(
                user,
                mechanism,
                "the user's old password may still work with this mechanism; run `goatq user update` or \
                 `goatq user delete`"
            );
        }
    }
}

fn deletes_user(image: &MetadataImage, user: &str, changes: &[ConfigChange]) -> bool {
    let target = resource(user);
    let mut stored = image.config(&target).into_iter().flatten();
    stored.all(|(mechanism, text)| is_named(changes, mechanism) || is_paired_credential(text))
        && changes.iter().all(|change| change.operation == ConfigOperation::Delete)
}

fn reject(code: ErrorCode, message: impl Into<ByteString>) -> Change {
    Err((code, message.into()))
}

fn hash(user: &str, mechanism: i8) -> Result<Hash, WireError> {
    if user.is_empty() {
        return Err((ErrorCode::UnacceptableCredential, "Username must not be empty".into()));
    }
    let unknown = || (ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism".into());
    Hash::from_id(mechanism).ok_or_else(unknown)
}

/// Whether the user had a pair, and neither half remains.
fn has_ended_pair(image: &MetadataImage, user: &str) -> bool {
    let target = resource(user);
    let mut stored = image.config(&target).into_iter().flatten();
    image.configs.had_pair(&target) && !stored.any(|(_, text)| is_paired_credential(text))
}

fn delete(image: &MetadataImage, old: &ScramCredentialDeletion) -> Change {
    let hash = hash(&old.name, old.mechanism)?;
    // A script that changes both halves of a pair in turn does not know that its first step deleted the second half.
    if credential(image, hash, &old.name).is_none() && !has_ended_pair(image, &old.name) {
        return reject(ErrorCode::ResourceNotFound, "The user has no such credential.");
    }
    Ok(ConfigChange { key: hash.mechanism().into(), operation: ConfigOperation::Delete, value: None })
}

fn set(new: &ScramCredentialUpsertion) -> Change {
    let hash = hash(&new.name, new.mechanism)?;
    if !ITERATIONS.contains(&new.iterations) {
        let (min, max) = ITERATIONS.into_inner();
        return reject(ErrorCode::UnacceptableCredential, format!("Iterations must be between {min} and {max}."));
    }
    // Any client could compute the proof for an empty key.
    if new.salted_password.is_empty() {
        return reject(ErrorCode::UnacceptableCredential, "The salted password must not be empty.");
    }
    let credential = Credential::from_salted(hash, &new.salted_password, new.salt.to_vec(), new.iterations);
    Ok(store_credential(hash, &credential))
}
