//! AddPermission and RemovePermission. A queue never has a policy, because ACLs take its place.

use serde::Deserialize;

use crate::attributes::no_policies;
use crate::call::Call;
use crate::error::{Result, invalid};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    queue_url: String,
    label: String,
}

pub(super) async fn add(call: &Call, request: Request) -> Result<Vec<u8>> {
    call.queue(&request.queue_url).await?;
    Err(no_policies("AddPermission"))
}

pub(super) async fn remove(call: &Call, request: Request) -> Result<Vec<u8>> {
    call.queue(&request.queue_url).await?;
    Err(invalid("Label", request.label, "can't find label"))
}
