//! Share sessions: a member lists its partitions once, and afterwards sends only changes.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_coordinator::own::own;
use goatq_protocol::Uuid;
use goatq_runtime::resources::{Holder, Lease, Pool, Shortage};

/// Epoch of the request that opens a session.
pub const FIRST: i32 = 0;
/// Epoch of the request that closes a session.
pub const FINAL: i32 = -1;
/// Partitions of one session.
const MAX_PARTITIONS: usize = 100_000;
/// A session without its names and partitions.
const SESSION_BYTES: usize = 512;
/// A partition in the session, and in the fetch that waits for it.
const PARTITION_BYTES: usize = 256;
/// Only their number limits sessions of this size, so that workers can drain the queues that fill the pool.
/// Queues may exceed that number, and the pool must then have room for theirs.
const SMALL_SESSION_BYTES: usize = 4 << 10;

/// Why a request's session was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("The share session was not found.")]
    NotFound,
    #[error("The share session epoch is invalid.")]
    InvalidEpoch,
    #[error("The limit of share sessions has been reached.")]
    TooMany,
    #[error("The broker has no memory for this share session; retry later, or raise queues in memory.limits.")]
    NoMemory,
    #[error("A share session can have at most {MAX_PARTITIONS} partitions.")]
    TooManyPartitions,
}

/// A group id and a member id.
type Member = (ByteString, ByteString);
/// Topic ids with partition indexes.
type PartitionList = Vec<(Uuid, i32)>;

/// The session-related fields of a request.
#[derive(Debug)]
pub struct ShareSessionRequest<'a> {
    pub group: &'a ByteString,
    pub member: &'a ByteString,
    pub epoch: i32,
    pub connection: u64,
    pub holder: Holder,
    /// Whether the request opens the session of a registered queue.
    pub is_queue: bool,
    /// Partitions to add.
    pub partitions: PartitionList,
    /// Partitions to remove.
    pub forgotten: PartitionList,
}

#[derive(Debug)]
struct Session {
    /// The epoch expected in the next request.
    epoch: i32,
    connection: u64,
    /// The connection of the latest fetch. A client may continue its session on another one.
    fetched_on: u64,
    /// In the order in which they came. At most [`MAX_PARTITIONS`].
    partitions: PartitionList,
    /// Rotates the read order, so that each partition is sometimes read first.
    rotation: usize,
    is_queue: bool,
    lease: Lease,
}

/// All sessions of a node.
#[derive(Debug)]
pub(crate) struct Sessions {
    /// The limit of `plain`.
    max: usize,
    /// The number of sessions that belong to no queue.
    plain: usize,
    pool: Pool,
    all: BTreeMap<Member, Session>,
    /// The members of closed sessions, until [`Self::on_released`]. The call that closes a session also releases it.
    releasing: Vec<Member>,
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { FIRST + 1 } else { epoch + 1 }
}

/// Returns a session's partitions after a request, each once.
fn updated(
    current: &[(Uuid, i32)],
    added: PartitionList,
    forgotten: PartitionList,
) -> Result<PartitionList, SessionError> {
    let mut excluded = BTreeSet::from_iter(forgotten);
    let distinct = current.iter().copied().chain(added).filter(|partition| excluded.insert(*partition));
    let partitions: PartitionList = distinct.take(MAX_PARTITIONS + 1).collect();
    if partitions.len() > MAX_PARTITIONS { Err(SessionError::TooManyPartitions) } else { Ok(partitions) }
}

fn resize(lease: &mut Lease, key: &Member, partitions: usize, may_force: bool) -> Result<(), SessionError> {
    let bytes = SESSION_BYTES + key.0.len() + key.1.len() + partitions * PARTITION_BYTES;
    if may_force && bytes <= SMALL_SESSION_BYTES {
        lease.resize(bytes);
    } else if !lease.try_resize(bytes) {
        lease.pool().record(Shortage::Refused, 1);
        return Err(SessionError::NoMemory);
    }
    Ok(())
}

impl Sessions {
    pub(crate) fn new(max: usize, pool: Pool) -> Self {
        Self { max, plain: 0, pool, all: BTreeMap::new(), releasing: Vec::new() }
    }

