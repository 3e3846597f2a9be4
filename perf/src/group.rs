//! What members of consumer groups and share groups have in common.

use std::time::Duration;

use anyhow::{Context, Result};
use bytestring::ByteString;
use goatq_protocol::message::{FindCoordinatorRequest, HeartbeatRequest};
use goatq_protocol::{ErrorCode, Uuid};

use crate::clock::wall;
use crate::wire::{Connection, check};

/// How long a group may take to get a coordinator, or to become stable.
pub(crate) const GROUP_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Returns a new id for the member with this index.
pub(crate) fn member_id(index: usize) -> ByteString {
    Uuid::from_u128(wall().as_nanos() << 32 | index as u128).to_string().into()
}

/// Returns the address of the group's coordinator, once that has loaded its state.
pub(crate) async fn coordinator(bootstrap: &str, group: &ByteString) -> Result<String> {
    let not_ready =
        [ErrorCode::CoordinatorNotAvailable, ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator]
            .map(|error| error.code());
    let find = FindCoordinatorRequest { coordinator_keys: vec![group.clone()], ..Default::default() };
    let probe = HeartbeatRequest { group_id: group.clone(), member_id: member_id(0), ..Default::default() };
    let mut connection = Connection::open(bootstrap).await?;
    let search = async {
        loop {
            let found = connection.call(&find).await?.coordinators.pop().context("empty FindCoordinator response")?;
            if !not_ready.contains(&found.error_code) {
                check(found.error_code).context("FindCoordinator")?;
                let address = format!("{}:{}", found.host, found.port);
                // A loading coordinator returns no error; a loaded one knows that the member does not exist.
                let code = Connection::open(&address).await?.call(&probe).await?.error_code;
                if code != 0 && !not_ready.contains(&code) {
                    return Ok(address);
                }
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    };
    tokio::time::timeout(GROUP_TIMEOUT, search).await.context("waiting for the group coordinator")?
}
