//! Loads the producer state for a log that restarts after uploaded records, while the partition has no leader.
//!
//! The load runs in the background and the caller asks again, so a store that hangs holds back no other partition.

use std::time::Duration;

use bytes::Bytes;
use goatq_objects::ObjectError;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::timeout;

use crate::Partition;
use crate::remote::RemoteLog;

/// How long a partition stays without a leader for the sake of its producer state. The store must not stop producers.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) enum RemoteProducers {
    /// Ask again later.
    Loading,
    /// The state at the end of a remote segment.
    Loaded { end_offset: i64, snapshot: Bytes },
    /// The records are deleted, or the store has failed.
    Unknown,
}

/// A load whose result the partition has yet to take.
pub(super) struct Load {
    offset: i64,
    result: oneshot::Receiver<RemoteProducers>,
}

impl Partition {
    /// Returns the producer state after the remote segment that has the record before `offset`.
    pub(crate) fn remote_producers(&self, offset: i64) -> RemoteProducers {
        let Some(remote) = self.remote() else { return RemoteProducers::Unknown };
        if offset <= remote.manifest.start_offset || offset > remote.manifest.end_offset() {
            return RemoteProducers::Unknown;
        }
        let mut pending = self.tier.producer_load.lock();
        if let Some(load) = pending.as_mut().filter(|load| load.offset == offset) {
            let result = load.result.try_recv();
            if matches!(result, Err(TryRecvError::Empty)) {
                return RemoteProducers::Loading;
            }
            *pending = None;
            // The load is dropped only when the node stops.
            return result.unwrap_or(RemoteProducers::Loading);
        }
        let (sender, result) = oneshot::channel();
        *pending = Some(Load { offset, result });
        let partition = format!("{self:?}");
        let store = remote.store.clone();
        store.background.spawn(async move { drop(sender.send(load(&remote, offset, &partition).await)) });
        RemoteProducers::Loading
    }
}

async fn load(remote: &RemoteLog, offset: i64, partition: &str) -> RemoteProducers {
    let error = match timeout(LOAD_TIMEOUT, Box::pin(read(remote, offset))).await {
        Ok(Ok(producers)) => return producers,
        Ok(Err(error)) => {
            remote.store.count_error(&error);
            error.to_string()
        }
        Err(_) => format!("no response within {LOAD_TIMEOUT:?}"),
    };
    tracing::warn!(
        partition = %partition, offset, %error,
        "cannot load the producer state from the object store; restarting the log without it, so a producer's retry \
         of an earlier batch is stored twice"
    );
    RemoteProducers::Unknown
}

async fn read(remote: &RemoteLog, offset: i64) -> Result<RemoteProducers, ObjectError> {
    let Some(segment) = remote.segment_at(offset - 1).await? else { return Ok(RemoteProducers::Unknown) };
    let snapshot = remote.open(&segment).await?.state().producer_snapshot.clone();
    Ok(RemoteProducers::Loaded { end_offset: segment.end_offset, snapshot })
}