    /// Opens or updates a session and returns its partitions. A member that replaces its session keeps its acquired
    /// records.
    pub(crate) fn open(&mut self, request: ShareSessionRequest<'_>) -> Result<PartitionList, SessionError> {
        let ShareSessionRequest { group, member, epoch, connection, holder, is_queue, partitions, forgotten } = request;
        let key = (own(group), own(member));
        let queue_sessions = self.all.len() - self.plain;
        if epoch == FIRST {
            let is_new = !self.all.contains_key(&key);
            if is_new && !is_queue && self.plain >= self.max {
                return Err(SessionError::TooMany);
            }
            let may_force = !is_queue || queue_sessions + usize::from(is_new) <= self.max;
            let partitions = updated(&[], partitions, Vec::new())?;
            let mut lease = self.pool.force(&holder, 0);
            if let Some(replaced) = self.all.get_mut(&key) {
                resize(&mut replaced.lease, &key, partitions.len(), may_force)?;
                lease.resize(replaced.lease.bytes());
            } else {
                resize(&mut lease, &key, partitions.len(), may_force)?;
            }
            let session = Session {
                epoch: next_epoch(FIRST),
                connection,
                fetched_on: connection,
                partitions: partitions.clone(),
                rotation: 0,
                is_queue,
                lease,
            };
            self.plain += usize::from(!is_queue);
            if let Some(replaced) = self.all.insert(key, session) {
                self.plain -= usize::from(!replaced.is_queue);
            }
            return Ok(partitions);
        }
        let session = self.all.get_mut(&key).ok_or(SessionError::NotFound)?;
        if epoch == FINAL {
            return Ok(Vec::new());
        }
        if epoch != session.epoch {
            return Err(SessionError::InvalidEpoch);
        }
        let partitions = updated(&session.partitions, partitions, forgotten)?;
        resize(&mut session.lease, &key, partitions.len(), !session.is_queue || queue_sessions <= self.max)?;
        session.partitions = partitions;
        (session.epoch, session.fetched_on) = (next_epoch(epoch), connection);
        session.rotation = session.rotation.wrapping_add(1);
        let mut rotated = session.partitions.clone();
        if !rotated.is_empty() {
            let middle = session.rotation % rotated.len();
            rotated.rotate_left(middle);
        }
        Ok(rotated)
    }

    pub(crate) fn touch(&mut self, group: &ByteString, member: &ByteString, epoch: i32) -> Result<(), SessionError> {
        if epoch == FIRST {
            return Err(SessionError::InvalidEpoch);
        }
        let session = self.all.get_mut(&(group.clone(), member.clone())).ok_or(SessionError::NotFound)?;
        if epoch == FINAL {
            return Ok(());
        }
        if epoch != session.epoch {
            return Err(SessionError::InvalidEpoch);
        }
        session.epoch = next_epoch(epoch);
        Ok(())
    }

    /// Returns whether a member's session is open, and its latest fetch came on this connection.
    pub(crate) fn fetches_on(&self, group: &ByteString, member: &ByteString, connection: u64) -> bool {
        self.all.get(&(group.clone(), member.clone())).is_some_and(|session| session.fetched_on == connection)
    }

    /// Closes a session and returns whether it existed.
    pub(crate) fn end(&mut self, group: &ByteString, member: &ByteString) -> bool {
        let Some((ended, session)) = self.all.remove_entry(&(group.clone(), member.clone())) else { return false };
        self.plain -= usize::from(!session.is_queue);
        self.releasing.push(ended);
        true
    }

    /// Closes the sessions of a connection and returns their members.
    pub(crate) fn on_disconnect(&mut self, connection: u64) -> Vec<Member> {
        let ended = self.all.extract_if(.., |_, session| session.connection == connection);
        let mut members = Vec::new();
        for (member, session) in ended {
            self.plain -= usize::from(!session.is_queue);
            members.push(member);
        }
        self.releasing.extend_from_slice(&members);
        members
    }

    /// Notes that the member of a closed session no longer holds records.
    pub(crate) fn on_released(&mut self, group: &ByteString, member: &ByteString) {
        if let Some(index) = self.releasing.iter().position(|(of, id)| of == group && id == member) {
            self.releasing.swap_remove(index);
        }
    }

    /// Returns whether any member of the group has a session, or may still hold the records of one.
    pub(crate) fn has_members(&self, group: &ByteString) -> bool {
        let first = (group.clone(), ByteString::new());
        self.all.range(first..).next().is_some_and(|((of, _), _)| of == group)
            || self.releasing.iter().any(|(of, _)| of == group)
    }
}

