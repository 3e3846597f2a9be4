//! Charges each group to the node's memory pool, and refuses or evicts when the pool is full.
//!
//! 1. A group is charged as a whole, to the client that last made it grow.
//! 2. A request that adds nothing is never refused, and neither is a replay of the log.
//! 3. A new group or member needs room under the pool's rule, which stops the largest clients first and leaves a part
//!    of the pool free.
//! 4. Existing members may use that part, and so may members that replace others.
//! 5. Beyond the limit, as after a failover, existing members may still double their group. They can therefore
//!    rebalance and commit. A group with offsets may also take some members. Both end with the node's overdraft.
//! 6. Only groups without members and offsets are evicted. The next expiry scan would delete them anyway.

use bytestring::ByteString;
use goatq_runtime::resources::{Exhausted, Holder, Lease, Shortage};

use super::GroupShard;
use crate::footprint::{Footprint, tree_entry};
use crate::group::consumer::ConsumerGroup;
use crate::group::context::EventContext;
use crate::group::request::reset::ResetRequest;
use crate::group::request::share::ShareGroupRequest;
use crate::group::request::streams::StreamsRequest;
use crate::group::request::{GroupRequest, JoinRequest};
use crate::group::share::ShareGroup;
use crate::group::sizes::{Growth, MEMBER};
use crate::group::streams::StreamsGroup;
use crate::own::own;

/// Groups evicted per request, which bounds how long the shard lock is held.
const EVICTIONS_PER_REQUEST: usize = 100;
/// What the members of a group with offsets may hold in a full pool, so that a known application can start.
const RESUMING_BYTES: usize = 256 << 10;

/// The memory of one group.
pub(super) struct Account {
    lease: Lease,
    /// The largest size that the group has had.
    peak: usize,
    /// The group's size when it was loaded, or when it last changed with the pool within its limit.
    baseline: usize,
}

/// The shard's own entries for a group.
fn overhead(id: &ByteString) -> usize {
    tree_entry::<(ByteString, Account)>() + tree_entry::<ByteString>() + 3 * id.footprint()
}

impl GroupShard {
    /// Checks that `holder` has room for what its request adds.
    pub(super) fn admit(&self, holder: &Holder, request: &GroupRequest) -> Result<(), Exhausted> {
        let Some((id, growth)) = self.growth(request).filter(|(_, growth)| *growth != Growth::Existing(0)) else {
            return Ok(());
        };
        let (Growth::New(bytes) | Growth::Existing(bytes)) = growth;
        let Some(account) = self.accounts.get(id) else { return self.pool.admit(holder, overhead(id) + bytes) };
        let size = account.lease.bytes() + bytes;
        let is_within_limit = self.pool.used().saturating_add(bytes) <= self.pool.limit();
        let is_resuming = self.offsets.bytes(id) > 0 && size <= self.offsets.bytes(id) + RESUMING_BYTES;
        // No assignment bounds what a client commits from outside the group.
        let is_unbounded = matches!(
            request,
            GroupRequest::Commit(commit) | GroupRequest::Reset(ResetRequest { commit, .. }) if commit.generation < 0
        );
        let is_admitted_work = match growth {
            _ if is_unbounded && self.pool.held_by(holder) > self.pool.limit() / 2 => false,
            _ if is_resuming && self.pool.used() / 2 < self.pool.limit() => true,
            Growth::Existing(_) => is_within_limit || size <= 2 * account.baseline,
            Growth::New(_) => size <= account.peak,
        };
        if is_admitted_work && self.pool.can_overdraw(bytes) { Ok(()) } else { self.pool.admit(holder, bytes) }
    }

