//! Receipt handles. A handle names one delivery, and is signed for one queue with a secret of the cluster.

use aws_lc_rs::{constant_time, hmac};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use goatq_protocol::Uuid;

const FIELDS_LEN: usize = 20;
const PROOF_LEN: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Receipt {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) holder: i64,
}

/// Signs and checks the handles of one queue. A new queue with the same name has another topic id.
pub(crate) struct Receipts<'a> {
    pub(crate) key: &'a hmac::Key,
    pub(crate) topic_id: Uuid,
    pub(crate) queue: &'a str,
}

impl Receipts<'_> {
    pub(crate) fn handle(&self, receipt: Receipt) -> String {
        let mut bytes = Vec::with_capacity(FIELDS_LEN + PROOF_LEN);
        bytes.put_i32(receipt.partition);
        bytes.put_i64(receipt.offset);
        bytes.put_i64(receipt.holder);
        let proof = self.proof(&bytes);
        bytes.put_slice(&proof.as_ref()[..PROOF_LEN]);
        URL_SAFE_NO_PAD.encode(bytes)
    }

    pub(crate) fn parse(&self, handle: &str) -> Option<Receipt> {
        let bytes = URL_SAFE_NO_PAD.decode(handle).ok()?;
        let (mut fields, proof) = bytes.split_at_checked(FIELDS_LEN)?;
        constant_time::verify_slices_are_equal(proof, &self.proof(fields).as_ref()[..PROOF_LEN]).ok()?;
        Some(Receipt { partition: fields.get_i32(), offset: fields.get_i64(), holder: fields.get_i64() })
    }

    fn proof(&self, fields: &[u8]) -> hmac::Tag {
        hmac::sign(self.key, &[fields, &self.topic_id.0, self.queue.as_bytes()].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_works_only_unchanged_and_on_its_own_queue() {
        let [key, other_key] = [b"one", b"two"].map(|secret| hmac::Key::new(hmac::HMAC_SHA256, secret));
        let own = Receipts { key: &key, topic_id: Uuid([1; 16]), queue: "jobs" };
        let receipt = Receipt { partition: 2, offset: 7, holder: -5 };
        let handle = own.handle(receipt);
        assert_eq!(own.parse(&handle), Some(receipt));
        assert_eq!(Receipts { queue: "mail", ..own }.parse(&handle), None);
        assert_eq!(Receipts { topic_id: Uuid([2; 16]), ..own }.parse(&handle), None);
        assert_eq!(Receipts { key: &other_key, ..own }.parse(&handle), None);
        for at in 0..handle.len() {
            let mut changed = handle.clone();
            changed.replace_range(at..=at, if &handle[at..=at] == "A" { "B" } else { "A" });
            assert_eq!((own.parse(&changed), own.parse(&handle[..at])), (None, None), "{at}");
        }
    }
}
