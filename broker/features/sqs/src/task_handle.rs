//! The handle of a move task as clients see it. In SQS it is a JSON object in Base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::call::{Call, name_in_arn};
use crate::move_task::MoveTask;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Handle {
    task_id: String,
    source_arn: String,
}

pub(crate) fn for_client(call: &Call, task: &MoveTask) -> String {
    let Some((source, id)) = task.handle.split_once('/') else { return task.handle.clone() };
    let handle = Handle { task_id: id.to_owned(), source_arn: call.arn(source) };
    STANDARD.encode(serde_json::json!(handle).to_string())
}

/// Returns the stored form of a handle in either form.
pub(crate) fn to_stored(text: &str) -> String {
    let decode = || {
        let Handle { task_id, source_arn } = serde_json::from_slice(&STANDARD.decode(text).ok()?).ok()?;
        Some(format!("{}/{task_id}", name_in_arn(&source_arn)?))
    };
    decode().unwrap_or_else(|| text.to_owned())
}
