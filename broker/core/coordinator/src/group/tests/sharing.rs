//! Script directives and output formatting for share groups.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_runtime::script_args::Args;

use super::super::records::share::Change;
use super::super::request::share::{ShareGroupRequest, ShareGroupResponse, ShareGroupResult, ShareHeartbeat};
use super::super::state::share::StatePartitions;
use super::scripts::GroupArgs;
use super::show::partitions;

pub(super) fn request(
    directive: &str,
    group: ByteString,
    args: &Args,
    image: &Arc<MetadataImage>,
) -> ShareGroupRequest {
    let topic_ids = || args.texts("topics").iter().map(|topic| super::topic_id(topic)).collect::<Vec<_>>();
    match directive {
        "share" => ShareGroupRequest::Heartbeat(ShareHeartbeat {
            group,
            member: args.text("id").expect("a member id"),
            epoch: args.or("epoch", 0),
            rack: None,
            client_id: "c".into(),
            client_host: "/host".into(),
            topics: args.has("topics").then(|| args.texts("topics").into_iter().map(Into::into).collect()),
            timeouts: super::TIMEOUTS,
            assignment: args.assignment(),
            image: image.clone(),
        }),
        "stop-sharing" => ShareGroupRequest::Leave { group, member: args.text("id").expect("a member id") },
        "describe-sharers" => ShareGroupRequest::Describe(group),
        "begun" => {
            ShareGroupRequest::Initialized { group, partitions: args.by_topic("partitions"), image: image.clone() }
        }
        "restart" => ShareGroupRequest::ResetOffsets(group),
        "give-up" => ShareGroupRequest::DeleteState { group, topics: args.has("topics").then(topic_ids) },
        "forgotten" => ShareGroupRequest::StateDeleted { group, topics: topic_ids() },
        other => panic!("no such directive: {other}"),
    }
}

pub(super) fn format_response(result: ShareGroupResult) -> String {
    match result {
        Err(error) => format!("{error:?}"),
        Ok(ShareGroupResponse::Heartbeat(heartbeat)) => {
            let mut line = format!("epoch {}", heartbeat.result.epoch);
            if let Some(assigned) = heartbeat.result.assignment {
                line += &format!(" fetches [{}]", partitions(&assigned));
            }
            let missing = heartbeat.missing;
            if !missing.partitions.is_empty() {
                line += &format!(" missing [{}] in epoch {}", partitions(&missing.partitions), missing.epoch);
            }
            if !missing.stale.is_empty() {
                line += &format!(", {} to be forgotten first", missing.stale.len());
            }
            line
        }
        Ok(ShareGroupResponse::Described(group)) => {
            let members = group.members.iter().map(|member| {
                let (id, share) = (&member.id, &member.assignment);
                format!("\n  {id} epoch {} fetches [{}]", share.epoch, partitions(&share.partitions))
            });
            let members: String = members.collect();
            format!("{} epoch={} {}{members}", group.state, group.epoch, states(&group.states))
        }
        Ok(ShareGroupResponse::PartitionsToDelete(to_delete)) => {
            format!("to be forgotten: [{}]", partitions(&to_delete))
        }
        Ok(ShareGroupResponse::Epoch(epoch)) => format!("epoch {epoch}"),
        Ok(ShareGroupResponse::Done) => "done".to_owned(),
    }
}

pub(super) fn change(change: &Change) -> String {
    match change {
        Change::Epoch(Some((epoch, _))) => format!("epoch {epoch}"),
        Change::Epoch(None) => "ends".to_owned(),
        Change::Member(id, Some(member)) => {
            let topics: Vec<&str> = member.topics.iter().map(|topic| &**topic).collect();
            format!("sharer {id} subscribes to [{}]", topics.join(" "))
        }
        Change::Member(id, None) => format!("sharer {id} ends"),
        Change::Assignment(id, Some(share)) => {
            format!(
                "{id} epoch {} after {} fetches [{}]",
                share.epoch,
                share.previous_epoch,
                partitions(&share.partitions)
            )
        }
        Change::Assignment(id, None) => format!("{id} fetches nothing"),
        Change::StatePartitions(Some(known)) => states(known),
        Change::StatePartitions(None) => "has begun with nothing".to_owned(),
    }
}

fn states(states: &StatePartitions) -> String {
    let initialized = states.initialized.iter().map(|(topic, (_, all))| (*topic, all.clone())).collect();
    let deleting: Vec<&str> = states.deleting.values().map(|name| &**name).collect();
    format!("begun [{}] forgetting [{}]", partitions(&initialized), deleting.join(" "))
}
