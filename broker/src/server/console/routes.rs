//! The routes of the JSON API, which docs/reference/console-api.md describes.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::response::Response;
use goatq_admin::ErrorKind;
use goatq_admin::acls::AclFilter;
use goatq_admin::configs::Resource;
use goatq_admin::offsets::Position;
use goatq_admin::reset::{PartitionOffsets, TopicSelection};
use goatq_admin::users::ScramMechanism;
use goatq_protocol::Uuid;
use serde::Deserialize;

use super::call::{Call, invalid, json};
use super::{
    API_PREFIX, SEARCH_ROUTE, changes, identity, incidents, produce, queues, records, rights, roles, schemas, summaries,
};
use crate::server::http::error::{HttpError, Result};

/// The iteration counts that brokers accept. They are checked here because this node does the hashing.
const SCRAM_ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16_384;

/// How long a reset waits for the members that it has removed. The whole call must end within its timeout.
const REJOIN_WAIT: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    #[serde(default)]
    topics: Vec<TopicSelection>,
    position: Option<Position>,
    /// The offsets of a preview, in place of the fields above.
    offsets: Option<PartitionOffsets>,
    /// The preview's topic ids, which must still be current.
    #[serde(default)]
    topic_ids: BTreeMap<String, String>,
    /// The offsets from which the preview has shifted, which the group must still have.
    #[serde(default)]
    shifted_from: PartitionOffsets,
    #[serde(default)]
    remove_members: bool,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    password: String,
    mechanisms: Option<Vec<ScramMechanism>>,
    iterations: Option<i32>,
    /// `true` refuses a user who exists, and `false` one who does not.
    is_new: Option<bool>,
}

pub(super) async fn dispatch(method: &str, route: &str, call: &Call) -> Result<Response> {
    let admin = &call.admin;
    let name = || call.parameter("name");
    changes::check_dry_run(method, route, call)?;
    identity::check(call).await?;
    match (method, route) {
        ("POST", "rights") => rights::check(call),
        ("GET", "cluster") => json(summaries::cluster(admin).await),
        ("GET", "activity") => json(summaries::activity(admin).await),
        ("GET", "quorum") => json(admin.quorum().await),
        ("GET", "log-dirs") => json(admin.log_dirs(false).await),
        ("GET", "doctor") => json(admin.doctor().await),
        ("GET", "configs") => json(admin.configs(&resource(call)?).await),
        ("PATCH", "configs") => changes::configure(call, resource(call)?).await,
        ("GET", "topics") => json(admin.list_topics().await),
        ("GET", "record-counts") => json(admin.record_counts().await),
        ("POST", "topics") => changes::create_topic(call).await,
        ("GET", "topic") => json(admin.describe_topic(name()?).await),
        ("PATCH", "topic") => changes::add_partitions(call).await,
        ("DELETE", "topic") => changes::delete_topic(call).await,
        ("GET", "deleted-topics") => json(Ok(admin.summarize_deleted(admin.deleted_topics().await?).await)),
        ("POST", "deleted-topic/undelete") => changes::undelete_topic(call, topic_id(call)?).await,
        ("DELETE", "deleted-topic") => json(admin.purge_topic(topic_id(call)?).await),
        ("POST", "records") => produce::produce(call).await,
        ("POST", "records/resend") => produce::resend(call).await,
        ("POST", "records/read") => records::read(call).await,
        ("POST", SEARCH_ROUTE) => records::search(call).await,
        ("GET", "subjects") => json(admin.subjects(false).await),
        ("GET", "subject") => schemas::subject(call).await,
        ("POST", "subject") => schemas::register(call).await,
        ("POST", "subject/check") => schemas::check(call).await,
        ("GET", "subject/diff") => schemas::differences(call).await,
        ("GET", "schema") => schemas::schema(call).await,
        ("GET", "groups") => json(summaries::groups(admin).await),
        ("GET", "group") => json(admin.group(name()?).await),
        ("DELETE", "group") => changes::delete_group(call).await,
        ("POST", "group/reset") => reset_offsets(call).await,
        ("GET", "queues") => json(admin.list_queues().await),
        ("GET", "queue") => identity::queue(call).await,
        ("POST", "queues") => queues::create(call).await,
        ("PATCH", "queue") => queues::alter(call).await,
        ("POST", "queue/pause") => changes::apply(call, admin.plan_pause(name()?).await?).await,
        ("POST", "queue/resume") => changes::apply(call, admin.plan_resume(name()?).await?).await,
        ("POST", "queue/purge") => queues::purge(call).await,
        ("GET", "queue/dead-letters") => queues::dead_letters(call).await,
        ("POST", "queue/redrive") => queues::redrive(call).await,
        ("GET", "mirrors") => json(admin.mirrors().await),
        ("GET", "topic/mirror") => json(Ok(admin.mirrored_topic_notes(name()?).await)),
        ("GET", "group/mirror") => {
            let group = (name()?, admin.group(name()?).await?.topics());
            json(Ok(admin.undone_offsets(&[group]).await.concat()))
        }
        ("GET", "reassignments") => json(admin.move_progress().await),
        ("POST" | "DELETE", "reassignments") => changes::reassign(call, method == "DELETE").await,
        _ => dispatch_security(method, route, call).await,
    }
}

