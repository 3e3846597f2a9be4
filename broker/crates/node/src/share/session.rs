//! Share sessions: a member lists its partitions once, and afterwards sends only changes.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_coordinator::own::own;
use goatq_protocol::Uuid;

/// Epoch of the request that opens a session.
pub const FIRST: i32 = 0;
/// Epoch of the request that closes a session.
pub const FINAL: i32 = -1;
/// Partitions of one session.
const MAX_PARTITIONS: usize = 100_000;

/// Why a request's session was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("The share session was not found.")]
    NotFound,
    #[error("The share session epoch is invalid.")]
    InvalidEpoch,
    #[error("The limit of share sessions has been reached.")]
    TooMany,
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
}

/// All sessions of a node.
#[derive(Debug)]
pub(crate) struct Sessions {
    max: usize,
    all: BTreeMap<Member, Session>,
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

impl Sessions {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, all: BTreeMap::new() }
    }

    /// Opens or updates a session and returns its partitions. A member that replaces its session keeps its acquired
    /// records.
    pub(crate) fn open(&mut self, request: ShareSessionRequest<'_>) -> Result<PartitionList, SessionError> {
        let ShareSessionRequest { group, member, epoch, connection, partitions, forgotten } = request;
        let key = (own(group), own(member));
        if epoch == FIRST {
            if self.all.len() >= self.max && !self.all.contains_key(&key) {
                return Err(SessionError::TooMany);
            }
            let partitions = updated(&[], partitions, Vec::new())?;
            let session = Session {
                epoch: next_epoch(FIRST),
                connection,
                fetched_on: connection,
                partitions: partitions.clone(),
                rotation: 0,
            };
            self.all.insert(key, session);
            return Ok(partitions);
        }
        let session = self.all.get_mut(&key).ok_or(SessionError::NotFound)?;
        if epoch == FINAL {
            return Ok(Vec::new());
        }
        if epoch != session.epoch {
            return Err(SessionError::InvalidEpoch);
        }
        session.partitions = updated(&session.partitions, partitions, forgotten)?;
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
        self.all.remove(&(group.clone(), member.clone())).is_some()
    }

    /// Closes the sessions of a connection and returns their members.
    pub(crate) fn on_disconnect(&mut self, connection: u64) -> Vec<Member> {
        self.all.extract_if(.., |_, session| session.connection == connection).map(|(member, _)| member).collect()
    }

    /// Returns whether any member of the group has a session.
    pub(crate) fn has_members(&self, group: &ByteString) -> bool {
        let first = (group.clone(), ByteString::new());
        self.all.range(first..).next().is_some_and(|((of, _), _)| of == group)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(
        sessions: &mut Sessions,
        member: &str,
        epoch: i32,
        indexes: impl IntoIterator<Item = i32>,
    ) -> Result<usize, SessionError> {
        let partitions = indexes.into_iter().map(|index| (Uuid::ZERO, index)).collect();
        let (group, member) = (&"g".into(), &member.into());
        sessions
            .open(ShareSessionRequest { group, member, epoch, connection: 1, partitions, forgotten: Vec::new() })
            .map(|all| all.len())
    }

    #[test]
    fn sessions_and_their_partitions_are_bounded() {
        let mut sessions = Sessions::new(1);
        assert_eq!(open(&mut sessions, "a", FIRST, [0, 0, 1]), Ok(2));
        assert_eq!(open(&mut sessions, "b", FIRST, [0]), Err(SessionError::TooMany));
        assert_eq!(open(&mut sessions, "a", FIRST, 0..100_000), Ok(MAX_PARTITIONS));
        assert_eq!(open(&mut sessions, "a", 1, [100_000]), Err(SessionError::TooManyPartitions));
    }
}
