//! The routes that change roles. Each applies a plan, or returns it.

use axum::response::Response;

use super::call::{Call, invalid};
use super::changes::apply;
use crate::server::http::error::Result;

fn members(call: &Call) -> Result<Vec<String>> {
    let members: Vec<String> = call.body()?;
    if members.is_empty() { Err(invalid("name one or more members")) } else { Ok(members) }
}

pub(super) async fn add_members(call: &Call) -> Result<Response> {
    apply(call, call.admin.plan_member_addition(call.parameter("name")?, &members(call)?).await?).await
}

pub(super) async fn remove_members(call: &Call) -> Result<Response> {
    apply(call, call.admin.plan_member_removal(call.parameter("name")?, &members(call)?).await?).await
}

pub(super) async fn delete(call: &Call) -> Result<Response> {
    apply(call, call.admin.plan_role_deletion(call.parameter("name")?).await?).await
}

pub(super) async fn create_team(call: &Call) -> Result<Response> {
    apply(call, call.admin.plan_team(&call.body()?).await?.0).await
}
