//! Spreads a source broker's partitions over several connections, because TCP's window limits each one on a long link.
//! Does no I/O.

use std::collections::BTreeMap;

use goatq_protocol::PartitionId;

/// The most fetchers per source broker.
pub(crate) const FETCHERS: u8 = 4;

/// Divides partitions among `count` fetchers. Each stays with its `current` one, or else joins the smallest.
pub(crate) fn divide<T>(
    partitions: BTreeMap<PartitionId, T>,
    count: u8,
    current: impl Fn(u8, &PartitionId) -> bool,
) -> BTreeMap<u8, BTreeMap<PartitionId, T>> {
    let mut shares: BTreeMap<u8, BTreeMap<PartitionId, T>> = BTreeMap::new();
    let mut new = Vec::new();
    for (id, partition) in partitions {
        if let Some(fetcher) = (0..count).find(|fetcher| current(*fetcher, &id)) {
            shares.entry(fetcher).or_default().insert(id, partition);
        } else {
            new.push((id, partition));
        }
    }
    for (id, partition) in new {
        let smallest = (0..count).min_by_key(|fetcher| shares.get(fetcher).map_or(0, BTreeMap::len));
        shares.entry(smallest.unwrap_or(0)).or_default().insert(id, partition);
    }
    shares
}

/// Returns the size of a fetch. A node's fetchers share a sixteenth of its memory, or `configured` per source broker
/// if that is more.
pub(crate) fn response_bytes(configured: i32, memory: u64, fetchers: usize) -> i32 {
    let share = i32::try_from(memory / 16 / fetchers.max(1) as u64).unwrap_or(i32::MAX);
    share.max(configured / i32::from(FETCHERS)).min(configured)
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    fn shares(indexes: &[i32], count: u8, current: &[(u8, i32)]) -> Vec<Vec<i32>> {
        let partitions = indexes.iter().map(|index| ((Uuid::from_u128(1), *index), *index)).collect();
        let shares = divide(partitions, count, |fetcher, id| current.contains(&(fetcher, id.1)));
        shares.into_values().map(|share| share.into_values().collect()).collect()
    }

    #[test]
    fn partitions_spread_evenly_and_keep_their_fetcher() {
        assert_eq!(shares(&[0, 4, 8, 12], 2, &[]), [[0, 8], [4, 12]]);
        assert_eq!(shares(&[0, 4, 8], 4, &[(0, 4), (1, 8)]), [[4], [8], [0]]);
        assert_eq!(shares(&[4, 8], 1, &[(0, 4), (1, 8)]), [[4, 8]]);
    }

    #[test]
    fn many_fetchers_on_a_small_node_ask_for_less() {
        assert_eq!([1, 4, 40].map(|count| response_bytes(12 << 20, 512 << 20, count) >> 20), [12, 8, 3]);
    }
}
