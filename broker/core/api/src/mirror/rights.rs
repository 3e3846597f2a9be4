//! The rights that mirrors need besides ALTER on the cluster: those of changing their topics by hand.

use goatq_metadata::decide::mirrors::CreateMirror;
use goatq_metadata::decide::owners::SetMirrorOwner;
use goatq_metadata::image::AclOperation::{self, AlterConfigs, Create, Delete, Read, Write};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_mirror::{Requester, pattern, standby};
use goatq_rpc::mirror::{MirrorCall, MirrorError, Remove, Reversal};

use crate::RequestContext;
use crate::common::submit::WireError;

impl Requester for RequestContext {
    fn may_alter_cluster_configs(&self) -> bool {
        self.check_cluster(AlterConfigs).is_ok()
    }

    fn log_adoption(&self, key: &str, value: &str) {
        self.log_new_config(&ConfigResource::all_brokers(), key, value);
    }
}

/// Authorizes a call for the topics and groups that it affects now. The owner's rights decide about later ones.
pub(super) async fn check(cx: &RequestContext, call: &MirrorCall) -> Result<(), MirrorError> {
    if cx.authorizer().is_none() {
        return Ok(());
    }
    match call {
        MirrorCall::Create(command) => {
            check_settings(cx, &standby::kinds(&command.mirror))?;
            let trial = CreateMirror { validate_only: true, ..command.clone() };
            let survey = cx.node.mirrors.create(trial, cx.connection.actor().principal, cx).await?;
            for topic in survey.topics.keys() {
                [Create, Write].into_iter().try_for_each(|right| cx.require_on_topic(right, topic, "A mirror"))?;
                [Create, Write].into_iter().try_for_each(|right| cx.require_lasting(right, topic, "A mirror"))?;
            }
            survey.groups.iter().try_for_each(|group| cx.require_on_group(Read, group, "A mirror"))?;
            check_topics(cx, &command.mirror.name, None, (Write, "A mirror"))
        }
        MirrorCall::Promote(options) => {
            check_topics(cx, &options.name, options.topics.as_deref(), (Write, "A promotion"))
        }
        MirrorCall::Remove(Remove { name, topics: true, .. }) => {
            check_topics(cx, name, None, (Delete, "--delete-topics"))
        }
        // `check_reversal` needs the plan.
        MirrorCall::Reverse(_) => Ok(()),
        MirrorCall::Remove(_)
        | MirrorCall::Status { .. }
        | MirrorCall::Export { .. }
        | MirrorCall::Guardrails
        | MirrorCall::Promoted { .. }
        | MirrorCall::ResetOffsets { .. }
        | MirrorCall::AcceptGaps { .. }
        | MirrorCall::Readers { .. }
        | MirrorCall::Report { .. }
        | MirrorCall::CopyOffsets { .. } => Ok(()),
    }
}

/// Authorizes all that a reversal would do.
pub(super) fn check_reversal(cx: &RequestContext, plan: &Reversal) -> Result<(), MirrorError> {
    const ACTION: &str = "Reversing a mirror";
    if !plan.set_aside.is_empty() && !cx.node.config.current().topics.delete_enable {
        return Err(MirrorError::invalid("The reversal must set topics aside, but delete.topic.enable is false."));
    }
    check_settings(cx, &standby::named(&plan.copies))?;
    for topic in plan.kept.iter().chain(plan.set_aside.keys()) {
        [Write, Delete, AlterConfigs].into_iter().try_for_each(|right| cx.require_on_topic(right, topic, ACTION))?;
    }
    for topic in &plan.copied {
        [Create, Write].into_iter().try_for_each(|right| cx.require_on_topic(right, topic, ACTION))?;
    }
    for topic in plan.kept.iter().chain(&plan.copied) {
        cx.require_lasting(Write, topic, "A mirror")?;
    }
    for group in &plan.groups {
        [Read, Delete].into_iter().try_for_each(|right| cx.require_on_group(right, group, ACTION))?;
    }
    Ok(())
}

/// Checks the rights for the kinds of settings that a standby copies. ALTER on the cluster covers users and guardrails.
fn check_settings(cx: &RequestContext, kinds: &[ConfigKind]) -> Result<(), WireError> {
    if kinds.contains(&ConfigKind::Group) {
        cx.require_on_group(AlterConfigs, "*", "Copying group configs")?;
    }
    if kinds.contains(&ConfigKind::ClientQuota) {
        cx.check_cluster(AlterConfigs)
            .map_err(|code| (code, "Copying quotas needs AlterConfigs on the cluster.".into()))?;
    }
    Ok(())
}

/// Checks a right on the read-only topics of a mirror, or on those that match a pattern.
fn check_topics(
    cx: &RequestContext,
    name: &str,
    only: Option<&str>,
    (operation, action): (AclOperation, &str),
) -> Result<(), MirrorError> {
    let image = cx.node.image();
    let only = only.map(pattern).transpose()?;
    let mirrors = image.topics.mirrors();
    let topics = mirrors.by_name(name).into_iter().flat_map(|mirror| mirrors.read_only_topics_of(mirror.id));
    let mut topics = topics.filter(|topic| only.as_ref().is_none_or(|only| only.matches(&topic.name)));
    Ok(topics.try_for_each(|topic| cx.require_on_topic(operation, &topic.name, action))?)
}

/// Makes the client the owner of a mirror.
pub(super) async fn set_owner(cx: &RequestContext, name: &str) -> Result<(), MirrorError> {
    cx.node.submit(SetMirrorOwner { name: name.to_owned(), owner: cx.as_owner() }).await.map_err(|error| {
        MirrorError::invalid(format!(
            "The mirror runs, but its owner may not be recorded ({error}). Run the command again with --replace."
        ))
    })
}

/// Removes the owner of a deleted mirror. After a failure, the next change to any mirror's owner removes it.
pub(super) async fn forget_owner(cx: &RequestContext) {
    if let Err(error) = cx.node.submit(SetMirrorOwner { name: String::new(), owner: None }).await {
        tracing::debug!(%error, "failed to remove the owner of a deleted mirror");
    }
}
