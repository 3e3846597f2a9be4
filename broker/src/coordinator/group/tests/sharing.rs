//! Script directives and output formatting for share groups.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_controller::image::MetadataImage;

use super::super::share::request::{ShareGroupAnswer, ShareGroupRequest, ShareGroupResponse, ShareHeartbeat};
use super::super::share::{Change, States};
use super::show::partitions;
use crate::script_args::Args;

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
            times: super::TIMES,
            image: image.clone(),
        }),
        "stop-sharing" => ShareGroupRequest::Leave { group, member: args.text("id").expect("a member id") },
        "describe-sharers" => ShareGroupRequest::Describe(group),
        "begun" => ShareGroupRequest::Begun { group, partitions: args.by_topic("partitions"), image: image.clone() },
        "restart" => ShareGroupRequest::Restart(group),
        "give-up" => ShareGroupRequest::GiveUp { group, topics: args.has("topics").then(topic_ids) },
        "forgotten" => ShareGroupRequest::Forgotten { group, topics: topic_ids() },
        other => panic!("no such directive: {other}"),
    }
}

pub(super) fn answer(answer: ShareGroupAnswer) -> String {
    match answer {
        Err(error) => format!("{error:?}"),
        Ok(ShareGroupResponse::Heard(told)) => {
            let mut line = format!("epoch {}", told.heard.epoch);
            if let Some(assigned) = told.heard.assignment {
                line += &format!(" fetches [{}]", partitions(&assigned));
            }
            let missing = told.missing;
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
                let (id, share) = (&member.id, &member.share);
                format!("\n  {id} epoch {} fetches [{}]", share.epoch, partitions(&share.partitions))
            });
            let members: String = members.collect();
            format!("{} epoch={} {}{members}", group.state, group.epoch, states(&group.states))
        }
        Ok(ShareGroupResponse::GivenUp(given)) => format!("to be forgotten: [{}]", partitions(&given)),
        Ok(ShareGroupResponse::Epoch(epoch)) => format!("epoch {epoch}"),
        Ok(ShareGroupResponse::Done) => "done".to_owned(),
    }
}

pub(super) fn change(change: &Change) -> String {
    match change {
        Change::Epoch(Some((epoch, _))) => format!("epoch {epoch}"),
        Change::Epoch(None) => "ends".to_owned(),
        Change::Member(id, Some(about)) => {
            let topics: Vec<&str> = about.topics.iter().map(|topic| &**topic).collect();
            format!("sharer {id} subscribes to [{}]", topics.join(" "))
        }
        Change::Member(id, None) => format!("sharer {id} ends"),
        Change::Share(id, Some(share)) => {
            format!(
                "{id} epoch {} after {} fetches [{}]",
                share.epoch,
                share.previous_epoch,
                partitions(&share.partitions)
            )
        }
        Change::Share(id, None) => format!("{id} fetches nothing"),
        Change::States(Some(known)) => states(known),
        Change::States(None) => "has begun with nothing".to_owned(),
    }
}

fn states(states: &States) -> String {
    let begun = states.begun.iter().map(|(topic, (_, all))| (*topic, all.clone())).collect();
    let forgetting: Vec<&str> = states.forgetting.values().map(|name| &**name).collect();
    format!("begun [{}] forgetting [{}]", partitions(&begun), forgetting.join(" "))
}
