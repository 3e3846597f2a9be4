//! Entries of the transaction index: the aborted transactions whose marker is in the segment, 34 bytes each.

use super::be;
use crate::types::AbortedTxn;

/// Size of an entry in bytes.
pub(crate) const ENTRY_SIZE: usize = 34;

const VERSION: i16 = 0;

/// Encodes entries.
pub(crate) fn encode_all(aborted: &[AbortedTxn]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(aborted.len() * ENTRY_SIZE);
    for txn in aborted {
        bytes.extend_from_slice(&VERSION.to_be_bytes());
        for field in [txn.producer_id, txn.first_offset, txn.last_offset, txn.last_stable_offset] {
            bytes.extend_from_slice(&field.to_be_bytes());
        }
    }
    bytes
}

/// Decodes the valid entries.
pub(crate) fn decode_all(bytes: &[u8]) -> impl Iterator<Item = AbortedTxn> {
    bytes.as_chunks::<ENTRY_SIZE>().0.iter().filter_map(|entry| decode(entry))
}

/// Decodes an entry. Returns `None` for an unknown version or impossible offsets, such as zeros left by a crash.
pub(crate) fn decode(bytes: &[u8]) -> Option<AbortedTxn> {
    let version = i16::from_be_bytes(be(bytes, 0)?);
    let txn = AbortedTxn {
        producer_id: i64::from_be_bytes(be(bytes, 2)?),
        first_offset: i64::from_be_bytes(be(bytes, 10)?),
        last_offset: i64::from_be_bytes(be(bytes, 18)?),
        last_stable_offset: i64::from_be_bytes(be(bytes, 26)?),
    };
    let is_valid = version == VERSION
        && txn.producer_id >= 0
        && txn.first_offset >= 0
        && txn.first_offset < txn.last_offset
        && txn.last_stable_offset >= 0;
    is_valid.then_some(txn)
}

/// Returns whether the transaction overlaps the fetched range `from..upper`.
pub(crate) fn overlaps(txn: &AbortedTxn, from: i64, upper: i64) -> bool {
    txn.last_offset >= from && txn.first_offset < upper
}