    fn growth<'a>(&self, request: &'a GroupRequest) -> Option<(&'a ByteString, Growth)> {
        let id = group_of(request)?;
        let growth = match request {
            GroupRequest::Join(request) => self.join_growth(request),
            GroupRequest::Sync(request) => self.groups.get(id)?.sync_growth(request),
            GroupRequest::Commit(request) => Growth::Existing(self.offsets.growth(request)),
            GroupRequest::Reset(request) => Growth::Existing(self.offsets.growth(&request.commit)),
            GroupRequest::ConsumerHeartbeat(request) => {
                self.consumers.get(id).unwrap_or(&ConsumerGroup::default()).heartbeat_growth(request)
            }
            GroupRequest::Share(ShareGroupRequest::Heartbeat(request)) => {
                self.shares.get(id).unwrap_or(&ShareGroup::default()).heartbeat_growth(request)
            }
            GroupRequest::Share(ShareGroupRequest::ResetOffsets(_)) if !self.has_group(id) => Growth::New(0),
            GroupRequest::Streams(StreamsRequest::Heartbeat(request)) => {
                let volatile = self.streams_volatile.get(id);
                self.streams.get(id).unwrap_or(&StreamsGroup::default()).heartbeat_growth(request, volatile)
            }
            GroupRequest::Streams(StreamsRequest::UpdateDescription(request)) => {
                Growth::New(request.topology_description.footprint())
            }
            _ => return None,
        };
        Some((id, growth))
    }

    fn join_growth(&self, request: &JoinRequest) -> Growth {
        match (self.groups.get(&request.group), self.consumers.get(&request.group)) {
            (Some(group), _) => group.join_growth(request),
            (None, Some(group)) if !group.is_empty() => group.join_growth(request),
            _ => Growth::of_member(None, request.protocols.footprint()),
        }
    }

    /// Brings a group's account up to date after an event or record. The cost does not depend on the group's size.
    pub(super) fn charge(&mut self, id: &ByteString) {
        let parts = [
            self.groups.get(id).map(|group| (group.footprint(), group.member_count() + group.pending_joins.len())),
            self.consumers.get(id).map(|group| (group.footprint(), group.member_count())),
            self.shares.get(id).map(|group| (group.footprint(), group.member_count())),
            self.streams.get(id).map(|group| (group.footprint(), group.member_count())),
            self.streams_volatile.get(id).map(|volatile| (volatile.footprint(), 0)),
            // Each hold's timer has a copy of both ids.
            self.holds.get(id).map(|holds| (2 * holds.footprint() + holds.len() * id.footprint(), 0)),
        ];
        let members: usize = parts.iter().flatten().map(|(_, members)| members).sum();
        let offsets = self.offsets.bytes(id);
        let state = offsets + parts.iter().flatten().map(|(bytes, _)| bytes).sum::<usize>();
        // The progress of a share group is on the share coordinator.
        if members > 0 || offsets > 0 || !self.has_group(id) || self.shares.contains_key(id) {
            self.evictable.remove(id);
        } else if !self.evictable.contains(id) {
            self.evictable.insert(own(id));
        }
        if state == 0 {
            self.accounts.remove(id);
            return;
        }
        // Each of a member's two timers has a copy of the group id.
        let bytes = overhead(id) + state + members * (MEMBER + 2 * id.footprint());
        let Some(account) = self.accounts.get_mut(id) else {
            let lease = self.pool.force(&self.requester, bytes);
            self.accounts.insert(own(id), Account { lease, peak: bytes, baseline: bytes });
            return;
        };
        if self.requester.is_client() && (bytes > account.lease.bytes() || !account.lease.holder().is_client()) {
            account.lease.transfer(&self.requester);
        }
        if bytes != account.lease.bytes() {
            account.lease.resize(bytes);
            account.peak = account.peak.max(bytes);
            if self.pool.used() <= self.pool.limit() {
                account.baseline = bytes;
            }
        }
    }

    pub(super) fn charge_loaded_groups(&mut self) {
        for id in self.groups.keys().cloned().collect::<Vec<_>>() {
            self.charge(&id);
        }
        self.accounts.values_mut().for_each(|account| account.baseline = account.lease.bytes());
    }

    pub fn has_evictable_groups(&self) -> bool {
        !self.evictable.is_empty()
    }

    pub(super) fn evict(&self, cx: &mut EventContext<'_>) {
        for id in self.evictable.iter().take(EVICTIONS_PER_REQUEST) {
            self.write_group_tombstones(cx, id);
            self.pool.record(Shortage::Evicted, 1);
        }
        cx.effects.divisible = true;
    }
}

/// Returns the group that a request can enlarge, or change without a record.
pub(super) fn group_of(request: &GroupRequest) -> Option<&ByteString> {
    match request {
        GroupRequest::Join(request) => Some(&request.group),
        GroupRequest::Sync(request) => Some(&request.group),
        GroupRequest::Commit(request) => Some(&request.group),
        GroupRequest::Reset(request) => Some(&request.commit.group),
        GroupRequest::ConsumerHeartbeat(request) => Some(&request.group),
        GroupRequest::Leave { group, .. } | GroupRequest::Share(ShareGroupRequest::ResetOffsets(group)) => Some(group),
        GroupRequest::Share(ShareGroupRequest::Heartbeat(request)) => Some(&request.group),
        GroupRequest::Streams(StreamsRequest::Heartbeat(heartbeat)) => Some(&heartbeat.request.group_id),
        GroupRequest::Streams(StreamsRequest::UpdateDescription(request)) => Some(&request.group_id),
        GroupRequest::Assigned(assigned) => Some(&assigned.group),
        _ => None,
    }
}
