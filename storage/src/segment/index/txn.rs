//! Entries of the transaction index: the aborted transactions whose marker is in the segment, 34 bytes each.

use super::be;
use crate::types::AbortedTxn;

/// Size of an entry in bytes.
pub(crate) const ENTRY_SIZE: usize = 34;

const VERSION: i16 = 0;

/// Appends the encoded entry to `to`.
pub(crate) fn encode(txn: &AbortedTxn, to: &mut Vec<u8>) {
    to.extend_from_slice(&VERSION.to_be_bytes());
    for field in [txn.producer_id, txn.first_offset, txn.last_offset, txn.last_stable_offset] {
        to.extend_from_slice(&field.to_be_bytes());
    }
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
