//! The comparison of a mirror with its source.

use std::collections::BTreeMap;

use goatq_metadata::image::ProducerIdRanges;
use goatq_sim::invariants::mirror::{check, expect_stored_ids};
use goatq_traffic::checks::{Replica, Replicas, StoredRecord, TxnRole};

fn transaction(producer: i64) -> Replicas {
    let record = |role| StoredRecord { epoch: 0, value: None, txn_role: Some(role) };
    let records = BTreeMap::from([(0, record(TxnRole::Data(producer))), (1, record(TxnRole::Commit(producer)))]);
    BTreeMap::from([(("t".to_owned(), 0), BTreeMap::from([(1, Replica { high_watermark: 2, records })]))])
}

#[test]
fn a_copy_has_exactly_the_stored_producer_id() {
    let matches = |original: i64, copy: i64| {
        let mut source = transaction(original);
        expect_stored_ids(&mut source, ProducerIdRanges::new(0)).unwrap();
        check(&source, &transaction(copy), &BTreeMap::new(), true).is_ok()
    };
    let shift = 1_i64 << 48;
    let high = 1_i64 << 40;
    assert_eq!([matches(7, 7), matches(7, 7 + shift)], [true, false]);
    assert_eq!([high, high + shift, high + 2 * shift].map(|copy| matches(high, copy)), [false, true, false]);
}
