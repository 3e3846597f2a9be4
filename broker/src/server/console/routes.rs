//! The routes of the JSON API, which docs/reference/console-api.md describes.

use axum::response::Response;
use goatq_admin::ErrorKind;
use goatq_admin::acls::AclFilter;
use goatq_admin::configs::Resource;
use goatq_admin::offsets::Position;
use goatq_admin::reset::TopicSelection;
use goatq_admin::users::ScramMechanism;
use goatq_protocol::Uuid;
use serde::Deserialize;

use super::call::{Call, invalid, json};
use super::{API_PREFIX, SEARCH_ROUTE, produce, queues, records, rights, schemas, summaries};
use crate::server::http::error::{HttpError, Result};

/// The iteration counts that brokers accept. They are checked here because this node does the hashing.
const SCRAM_ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16_384;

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

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    #[serde(default)]
    topics: Vec<TopicSelection>,
    position: Position,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    password: String,
    mechanisms: Option<Vec<ScramMechanism>>,
    iterations: Option<i32>,
}

pub(super) async fn dispatch(method: &str, route: &str, call: &Call) -> Result<Response> {
    let admin = &call.admin;
    let name = || call.parameter("name");
    match (method, route) {
        ("POST", "rights") => rights::check(call),
        ("GET", "cluster") => json(summaries::cluster(admin).await),
        ("GET", "activity") => json(summaries::activity(admin).await),
        ("GET", "quorum") => json(admin.quorum().await),
        ("GET", "log-dirs") => json(admin.log_dirs(false).await),
        ("GET", "doctor") => json(admin.doctor().await),
        ("GET", "configs") => json(admin.configs(&resource(call)?).await),
        ("PATCH", "configs") => json(admin.alter_configs(&resource(call)?, &call.body()?).await),
        ("GET", "topics") => json(admin.list_topics().await),
        ("GET", "record-counts") => json(admin.record_counts().await),
        ("POST", "topics") => json(admin.create_topic(&call.body()?).await),
        ("GET", "topic") => json(admin.describe_topic(name()?).await),
        ("PATCH", "topic") => json(admin.add_partitions(name()?, call.body::<PartitionCount>()?.partitions).await),
        ("DELETE", "topic") => json(admin.delete_topic(name()?).await),
        ("GET", "deleted-topics") => json(admin.deleted_topics().await),
        ("POST", "deleted-topic/undelete") => {
            let Undelete { name, force } = call.body()?;
            json(admin.undelete_topic(topic_id(call)?, &name, force).await)
        }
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
        ("DELETE", "group") => json(admin.delete_group(name()?).await),
        ("POST", "group/reset") => reset_offsets(call).await,
        ("GET", "queues") => json(admin.list_queues().await),
        ("GET", "queue") => json(admin.describe_queue(name()?).await),
        ("POST", "queues") => queues::create(call).await,
        ("PATCH", "queue") => queues::alter(call).await,
        ("POST", "queue/purge") => queues::purge(call).await,
        ("GET", "queue/dead-letters") => queues::dead_letters(call).await,
        ("POST", "queue/redrive") => queues::redrive(call).await,
        ("GET", "mirrors") => json(admin.mirrors().await),
        ("GET", "reassignments") => json(admin.reassignments().await),
        ("POST" | "DELETE", "reassignments") => {
            let Reassign { partition, replicas } = call.body()?;
            let target = (partition, (method == "POST").then_some(replicas));
            json(admin.reassign(call.parameter("topic")?, &[target]).await)
        }
        ("GET", "users") => json(admin.users().await),
        ("PUT", "user") => set_password(call).await,
        ("DELETE", "user") => json(admin.delete_user(name()?).await),
        ("GET", "quotas") => json(admin.quotas().await),
        ("GET", "acls") => json(admin.acls(&AclFilter::default()).await),
        ("POST", "acls") => json(admin.create_acls(&call.body::<Vec<_>>()?).await),
        ("DELETE", "acls") => json(admin.delete_acls(&call.body::<Vec<_>>()?).await),
        _ => Err(HttpError::new(ErrorKind::NotFound, format!("there is no route {method} {API_PREFIX}{route}"))),
    }
}

fn topic_id(call: &Call) -> Result<Uuid> {
    call.parameter("id")?.parse().map_err(|_| invalid("query parameter id is not a topic id"))
}

fn resource(call: &Call) -> Result<Resource> {
    match (call.query.get("topic"), call.query.get("broker").map(|id| id.parse())) {
        (Some(topic), None) => Ok(Resource::Topic(topic.clone())),
        (None, Some(Ok(id))) => Ok(Resource::Broker(id)),
        _ => Err(invalid("give either topic=NAME or broker=ID as a query parameter")),
    }
}

async fn reset_offsets(call: &Call) -> Result<Response> {
    let Reset { topics, position, dry_run } = call.body()?;
    let plan = call.admin.plan_reset(call.parameter("name")?, &topics, position).await?;
    if !dry_run {
        call.admin.apply_reset(&plan).await?;
    }
    json(Ok(plan))
}

async fn set_password(call: &Call) -> Result<Response> {
    let NewPassword { password, mechanisms, iterations } = call.body()?;
    let (min, max) = SCRAM_ITERATIONS.into_inner();
    let iterations = iterations.unwrap_or(min);
    if !SCRAM_ITERATIONS.contains(&iterations) {
        return Err(invalid(format!("iterations is {iterations}; it must be from {min} to {max}")));
    }
    let mechanisms = mechanisms.as_deref().unwrap_or(&ScramMechanism::ALL);
    json(call.admin.set_password(call.parameter("name")?, &password, mechanisms, iterations).await)
}
