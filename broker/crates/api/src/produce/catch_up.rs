//! Pauses the connections whose appends would keep a follower from catching up.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use goatq_net::ConnectionInfo;

use super::acks::PendingAck;
use crate::RequestContext;

/// A connection pauses once for this many bytes. A pause for each request would starve those with small requests.
const TURN_BYTES: u64 = 512 << 10;

/// The bytes that a connection has sent to limited partitions since its last pause.
#[derive(Clone, Default)]
struct Turn(Arc<AtomicU64>);

impl Turn {
    fn ends_with(&self, bytes: u64) -> bool {
        let total = self.0.load(Ordering::Relaxed) + bytes;
        let has_ended = total >= TURN_BYTES;
        self.0.store(if has_ended { 0 } else { total }, Ordering::Relaxed);
        has_ended
    }
}

pub(super) fn leave_room_for_followers(cx: &RequestContext, pending: &[PendingAck]) {
    let pauses = pending.iter().filter_map(|pending| pending.partition.produce_pause(|| cx.node.clock.monotonic()));
    let Some(pause) = pauses.max() else { return };
    // An HTTP client would see a pause as an exceeded quota.
    if cx.connection.id == ConnectionInfo::FORWARDED_ID {
        return;
    }
    let extensions = cx.connection.extensions();
    extensions.keep(Turn::default);
    if extensions.get::<Turn>().is_some_and(|turn| turn.ends_with(cx.size)) {
        cx.node.metrics.network.back_pressure.catch_up.add(1);
        cx.connection.throttle_time().request(pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_requests_pause_as_rarely_as_their_bytes_warrant() {
        for (bytes, pauses) in [(1 << 10, 2), (1 << 20, 1024)] {
            let turn = Turn::default();
            assert_eq!((0..1024).filter(|_| turn.ends_with(bytes)).count(), pauses);
        }
    }
}
