//! The holds of backups.

use super::transactions::leader;
use super::*;

#[test]
fn a_hold_binds_a_run_of_retention_that_has_begun() {
    let fixture = leader();
    let partition = &fixture.partition;
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: NOW, ..NewRecord::default() }).unwrap();
    partition.append_internal(builder.build().unwrap(), None, NOW).unwrap();
    fixture.sync();
    let backup = Uuid::from_u128(1);
    let much_later = i64::MAX / 2;

    let limit = partition.apply_holds(Duration::ZERO);
    partition.hold(backup, Duration::ZERO);
    assert_eq!(partition.log().retain(much_later, limit).unwrap().segments, 0);
    assert_eq!(partition.log_start_offset(), 0);

    partition.release(backup);
    let limit = partition.apply_holds(Duration::ZERO);
    assert_eq!(partition.log().retain(much_later, limit).unwrap().segments, 1);
}