async fn dispatch_security(method: &str, route: &str, call: &Call) -> Result<Response> {
    let admin = &call.admin;
    match (method, route) {
        ("GET", "users") => identity::users(call).await,
        ("PUT", "user") => set_password(call).await,
        ("DELETE", "user") => changes::delete_user(call).await,
        ("GET", "quotas") => json(admin.quotas().await),
        ("GET", "acls") => json(admin.acls(&AclFilter::default()).await),
        ("POST", "acls") => changes::create_acls(call).await,
        ("DELETE", "acls") => changes::delete_acls(call).await,
        ("GET", "roles") => json(admin.roles().await),
        ("GET", "role") => json(admin.role(call.parameter("name")?).await),
        ("DELETE", "role") => roles::delete(call).await,
        ("POST", "role/members") => roles::add_members(call).await,
        ("DELETE", "role/members") => roles::remove_members(call).await,
        ("POST", "teams") => roles::create_team(call).await,
        ("GET", "access") => json(admin.own_access().await),
        ("POST", "access/check") => json(admin.check_access(&call.body()?).await),
        ("GET", "clients/traffic") => incidents::traffic(call).await,
        ("GET", "clients/connections") => incidents::connections(call).await,
        ("GET", "audit") => incidents::audit(call).await,
        ("GET", "guardrails") => json(admin.guardrails().await),
        _ => Err(HttpError::new(ErrorKind::NotFound, format!("there is no route {method} {API_PREFIX}{route}"))),
    }
}

fn topic_id(call: &Call) -> Result<Uuid> {
    call.parameter("id")?.parse().map_err(|_| invalid("query parameter id is not a topic id"))
}

fn resource(call: &Call) -> Result<Resource> {
    match (call.query.get("topic"), call.query.get("broker").map(|id| id.parse()), call.flag("cluster")?) {
        (Some(topic), None, false) => Ok(Resource::Topic(topic.clone())),
        (None, Some(Ok(id)), false) => Ok(Resource::Broker(id)),
        (None, None, true) => Ok(Resource::Cluster),
        _ => Err(invalid("give one of topic=NAME, broker=ID and cluster=true as a query parameter")),
    }
}

async fn reset_offsets(call: &Call) -> Result<Response> {
    let Reset { topics, position, offsets, topic_ids, shifted_from, remove_members, dry_run } = call.body()?;
    let group = call.parameter("name")?;
    let mut plan = match (position, offsets) {
        (Some(position), None) => call.admin.plan_reset(group, &topics, position).await?,
        (None, Some(offsets)) if topics.is_empty() && !offsets.is_empty() => {
            call.admin.plan_reset_to(group, &offsets).await?
        }
        _ => return Err(invalid("give either a position, with any topics, or offsets")),
    };
    plan.follow_preview(&topic_ids, shifted_from);
    if remove_members {
        call.admin.plan_running_reset(&mut plan).await?;
    }
    if dry_run {
        call.admin.warn_of_resets(std::slice::from_mut(&mut plan)).await;
    } else {
        let removed = call.admin.apply_reset(&plan).await?;
        call.admin.await_rejoin(&mut plan, &removed, REJOIN_WAIT).await;
    }
    json(Ok(plan))
}

async fn set_password(call: &Call) -> Result<Response> {
    let NewPassword { password, mechanisms, iterations, is_new } = call.body()?;
    let (min, max) = SCRAM_ITERATIONS.into_inner();
    let iterations = iterations.unwrap_or(min);
    if !SCRAM_ITERATIONS.contains(&iterations) {
        return Err(invalid(format!("iterations is {iterations}; it must be from {min} to {max}")));
    }
    let mechanisms = mechanisms.as_deref().unwrap_or(&ScramMechanism::ALL);
    let name = call.parameter("name")?;
    if is_new == Some(false) {
        call.admin.user(name).await?;
    }
    if is_new == Some(true) && call.admin.users().await?.iter().any(|user| user.name == name) {
        return Err(HttpError::new(ErrorKind::AlreadyExists, format!("user {name} already exists")));
    }
    json(call.admin.set_password(name, &password, mechanisms, iterations).await)
}
