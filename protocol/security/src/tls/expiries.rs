//! Which expiry of a store needs an operator's attention.

use rustls::pki_types::{CertificateDer, UnixTime};

use super::{Expiry, store};

/// When the certificates of a key store and a trust store expire, in Unix seconds.
pub(super) struct Expiries {
    key_store: Option<i64>,
    trusted: Vec<Trusted>,
}

struct Trusted {
    expiry: i64,
    /// Whether this side's own chain needs it: it names an issuer there, and the store has no later one of that name.
    is_own_issuer: bool,
}

impl Expiries {
    pub(super) fn new(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Self {
        let chain: Vec<_> = chain.iter().filter_map(|der| store::parse(der)).collect();
        let all: Vec<_> = trusted.iter().filter_map(|der| store::parse(der)).collect();
        let trusted = all.iter().map(|one| {
            let expiry = one.validity().not_after;
            let is_own_issuer = chain.iter().any(|own| own.issuer() == one.subject())
                && all.iter().all(|other| other.subject() != one.subject() || other.validity().not_after <= expiry);
            Trusted { expiry: expiry.timestamp(), is_own_issuer }
        });
        let key_store = chain.iter().map(|own| own.validity().not_after.timestamp()).min();
        Self { key_store, trusted: trusted.collect() }
    }

    /// Public bundles keep expired roots, which would hide every later expiry. An expired trusted certificate therefore
    /// counts only if this side's chain needs it, or if no other is left.
    pub(super) fn at(&self, now: UnixTime) -> Expiry {
        let now = now.as_secs().cast_signed();
        let relevant = self.trusted.iter().filter(|one| one.is_own_issuer || one.expiry >= now);
        let last = self.trusted.iter().map(|one| one.expiry).max();
        Expiry { key_store: self.key_store, trust_store: relevant.map(|one| one.expiry).min().or(last) }
    }
}
