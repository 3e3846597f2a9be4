//! The rule that tells a cluster its own object store from any other, and itself from a copy of itself.
//!
//! A copy of the disks has every id that the original has. The two differ only in what they do afterwards. So a cluster
//! keeps renewing a *claim*, an empty object with a growing number and a random name:
//!
//! 1. A broker records the next number and a nonce in the metadata.
//! 2. It writes the claim, and finds it in one listing with the last one.
//! 3. It records the claim as confirmed.
//!
//! The metadata learns of every claim before the store does. After any crash, the store therefore has the confirmed
//! claim and no later one but the proposed. A store without the confirmed claim is another store. A later claim that
//! the metadata never proposed is another cluster's. A cluster that finds one leaves a *dispute* for that cluster.
//!
//! Objects are never overwritten and all facts are in their names, so the rule needs no conditional write and no clock.

use serde::{Deserialize, Serialize};

const DISPUTE_SUFFIX: &str = "disputed";
/// A takeover skips this many numbers, so that it outranks the claims that a running rival writes meanwhile.
const TAKEOVER_GAP: u64 = 1_000;
/// A listing keeps at least this many of the highest claims and disputes, which decide. A few are normal, but a replica
/// of a bucket may have every claim that was ever written.
const MIN_LISTED: usize = 100;

/// The number and nonce of the next claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Proposal {
    pub(super) number: u64,
    pub(super) nonce: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) number: u64,
    pub(super) nonce: u64,
    /// Differs for each write, so that a claim which went to the wrong store is never the confirmed one.
    pub(super) attempt: u64,
}

impl Claim {
    pub(super) fn name(&self) -> String {
        format!("{:020}-{:016x}-{:016x}", self.number, self.nonce, self.attempt)
    }
}

/// Returns the name of an objection to the cluster that wrote the claim with this number.
pub(super) fn dispute_name(number: u64) -> String {
    format!("{number:020}-{DISPUTE_SUFFIX}")
}

/// What the metadata knows about the claims.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ledger {
    pub(super) confirmed: Option<Claim>,
    pub(super) proposed: Option<Proposal>,
    /// The number of the operator's last takeover, or 0. Earlier disputes are void.
    pub(super) settled: u64,
}

impl Ledger {
    pub(super) fn confirmed_number(&self) -> u64 {
        self.confirmed.map_or(0, |claim| claim.number)
    }

    /// Returns the highest number that a copy of this metadata knows.
    pub(super) fn highest(&self) -> u64 {
        self.proposed.map_or(self.confirmed_number(), |proposal| proposal.number)
    }

    /// Returns the proposal of a renewal. One that is open stays, because its claim may be in the store.
    pub(super) fn renewal(&self, nonce: u64) -> Proposal {
        self.proposed.unwrap_or(Proposal { number: self.confirmed_number().saturating_add(1), nonce })
    }

    /// Returns a proposal that outranks all that is in the store.
    pub(super) fn takeover(&self, listing: &Listing, nonce: u64) -> Proposal {
        let numbers = listing.claims.iter().map(|claim| claim.number).chain(listing.disputes.iter().copied());
        Proposal { number: numbers.fold(self.highest(), u64::max).saturating_add(TAKEOVER_GAP), ..self.renewal(nonce) }
    }
}

/// The claims and disputes in a store.
#[derive(Debug, Clone, Default)]
pub(super) struct Listing {
    pub(super) claims: Vec<Claim>,
    pub(super) disputes: Vec<u64>,
}

/// What a store is to this cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It is this cluster's alone.
    Owned,
    /// It is this cluster's, but another cluster may need its objects.
    Disputed,
    /// Another history has written the claim with this number.
    Displaced(u64),
    /// It is not the store that this cluster has written to.
    Unknown,
    /// The cluster has no store yet, and no other cluster has this one.
    Unclaimed,
    /// The claim was renewed too often during the listing.
    Undecided,
}

fn keep_highest<T>(listed: &mut Vec<T>, number: fn(&T) -> u64) {
    if listed.len() >= 2 * MIN_LISTED {
        listed.sort_by_key(number);
        listed.drain(..MIN_LISTED);
    }
}

impl Listing {
    /// Adds an object by its name. Ignores any other kind of name.
    pub(super) fn add(&mut self, name: &str) {
        let hex = |text| u64::from_str_radix(text, 16).ok();
        match name.split('-').collect::<Vec<_>>()[..] {
            [number, DISPUTE_SUFFIX] => self.disputes.extend(number.parse::<u64>().ok()),
            [number, nonce, attempt] => {
                let parts = number.parse().ok().zip(hex(nonce)).zip(hex(attempt));
                self.claims.extend(parts.map(|((number, nonce), attempt)| Claim { number, nonce, attempt }));
            }
            _ => {}
        }
        keep_highest(&mut self.claims, |claim| claim.number);
        keep_highest(&mut self.disputes, |number| *number);
    }

