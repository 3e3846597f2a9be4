//! Where replicas must be equal, and which one is right if they are not.
//!
//! Each replica compacts, thins and deletes by itself. That removes batches and rewrites others, but never changes a
//! batch's offsets or epoch. So two replicas differ only if:
//!
//! 1. Their batches overlap, and have other offsets, another epoch or, unless one is rewritten, another CRC.
//! 2. Each has a batch with the same fingerprint at offsets where the other has none. No CRC covers the base offset.
//! 3. One lacks a batch where nothing was cleaned. The other is then right, however many replicas lack it.

use std::collections::BTreeMap;

use goatq_rpc::scrub::{BatchDigest, Listing, Tie};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No replica differs, or those that do are the minority.
    Keep,
    Replace {
        source: i32,
        offset: i64,
    },
    Tie(Tie),
}

fn agree(a: &BatchDigest, b: &BatchDigest) -> bool {
    (a.base_offset, a.last_offset, a.leader_epoch) == (b.base_offset, b.last_offset, b.leader_epoch)
        && (a.crc == b.crc || a.is_rewritten || b.is_rewritten)
}

fn overlapping<'a>(listing: &'a Listing, batch: &BatchDigest) -> Option<&'a BatchDigest> {
    let index = listing.batches.partition_point(|it| it.last_offset < batch.base_offset);
    listing.batches.get(index).filter(|it| it.base_offset <= batch.last_offset)
}

fn lacks(listing: &Listing, batch: &BatchDigest) -> bool {
    (listing.start_offset..listing.end_offset).contains(&batch.base_offset) && overlapping(listing, batch).is_none()
}

/// Returns a peer's version of the local batch with this index.
fn counterpart<'a>(local: &Listing, index: usize, peer: &'a Listing) -> Option<&'a BatchDigest> {
    let batch = &local.batches[index];
    if !lacks(peer, batch) {
        return overlapping(peer, batch);
    }
    // A batch that had moved past a neighbor would have failed the log's own check.
    let after = local.batches[..index].last().map_or(-1, |previous| previous.last_offset);
    let before = local.batches.get(index + 1).map_or(i64::MAX, |next| next.base_offset);
    let later = &peer.batches[peer.batches.partition_point(|it| it.base_offset <= after)..];
    let mut between = later.iter().take_while(|it| it.last_offset < before);
    between.find(|it| it.fingerprint == batch.fingerprint && it.leader_epoch == batch.leader_epoch && lacks(local, it))
}

