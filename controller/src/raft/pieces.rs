//! Chunked snapshot transfer. Pure: the transport does the sending and receiving.

use bytes::{Bytes, BytesMut};

use super::{SnapshotMeta, Vote, snapshot::MAX_SNAPSHOT};

/// Maximum chunk size in bytes.
pub const PIECE: usize = 1 << 20;

/// One chunk of a snapshot.
#[derive(Clone, Debug)]
pub struct Piece {
    /// The vote of the leader that sends it.
    pub vote: Vote,
    /// The snapshot metadata.
    pub meta: SnapshotMeta,
    /// The chunk's byte offset in the snapshot.
    pub offset: u64,
    /// The snapshot size in bytes.
    pub total: u64,
    /// The chunk data.
    pub bytes: Bytes,
}

/// The response to every chunk except the last, which gets the snapshot response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PieceResponse {
    /// The offset of the next expected chunk.
    Next(u64),
}

/// Reassembles a snapshot. A chunk from another snapshot or leader restarts the assembly, so memory holds only the
/// received part of one snapshot.
#[derive(Debug, Default)]
pub struct Assembly {
    in_progress: Option<(Vote, SnapshotMeta, u64)>,
    bytes: BytesMut,
}

/// The result of adding a chunk.
#[derive(Debug)]
pub enum Assembled {
    /// More data is needed, starting at this offset.
    Next(u64),
    /// The snapshot is complete.
    Whole(Bytes),
}

/// An invalid chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid chunk of {len} bytes at offset {offset} for a snapshot of {total} bytes")]
pub struct WrongPiece {
    /// The chunk offset.
    pub(crate) offset: u64,
    /// The chunk size.
    pub(crate) len: usize,
    /// The snapshot size.
    pub(crate) total: u64,
}

impl Assembly {
    /// Adds a chunk.
    ///
    /// # Errors
    /// Fails if the chunk is too large or lies outside its snapshot.
    pub fn take(&mut self, piece: &Piece) -> Result<Assembled, WrongPiece> {
        let len = piece.bytes.len();
        let wrong = WrongPiece { offset: piece.offset, len, total: piece.total };
        let end = piece.offset.checked_add(len as u64).ok_or(wrong)?;
        if len > PIECE || end > piece.total || piece.total > MAX_SNAPSHOT || (len == 0 && piece.total > 0) {
            return Err(wrong);
        }
        let same = self
            .in_progress
            .as_ref()
            .is_some_and(|(vote, meta, total)| *vote == piece.vote && *meta == piece.meta && *total == piece.total);
        if !same || piece.offset == 0 {
            self.bytes.clear();
            self.in_progress = Some((piece.vote, piece.meta.clone(), piece.total));
        }
        if piece.offset != self.bytes.len() as u64 {
            // A duplicate, or earlier chunks were lost with a previous connection.
            return Ok(Assembled::Next(self.bytes.len() as u64));
        }
        self.bytes.extend_from_slice(&piece.bytes);
        if end < piece.total {
            return Ok(Assembled::Next(end));
        }
        self.in_progress = None;
        Ok(Assembled::Whole(std::mem::take(&mut self.bytes).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{StoredMembership, log_id};

    fn piece(offset: u64, total: u64, bytes: &'static [u8]) -> Piece {
        let meta = SnapshotMeta { last_log_id: Some(log_id(1, 7)), last_membership: StoredMembership::default() };
        Piece { vote: Vote::new_committed(1, 1), meta, offset, total, bytes: Bytes::from_static(bytes) }
    }

    fn next(assembled: Result<Assembled, WrongPiece>) -> u64 {
        match assembled.unwrap() {
            Assembled::Next(next) => next,
            Assembled::Whole(bytes) => panic!("snapshot unexpectedly complete at {} bytes", bytes.len()),
        }
    }

    #[test]
    fn assembly_handles_duplicates_gaps_and_restarts() {
        let mut assembly = Assembly::default();
        assert_eq!(next(assembly.take(&piece(0, 6, b"ab"))), 2);
        assert_eq!(next(assembly.take(&piece(0, 6, b"ab"))), 2);
        assert_eq!(next(assembly.take(&piece(4, 6, b"ef"))), 2);
        assert_eq!(next(assembly.take(&piece(2, 6, b"cd"))), 4);
        let newer = Piece { vote: Vote::new_committed(2, 3), ..piece(4, 6, b"ef") };
        assert_eq!(next(assembly.take(&newer)), 0);
        let newer = Piece { vote: Vote::new_committed(2, 3), ..piece(0, 3, b"xyz") };
        let Assembled::Whole(bytes) = assembly.take(&newer).unwrap() else { panic!("snapshot is incomplete") };
        assert_eq!(bytes, "xyz");
        let Assembled::Whole(empty) = assembly.take(&piece(0, 0, b"")).unwrap() else {
            panic!("snapshot is incomplete")
        };
        assert!(empty.is_empty());
    }

    #[test]
    fn invalid_pieces_are_rejected() {
        let mut assembly = Assembly::default();
        for wrong in
            [piece(u64::MAX, 6, b"ab"), piece(5, 6, b"ab"), piece(0, MAX_SNAPSHOT + 1, b"ab"), piece(0, 9, b"")]
        {
            assert!(assembly.take(&wrong).is_err(), "{wrong:?}");
        }
        let long = Piece { bytes: vec![0; PIECE + 1].into(), ..piece(0, 2 << 20, b"") };
        assert!(assembly.take(&long).is_err());
    }
}
