//! Tells the topic, queue or user that a dialog has shown from a later one of the same name.
//!
//! A change may have the query parameter `shown=KIND/ID/NAME`. It then fails if that resource has another id by now.
//! Kafka gives only topics an id. The others get a checksum, which reveals nothing of what it covers.

use axum::response::Response;
use goatq_admin::queue_summaries::{QueueDetail, QueueSummary};
use goatq_admin::users::User;
use goatq_admin::{AdminError, ErrorKind};
use goatq_auth::scram::Hash;
use goatq_auth::users::credential;
use goatq_config::queue::GroupQueue;
use serde::Serialize;

use super::call::{Call, invalid, json};
use crate::server::http::error::Result;

pub(super) const SHOWN: &str = "shown";

#[derive(Serialize)]
struct ShownQueue {
    #[serde(flatten)]
    detail: QueueDetail,
    id: String,
}

#[derive(Serialize)]
struct ShownUser {
    #[serde(flatten)]
    user: User,
    id: String,
    /// Whether the nodes log in as this user, so that their files decide its password.
    is_node_login: bool,
}

fn checksum(parts: impl Iterator<Item = impl AsRef<[u8]>>) -> String {
    format!("{:08x}", parts.fold(0, |sum, part| crc32c::crc32c_append(sum, part.as_ref())))
}

/// Covers the ids of the queue's topics and of its dead-letter topic, which hold all that a change can remove.
fn queue_id(call: &Call, queue: &QueueSummary) -> String {
    let image = call.user.node.image();
    let settings = GroupQueue::of(&image, &queue.name);
    let mut topics = queue.topics.clone();
    topics.extend(settings.topics.into_iter().chain(settings.dead_letters.map(|letters| letters.topic)));
    checksum(topics.iter().filter_map(|name| image.topics.id_of(name)).map(|id| id.0))
}

/// Covers the salts, which SCRAM sends to anyone who begins a login. Each password has new ones.
fn user_id(call: &Call, name: &str) -> String {
    let image = call.user.node.image();
    let credentials = Hash::ALL.into_iter().filter_map(|hash| credential(&image, hash, name));
    checksum(credentials.map(|credential| credential.salt))
}

pub(super) async fn queue(call: &Call) -> Result<Response> {
    let detail = call.admin.describe_queue(call.parameter("name")?).await?;
    json(Ok(ShownQueue { id: queue_id(call, &detail.summary), detail }))
}

pub(super) async fn users(call: &Call) -> Result<Response> {
    let show = |user: User| {
        let is_node_login = call.user.node.sasl.users.config.is_node_login(&user.name);
        ShownUser { id: user_id(call, &user.name), is_node_login, user }
    };
    json(Ok(Vec::from_iter(call.admin.users().await?.into_iter().map(show))))
}

/// Looks the resource up as the user, so that the result tells them nothing that they may not see.
pub(super) async fn check(call: &Call) -> Result<()> {
    let Some(shown) = call.query.get(SHOWN) else { return Ok(()) };
    let admin = &call.admin;
    let parts = Vec::from_iter(shown.splitn(3, '/'));
    let message = match parts[..] {
        ["topic", id, name] => return Ok(admin.require_same_topic(name, id).await?),
        // A group has no id. A reset would create a deleted one again.
        ["group", _, name] => return Ok(admin.group(name).await.map(drop)?),
        ["queue", id, name] if queue_id(call, &admin.describe_queue(name).await?.summary) != id => {
            format!("queue {name} has other topics than when you opened this, so it stays as it is")
        }
        ["user", id, name] if user_id(call, &admin.user(name).await?.name) != id => {
            format!("user {name} was created again or has got a new password meanwhile, so it stays as it is")
        }
        ["queue" | "user", _, _] => return Ok(()),
        _ => return Err(invalid("query parameter shown must be KIND/ID/NAME, of a topic, queue, user or group")),
    };
    Err(AdminError::new(ErrorKind::Conflict, message).into())
}
