//! The table of goatQ's own requests. They are unadvertised versions of Envelope (key 58), from 10000 on.

use bytes::Bytes;

use super::{
    RequestContext, backup, describe_activity, describe_queues, describe_tiering, fetch_ahead, forward,
    list_share_partitions, mirror, queue_state, tiered_store, undelete, write_dead_letters,
};
use crate::net::Started;
use crate::share::wire::{DESCRIBE_QUEUES, WRITE_DEAD_LETTERS};

/// Decodes a request body and starts handling it.
pub(super) type Handler = fn(RequestContext, Bytes) -> Started;

pub(super) fn find(version: i16) -> Option<Handler> {
    Some(match version {
        crate::fetch::ahead::VERSION => |cx, body| Started::Running(Box::pin(fetch_ahead::handle(cx, body))),
        backup::wire::VERSION => |cx, body| Started::Running(Box::pin(backup::handle(cx, body))),
        crate::mirror::wire::VERSION => |cx, body| Started::Running(Box::pin(mirror::handle(cx, body))),
        undelete::VERSION => |cx, body| Started::Running(Box::pin(undelete::handle(cx, body))),
        WRITE_DEAD_LETTERS => |cx, body| Started::Running(Box::pin(write_dead_letters::handle(cx, body))),
        queue_state::VERSION => |cx, body| Started::Running(Box::pin(queue_state::handle(cx, body))),
        describe_tiering::VERSION => |cx, _| Started::Done(cx.reply(&describe_tiering::handle(&cx))),
        tiered_store::VERSION => |cx, body| Started::Running(Box::pin(tiered_store::handle(cx, body))),
        DESCRIBE_QUEUES => |cx, body| Started::Alone(Box::pin(describe_queues::handle(cx, body))),
        list_share_partitions::VERSION => |cx, body| Started::Done(cx.reply(&list_share_partitions::handle(&cx, body))),
        forward::VERSION => |cx, body| Started::Running(Box::pin(forward::handle(cx, body))),
        describe_activity::VERSION => |cx, _| Started::Done(cx.reply(&describe_activity::handle(&cx))),
        _ => return None,
    })
}

/// Returns whether brokers send the request to each other. Forward counts against the quotas of the user that it names.
pub(super) fn is_inter_broker(version: i16) -> bool {
    let versions = [
        crate::fetch::ahead::VERSION,
        crate::mirror::wire::VERSION,
        WRITE_DEAD_LETTERS,
        queue_state::VERSION,
        list_share_partitions::VERSION,
        forward::VERSION,
    ];
    versions.contains(&version)
}

/// Returns whether the request reads or writes the partitions that the broker believes it leads.
pub(super) fn acts_on_partitions(version: i16) -> bool {
    [crate::fetch::ahead::VERSION, backup::wire::VERSION, WRITE_DEAD_LETTERS, queue_state::VERSION].contains(&version)
}
