//! Tests of the placement of groups and of member ids.

use crate::placement::partition_of;

#[test]
fn groups_map_to_the_same_partitions_as_in_kafka() {
    // In Java, "polygenelubricants" hashes to Integer.MIN_VALUE, which has no absolute value.
    assert_eq!(partition_of("", 50), 0);
    assert_eq!(partition_of("a", 50), 97 % 50);
    assert_eq!(partition_of("polygenelubricants", 50), 0);
    assert_eq!(partition_of("gruppe-ä-\u{1F410}", 50), java_partition("gruppe-ä-\u{1F410}", 50));
    assert_eq!(partition_of("a", 0), 0);
}

/// Independently implements Java's string hash: a 32-bit polynomial in 31 over UTF-16 code units.
fn java_partition(group: &str, partitions: i64) -> i32 {
    let units: Vec<u16> = group.encode_utf16().collect();
    let powers = (0..units.len()).rev().map(|power| (0..power).fold(1_i64, |p, _| (p * 31) % (1 << 32)));
    let sum = units.iter().zip(powers).fold(0_i64, |sum, (unit, power)| (sum + i64::from(*unit) * power) % (1 << 32));
    let signed = if sum >= 1 << 31 { sum - (1 << 32) } else { sum };
    i32::try_from(signed.abs() % partitions).expect("below the number of partitions")
}

#[test]
fn member_ids_end_in_a_random_uuid() {
    assert_eq!(super::uuid_text(0), "00000000-0000-4000-8000-000000000000");
    assert_eq!(super::uuid_text(u128::MAX), "ffffffff-ffff-4fff-bfff-ffffffffffff");
}
