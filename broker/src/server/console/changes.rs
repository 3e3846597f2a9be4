//! The routes that apply a [`Plan`]. With `dry_run=true`, they return it instead.

use axum::response::Response;
use goatq_admin::AdminError;
use goatq_admin::configs::Resource;
use goatq_admin::plan::Plan;
use goatq_admin::plan::configs::{short_retention, value};
use goatq_admin::topics::NewTopic;
use goatq_protocol::{ErrorCode, Uuid};
use serde::Deserialize;

use super::call::{Call, invalid, json};
use super::identity::SHOWN;
use crate::server::http::error::Result;

pub(super) const DRY_RUN: &str = "dry_run";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PartitionCount {
    partitions: i32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Undelete {
    name: String,
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reassign {
    partition: i32,
    #[serde(default)]
    replicas: Vec<i32>,
}

/// Refuses a `dry_run` that the route would ignore, also a misspelled one.
pub(super) fn check_dry_run(method: &str, route: &str, call: &Call) -> Result<()> {
    let is_known = |name: &str| matches!(name, "name" | "id" | "topic" | "broker" | "cluster" | DRY_RUN | SHOWN);
    if let Some(name) = call.query.keys().find(|name| method != "GET" && !is_known(name)) {
        return Err(invalid(format!("there is no query parameter {name}; a preview takes dry_run=true")));
    }
    let has_plan = matches!(
        (method, route),
        ("PATCH", "configs" | "topic")
            | ("POST", "queue/pause" | "queue/resume" | "queue/purge")
            | ("POST", "topics" | "deleted-topic/undelete" | "reassignments" | "acls" | "role/members" | "teams")
            | ("DELETE", "topic" | "group" | "reassignments" | "acls" | "user" | "role" | "role/members")
    );
    if call.flag(DRY_RUN)? && !has_plan { Err(invalid("this route has no query parameter dry_run")) } else { Ok(()) }
}

pub(super) async fn apply(call: &Call, plan: Plan) -> Result<Response> {
    if call.flag(DRY_RUN)? { json(Ok(plan)) } else { json(plan.apply(&call.admin).await) }
}

pub(super) fn preview(change: String, warnings: impl IntoIterator<Item = String>) -> Result<Response> {
    let mut plan = Plan::default();
    plan.changes.push(change);
    plan.warnings.extend(warnings);
    json(Ok(plan))
}

pub(super) async fn configure(call: &Call, resource: Resource) -> Result<Response> {
    let now_ms = call.user.node.clock.wall_ms();
    apply(call, call.admin.plan_configs(resource, call.body()?, now_ms).await?).await
}

pub(super) async fn create_topic(call: &Call) -> Result<Response> {
    let mut topic: NewTopic = call.body()?;
    for (key, text) in &mut topic.configs {
        *text = value(key, text)?;
    }
    if call.flag(DRY_RUN)? {
        call.admin.validate_topic(&topic).await?;
        let warnings = topic.configs.iter().filter_map(|(key, value)| short_retention(key, value));
        return preview(format!("Create topic {}.", topic.name), warnings);
    }
    json(call.admin.create_topic(&topic).await)
}

pub(super) async fn add_partitions(call: &Call) -> Result<Response> {
    let (name, total) = (call.parameter("name")?, call.body::<PartitionCount>()?.partitions);
    if call.flag(DRY_RUN)? {
        return json(call.admin.plan_partitions(name, total).await);
    }
    json(call.admin.add_partitions(name, total).await)
}

pub(super) async fn delete_topic(call: &Call) -> Result<Response> {
    let name = call.parameter("name")?;
    if !call.flag(DRY_RUN)? {
        return json(call.admin.delete_topic(name).await);
    }
    let names = [call.admin.topic(name).await?.name];
    json(Ok(call.admin.plan_topic_deletions(&names).await.pop()))
}

pub(super) async fn delete_group(call: &Call) -> Result<Response> {
    let name = call.parameter("name")?;
    if call.flag(DRY_RUN)? {
        return json(call.admin.plan_group_deletion(name).await);
    }
    json(call.admin.delete_group(name).await)
}

pub(super) async fn undelete_topic(call: &Call, id: Uuid) -> Result<Response> {
    let Undelete { name, force } = call.body()?;
    if call.flag(DRY_RUN)? {
        return json(call.admin.plan_undelete(id, &name).await);
    }
    json(call.admin.undelete_topic(id, &name, force).await)
}

pub(super) async fn reassign(call: &Call, reverts: bool) -> Result<Response> {
    let Reassign { partition, replicas } = call.body()?;
    let admin = &call.admin;
    let mut topic = admin.topic(call.parameter("topic")?).await?;
    topic.select(&[partition])?;
    let plan = if reverts { admin.plan_revert(&topic).await? } else { admin.plan_move(&topic, &replicas).await? };
    if reverts && plan.changes.is_empty() {
        let error = AdminError::from(ErrorCode::NoReassignmentInProgress);
        return Err(AdminError { message: "the partition is not moving".to_owned(), ..error }.into());
    }
    apply(call, plan).await
}

pub(super) async fn create_acls(call: &Call) -> Result<Response> {
    let (mut plan, _) = Plan::create_acls(call.body()?)?;
    plan.warn_of_new_acls(&call.admin).await;
    apply(call, plan).await
}

pub(super) async fn delete_acls(call: &Call) -> Result<Response> {
    let acls: Vec<_> = call.body()?;
    if call.flag(DRY_RUN)? {
        json(Ok(call.admin.plan_acl_deletion(acls).await))
    } else {
        json(call.admin.delete_acls(&acls).await)
    }
}

pub(super) async fn delete_user(call: &Call) -> Result<Response> {
    let name = call.parameter("name")?;
    let is_caller = call.user.channel.principal.strip_prefix("User:") == Some(name);
    apply(call, call.admin.plan_user_deletion(name, is_caller).await?).await
}