#[cfg(test)]
mod tests {
    use goatq_runtime::resources::Resource;

    use super::*;

    /// A member whose id starts with `worker` belongs to a queue.
    fn open(
        sessions: &mut Sessions,
        member: &str,
        epoch: i32,
        indexes: impl IntoIterator<Item = i32>,
    ) -> Result<usize, SessionError> {
        let partitions = indexes.into_iter().map(|index| (Uuid::ZERO, index)).collect();
        let is_queue = member.starts_with("worker");
        let (group, member) = (&"g".into(), &member.into());
        sessions
            .open(ShareSessionRequest {
                group,
                member,
                epoch,
                connection: 1,
                holder: Holder::default(),
                is_queue,
                partitions,
                forgotten: Vec::new(),
            })
            .map(|all| all.len())
    }

    #[test]
    fn a_full_pool_refuses_only_large_sessions_that_are_new_or_grow() {
        let pool = Pool::new(Resource::Queues, 1 << 20);
        let mut sessions = Sessions::new(10, pool.clone());
        assert_eq!(open(&mut sessions, "a", FIRST, 0..1_000), Ok(1_000));
        pool.set_limit(1);
        assert_eq!(open(&mut sessions, "b", FIRST, 0..1_000), Err(SessionError::NoMemory));
        assert_eq!(open(&mut sessions, "b", FIRST, 0..4), Ok(4));
        assert_eq!(open(&mut sessions, "a", 1, [1_000]), Err(SessionError::NoMemory));
        assert_eq!(open(&mut sessions, "a", FIRST, 0..1_000), Ok(1_000));
        sessions.on_disconnect(1);
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn sessions_and_their_partitions_are_bounded() {
        let mut sessions = Sessions::new(1, Pool::unlimited(Resource::Queues));
        assert_eq!(open(&mut sessions, "a", FIRST, [0, 0, 1]), Ok(2));
        assert_eq!(open(&mut sessions, "b", FIRST, [0]), Err(SessionError::TooMany));
        assert_eq!(open(&mut sessions, "a", FIRST, 0..100_000), Ok(MAX_PARTITIONS));
        assert_eq!(open(&mut sessions, "a", 1, [100_000]), Err(SessionError::TooManyPartitions));
    }

    #[test]
    fn queues_exceed_the_number_of_sessions_while_the_pool_has_room() {
        let pool = Pool::new(Resource::Queues, 1 << 20);
        let mut sessions = Sessions::new(1, pool.clone());
        for member in ["worker-1", "worker-2", "worker-3", "plain", "plain"] {
            assert_eq!(open(&mut sessions, member, FIRST, [0]), Ok(1), "{member}");
        }
        assert_eq!(open(&mut sessions, "other", FIRST, [0]), Err(SessionError::TooMany));
        assert!(sessions.end(&"g".into(), &"plain".into()));
        pool.set_limit(1);
        assert_eq!(open(&mut sessions, "other", FIRST, [0]), Ok(1));
        assert_eq!(open(&mut sessions, "worker-4", FIRST, [0]), Err(SessionError::NoMemory));
        assert_eq!(open(&mut sessions, "worker-3", 1, []), Ok(1));
        assert_eq!(open(&mut sessions, "worker-3", 2, [1]), Err(SessionError::NoMemory));
        sessions.on_disconnect(1);
        for member in ["worker-4", "plain"] {
            assert_eq!(open(&mut sessions, member, FIRST, [0]), Ok(1), "{member}");
        }
    }

    #[test]
    fn a_session_continues_at_epoch_one_after_the_highest() {
        let mut sessions = Sessions::new(2, Pool::unlimited(Resource::Queues));
        for member in ["fetches", "acknowledges"] {
            open(&mut sessions, member, FIRST, [0]).unwrap();
        }
        sessions.all.values_mut().for_each(|session| session.epoch = i32::MAX);
        assert_eq!(open(&mut sessions, "fetches", i32::MAX, []), Ok(1));
        assert_eq!(sessions.touch(&"g".into(), &"acknowledges".into(), i32::MAX), Ok(()));
        for member in ["fetches", "acknowledges"] {
            assert_eq!(open(&mut sessions, member, i32::MAX, []), Err(SessionError::InvalidEpoch));
            assert_eq!(open(&mut sessions, member, 1, []), Ok(1));
        }
    }
}