    /// Judges the store by the ledgers from before and after the listing. Only [`Verdict::Owned`] holds if they lag.
    pub(super) fn judge(&self, before: &Ledger, after: &Ledger) -> Verdict {
        let later = self.claims.iter().filter(|claim| claim.number > after.confirmed_number());
        let foreign = later.filter(|claim| after.proposed.is_none_or(|proposal| proposal.nonce != claim.nonce));
        let has = |ledger: &Ledger| ledger.confirmed.is_some_and(|claim| self.claims.contains(&claim));
        if let Some(number) = foreign.map(|claim| claim.number).max() {
            Verdict::Displaced(number)
        } else if after.confirmed.is_none() {
            Verdict::Unclaimed
        } else if has(before) || has(after) {
            if self.disputes.iter().any(|number| *number >= after.settled) { Verdict::Disputed } else { Verdict::Owned }
        } else if before.confirmed != after.confirmed
            && (before.confirmed.is_none() || self.claims.iter().any(|claim| claim.number > before.confirmed_number()))
        {
            Verdict::Undecided
        } else {
            Verdict::Unknown
        }
    }

    /// Returns the names of what no longer counts. The claim before the confirmed one stays for listings in progress.
    pub(super) fn obsolete(&self, ledger: &Ledger) -> Vec<String> {
        let claims = self.claims.iter().filter(|claim| claim.number.saturating_add(1) < ledger.confirmed_number());
        let disputes = self.disputes.iter().copied().filter(|number| *number < ledger.settled);
        claims.map(Claim::name).chain(disputes.map(dispute_name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the first `steps` of a renewal, as before a crash.
    fn renew(ledger: &mut Ledger, store: &mut Listing, random: u64, steps: usize) {
        let Proposal { number, nonce } = *ledger.proposed.insert(ledger.renewal(random));
        let claim = Claim { number, nonce, attempt: random };
        if steps > 1 {
            store.add(&claim.name());
        }
        if steps > 2 {
            (ledger.confirmed, ledger.proposed) = (Some(claim), None);
        }
        if steps > 3 {
            let obsolete = store.obsolete(ledger);
            store.claims.retain(|claim| !obsolete.contains(&claim.name()));
        }
    }

    fn adopted() -> (Ledger, Listing) {
        let (mut ledger, mut store) = (Ledger::default(), Listing::default());
        assert_eq!(store.judge(&ledger, &ledger), Verdict::Unclaimed);
        renew(&mut ledger, &mut store, 1, 4);
        (ledger, store)
    }

    #[test]
    fn no_series_of_crashes_loses_the_store() {
        for series in 0..256_usize {
            let (mut ledger, mut store) = adopted();
            for round in 0..4 {
                renew(&mut ledger, &mut store, 10 + round, 1 + (series >> (2 * round)) % 4);
                assert_eq!(store.judge(&ledger, &ledger), Verdict::Owned, "{series} {round}");
            }
        }
    }

    #[test]
    fn a_claim_that_went_astray_does_not_make_a_store_the_clusters() {
        let ((mut ledger, mut store), mut empty) = (adopted(), Listing::default());
        let stale = store.clone();
        renew(&mut ledger, &mut empty, 2, 2);
        assert_eq!(empty.judge(&ledger, &ledger), Verdict::Unknown);
        renew(&mut ledger, &mut store, 3, 4);
        let verdicts = [&empty, &stale, &store].map(|store| store.judge(&ledger, &ledger));
        assert_eq!(verdicts, [Verdict::Unknown, Verdict::Unknown, Verdict::Owned]);
    }

    #[test]
    fn any_number_of_old_claims_leaves_the_verdict_as_it_is() {
        let claim = |number| Claim { number, nonce: 1, attempt: 1 };
        let mut store = Listing::default();
        (1..=20_000).rev().for_each(|number| store.add(&claim(number).name()));
        assert!(store.claims.len() < 2 * MIN_LISTED);
        for (number, verdict) in [(20_000, Verdict::Owned), (5, Verdict::Displaced(20_000))] {
            let ledger = Ledger { confirmed: Some(claim(number)), ..Ledger::default() };
            assert_eq!(store.judge(&ledger, &ledger), verdict);
        }
    }

    #[test]
    fn a_copy_is_displaced_and_stops_the_original_until_a_takeover() {
        let (mut original, mut store) = adopted();
        let mut copy = original;
        renew(&mut original, &mut store, 2, 4);
        assert_eq!(store.judge(&copy, &copy), Verdict::Displaced(2));
        assert_eq!(store.judge(&Ledger::default(), &Ledger::default()), Verdict::Displaced(2));
        store.add(&dispute_name(2));
        assert_eq!(store.judge(&original, &original), Verdict::Disputed);

        copy.proposed = Some(copy.takeover(&store, 3));
        renew(&mut copy, &mut store, 3, 3);
        copy.settled = copy.confirmed_number();
        assert_eq!(store.judge(&copy, &copy), Verdict::Owned);
        assert_eq!(store.judge(&original, &original), Verdict::Displaced(copy.settled));
        assert_eq!(store.obsolete(&copy).len(), 3);
    }
}
