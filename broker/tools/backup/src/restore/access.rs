//! Decides whether a restore brings back users and ACLs. The operator may have revoked them since the backup.

use std::collections::BTreeSet;

use goatq_admin::{Admin, ErrorKind, Result};
use goatq_config::internal_topic::InternalTopic;
use goatq_config::queue::pause;
use goatq_config::queue::registry::TOPICS;
use goatq_metadata::image::{Acl, ConfigKind};
use goatq_rpc::backup::{BackupCall, CREATE_KEY, Settings};

use super::denials;
use super::denials::plan_denials;
use super::plan::Plan;
use crate::calls::{backup_call_any, backup_series, is_unknown_call};
use crate::{Part, Selection, failed};

/// The settings that a restore sends.
pub(super) struct Access {
    pub(super) settings: Settings,
    /// The users, ACLs and quotas among them that the cluster lacks.
    pub(super) changes: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The ACLs among them that a renamed topic takes from its old name.
    pub(super) denials: Vec<Acl>,
}

pub(super) async fn plan_access(admin: &Admin, plan: &Plan<'_>) -> Result<Access> {
    let options = plan.options;
    let stored = &plan.manifest.settings;
    let Selection { topics, excluded_topics, skipped } = &options.selection;
    let is_whole = topics.is_empty() && excluded_topics.is_empty();
    let replaces_cluster = is_whole && is_unused(admin, plan).await?;
    let is_implied = |part| if matches!(part, Part::Users | Part::Acls) { replaces_cluster } else { topics.is_empty() };
    let parts = [Part::Users, Part::Acls, Part::Quotas, Part::Configs, Part::Guardrails].into_iter();
    let unasked = parts.filter(|part| !is_implied(*part) && !options.included.contains(part));
    let skipped = skipped.iter().copied().chain(unasked).collect();
    let mut settings = Selection { topics: Vec::new(), excluded_topics: Vec::new(), skipped }.filter(stored.clone());
    let selected = options.selection.filter(stored.clone());
    let users = selected.users() - settings.users();
    let memberships = selected.memberships() - settings.memberships();
    let acls = selected.acls.len() - settings.acls.len() - memberships;
    let keys = selected.access_keys.len() - settings.access_keys.len();
    let warning = (topics.is_empty() && users + keys + memberships + acls > 0).then(|| {
        let keys = if keys > 0 { format!(", access keys ({keys})") } else { String::new() };
        let roles = if memberships > 0 { format!(", memberships ({memberships})") } else { String::new() };
        let reason = if is_whole { "this cluster is in use" } else { "it covers only some topics" };
        format!(
            "the restore leaves out the backup's users ({users}){keys}{roles} and ACLs ({acls}), because \
             {reason}; to restore them, use --include users,acls"
        )
    });
    // A queue without its configs would discard its dead letters.
    if !topics.is_empty() && !options.included.contains(&Part::Configs) && options.selection.has(Part::Offsets) {
        let restored: BTreeSet<_> = plan.topics().map(|topic| &topic.description.name).collect();
        let reads_one = |group| {
            plan.manifest.share_offsets.get(group).is_some_and(|read| read.keys().any(|name| restored.contains(name)))
        };
        let groups = selected.configs.iter().filter(|(it, _)| it.kind == ConfigKind::Group && reads_one(&it.name));
        let is_side_copy = is_side_copy(admin, plan).await?;
        settings.configs.extend(groups.filter(|_| !is_side_copy).cloned());
    }
    if let Some((topic, new)) = plan.topics().next().zip(options.rename_to.as_ref())
        && !is_side_copy(admin, plan).await?
    {
        let old = &topic.description.name;
        for names in settings.configs.iter_mut().filter_map(|(_, values)| values.get_mut(TOPICS)) {
            let renamed = names.split(',').map(|name| if name.trim() == old { new } else { name });
            *names = renamed.collect::<Vec<_>>().join(",");
        }
    }
    let denials = plan_denials(admin, plan).await?;
    denials::add(&mut settings, &denials);
    // Checked here, because a broker of an earlier release cannot parse what needs a later level.
    let level = admin.format_levels().await?.0;
    settings.require_level(level).map_err(failed)?;
    let mut warnings = check_pauses(&mut settings, level);
    let call = BackupCall::PreviewAccess(settings.clone());
    let changes = match backup_call_any(admin, &call).await {
        Err(error) if is_unknown_call(&error) => settings.access_changes(),
        changes => changes?,
    };
    warnings.extend(warning.or(check_keys(admin, &settings, &changes).await?));
    Ok(Access { settings, changes, warnings, denials })
}