/// Judges the local listing. `absent` counts the replicas that gave none, and that might agree with it.
pub(super) fn judge(local: &Listing, peers: &BTreeMap<i32, Listing>, absent: usize) -> Verdict {
    for (index, batch) in local.batches.iter().enumerate() {
        let versions = || peers.iter().filter_map(|(id, peer)| Some((*id, counterpart(local, index, peer)?)));
        let votes = |version| {
            versions().filter(|(_, other)| agree(version, other)).count() + usize::from(agree(version, batch))
        };
        let rivals = || versions().filter(|(_, version)| !agree(batch, version));
        let Some((against, source)) = rivals().map(|(id, version)| (votes(version), id)).max() else { continue };
        let offset = batch.base_offset.max(local.start_offset);
        if against > votes(batch) + absent {
            return Verdict::Replace { source, offset };
        } else if against >= votes(batch) {
            return Verdict::Tie(Tie { offset, brokers: rivals().map(|(id, _)| id).collect() });
        }
    }
    let cleaned_end = peers.values().map(|peer| peer.cleaned_end_offset).fold(local.cleaned_end_offset, i64::max);
    for (source, peer) in peers {
        let missing = peer.batches.iter().find(|batch| batch.base_offset >= cleaned_end && lacks(local, batch));
        // The copy must not cost a batch.
        let has = |batch| overlapping(peer, batch).map_or(!lacks(peer, batch), |other| agree(batch, other));
        if let Some(missing) = missing.filter(|_| local.batches.iter().all(has)) {
            return Verdict::Replace { source: *source, offset: missing.base_offset };
        }
    }
    Verdict::Keep
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists batches of two offsets, each given by its base offset and CRC.
    fn plain(batches: &[(i64, i32)]) -> Listing {
        let digest = |&(base_offset, crc): &(i64, i32)| BatchDigest {
            base_offset,
            last_offset: base_offset + 1,
            crc,
            fingerprint: crc.into(),
            ..Default::default()
        };
        Listing { end_offset: 20, batches: batches.iter().map(digest).collect(), ..Default::default() }
    }

    fn compacted(batches: &[(i64, i32)]) -> Listing {
        Listing { cleaned_end_offset: i64::MAX, ..plain(batches) }
    }

    fn verdict(local: &Listing, peers: &[&Listing], absent: usize) -> Verdict {
        judge(local, &(2..).zip(peers.iter().copied().cloned()).collect(), absent)
    }

    #[test]
    fn only_a_majority_replaces_a_copy() {
        let good = plain(&[(0, 1), (2, 2)]);
        let mut other_epoch = good.clone();
        other_epoch.batches[1].leader_epoch = 1;
        for bad in [plain(&[(0, 1), (2, 9)]), other_epoch] {
            let tie = |brokers: &[i32]| Verdict::Tie(Tie { offset: 2, brokers: brokers.to_vec() });
            assert_eq!(verdict(&bad, &[&good, &good], 0), Verdict::Replace { source: 3, offset: 2 });
            assert_eq!(verdict(&good, &[&bad, &good], 0), Verdict::Keep);
            assert_eq!(verdict(&good, &[&bad], 0), tie(&[2]));
            assert_eq!(verdict(&good, &[&bad, &bad], 2), tie(&[2, 3]));
            assert_eq!(verdict(&good, &[&bad, &plain(&[(0, 1), (2, 8)])], 0), tie(&[2, 3]));
        }
    }

    #[test]
    fn cleaning_retention_and_lag_are_no_difference() {
        // A retry has stored one batch twice.
        let whole = plain(&[(0, 1), (2, 2), (4, 2), (6, 3)]);
        let mut cleaned = compacted(&[(4, 2), (6, 9)]);
        cleaned.batches[1].is_rewritten = true;
        let trimmed = Listing { start_offset: 5, ..plain(&[(4, 2), (6, 3)]) };
        let lagging = Listing { end_offset: 4, ..plain(&[(0, 1), (2, 2)]) };
        let all = [whole, cleaned, trimmed, lagging, Listing::default()];
        for local in &all {
            for peer in &all {
                assert_eq!(verdict(local, &[peer, peer], 0), Verdict::Keep, "{local:?} {peer:?}");
            }
        }
    }

    #[test]
    fn a_batch_that_moved_within_a_gap_is_found() {
        let (good, moved) = (compacted(&[(0, 1), (4, 2), (18, 3)]), compacted(&[(0, 1), (12, 2), (18, 3)]));
        assert_eq!(verdict(&moved, &[&good, &good], 0), Verdict::Replace { source: 3, offset: 12 });
        assert_eq!(verdict(&good, &[&moved, &good], 0), Verdict::Keep);
        let mut rewritten = moved;
        rewritten.batches[1] = BatchDigest { crc: 9, is_rewritten: true, ..rewritten.batches[1] };
        assert_eq!(verdict(&rewritten, &[&good, &good], 0), Verdict::Replace { source: 3, offset: 12 });
    }

    #[test]
    fn one_copy_outweighs_any_absence() {
        let (whole, short) = (plain(&[(0, 1), (2, 2), (4, 3)]), plain(&[(0, 1), (4, 3)]));
        assert_eq!(verdict(&whole, &[&short, &short], 0), Verdict::Keep);
        assert_eq!(verdict(&short, &[&short, &whole], 0), Verdict::Replace { source: 3, offset: 2 });
        assert_eq!(verdict(&short, &[&plain(&[(2, 2), (4, 3)])], 0), Verdict::Keep);
    }
}
