//! Tells users their own rights, so that a page offers only the actions that can succeed. It enforces nothing.

use axum::response::Response;
use goatq_api::relay::User;
use goatq_auth::authorizer::CLUSTER;
use goatq_config::schemas::SUBJECT_ACL_PREFIX;
use goatq_metadata::image::{AclOperation, ResourceType};
use serde::Deserialize;

use super::call::{Call, invalid, json};
use crate::server::http::error::Result;

const MAX_RIGHTS: usize = 1000;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Operation {
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    DescribeConfigs,
    AlterConfigs,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Resource {
    Cluster,
    Topic,
    Group,
    Subject,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Right {
    operation: Operation,
    resource: Resource,
    /// `None` asks whether the user has the right for any name.
    name: Option<String>,
}

impl Right {
    fn is_held_by(&self, user: &User) -> bool {
        let operation = match self.operation {
            Operation::Read => AclOperation::Read,
            Operation::Write => AclOperation::Write,
            Operation::Create => AclOperation::Create,
            Operation::Delete => AclOperation::Delete,
            Operation::Alter => AclOperation::Alter,
            Operation::Describe => AclOperation::Describe,
            Operation::DescribeConfigs => AclOperation::DescribeConfigs,
            Operation::AlterConfigs => AclOperation::AlterConfigs,
        };
        let on_cluster = || user.is_authorized(operation, ResourceType::Cluster, CLUSTER);
        let (kind, prefix) = match self.resource {
            Resource::Cluster => return on_cluster(),
            Resource::Topic if matches!(operation, AclOperation::Create | AclOperation::Delete) && on_cluster() => {
                return true;
            }
            Resource::Topic => (ResourceType::Topic, ""),
            Resource::Group => (ResourceType::Group, ""),
            Resource::Subject => (ResourceType::Topic, SUBJECT_ACL_PREFIX),
        };
        match &self.name {
            Some(name) => user.is_authorized(operation, kind, &format!("{prefix}{name}")),
            None => user.is_authorized_for_any(operation, kind, prefix),
        }
    }
}

pub(super) fn check(call: &Call) -> Result<Response> {
    let rights: Vec<Right> = call.body()?;
    if rights.len() > MAX_RIGHTS {
        return Err(invalid(format!("the call asks for {} rights; the limit is {MAX_RIGHTS}", rights.len())));
    }
    json(Ok(rights.iter().map(|right| right.is_held_by(&call.user)).collect::<Vec<_>>()))
}