/// Warns of the paused queues, and leaves the pauses out if the cluster's format level has none.
fn check_pauses(settings: &mut Settings, level: i16) -> Vec<String> {
    let mut warnings = Vec::new();
    for (group, values) in settings.configs.iter_mut().filter(|(_, values)| pause::is_set(values)) {
        let name = &group.name;
        if pause::require_level(level).is_ok() {
            warnings.push(format!("queue {name} is paused in the backup; `goatq queue resume {name}` ends a pause"));
        } else {
            values.remove(pause::PAUSED);
            warnings.push(format!("queue {name} is paused in the backup, but runs here at format level {level}"));
        }
    }
    warnings
}

/// Returns what a restore of these topics would leave out of the settings, or change. Release 0.6 cannot tell.
pub(super) async fn preview_warnings(admin: &Admin, settings: Settings, topics: &[String]) -> Result<Vec<String>> {
    let call = BackupCall::PreviewWarnings { settings, topics: topics.iter().cloned().collect() };
    match backup_call_any(admin, &call).await {
        Err(error) if is_unknown_call(&error) => Ok(Vec::new()),
        warnings => warnings,
    }
}

/// Warns of the access keys that the cluster lacks and would not create.
async fn check_keys(admin: &Admin, settings: &Settings, changes: &[String]) -> Result<Option<String>> {
    let created: BTreeSet<_> = changes.iter().filter_map(|change| change.strip_prefix(CREATE_KEY)).collect();
    let mut left: BTreeSet<_> = settings.access_keys.keys().filter(|id| !created.contains(id.as_str())).collect();
    if !left.is_empty() {
        admin.access_keys(None).await?.iter().for_each(|key| _ = left.remove(&key.access_key_id));
    }
    Ok((!left.is_empty()).then(|| {
        format!(
            "secrets.encryption.keys lacks the key for {} access key(s); to restore them later, add it and use \
             --exclude-topics '.*' --include users",
            left.len()
        )
    }))
}

/// Whether the topic gets a new name although the cluster has one with its old name.
pub(super) async fn is_side_copy(admin: &Admin, plan: &Plan<'_>) -> Result<bool> {
    let Some(topic) = plan.topics().find(|topic| plan.target(topic).name != topic.description.name) else {
        return Ok(false);
    };
    match admin.topic(&topic.description.name).await {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(false),
        Err(error) if error.kind != ErrorKind::Denied => Err(error),
        _ => Ok(true),
    }
}

/// Returns whether the cluster has no other topics, and cannot be the one that was backed up.
async fn is_unused(admin: &Admin, plan: &Plan<'_>) -> Result<bool> {
    let restored: BTreeSet<_> = plan.topics().map(|topic| &topic.description.name).collect();
    let topics = admin.topics(None).await?;
    if topics.iter().any(|topic| InternalTopic::from_name(&topic.name).is_none() && !restored.contains(&topic.name)) {
        return Ok(false);
    }
    if admin.cluster().await?.id != plan.manifest.cluster_id {
        return Ok(true);
    }
    // A configured `cluster.id` survives a wipe, but the record of the backups does not.
    let is_recorded = plan.manifest.root.as_ref().is_some_and(|root| root.announced_ms.is_some());
    Ok(is_recorded && backup_series(admin, 0).await?.is_some_and(|series| series.is_empty()))
}
