//! Compares verdicts with those of Java, which `testdata/client_chains/generate` records.

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;

use super::*;

/// The chains that goatQ judges differently, as docs/reference/compatibility.md says.
const DIFFERENCES: [&str; 5] = [
    "a DNS name outside the root's constraint",
    "a critical policy constraint",
    "a required policy that is missing",
    "a critical CRL distribution point",
    "a version 1 certificate of an intermediate",
];

/// Returns each chain's name, whether Java accepts it, and its certificates from the client's to the root.
fn chains() -> impl Iterator<Item = (&'static str, bool, Vec<CertificateDer<'static>>)> {
    include_str!("../../../testdata/client_chains/chains.txt").split("# ").skip(1).map(|entry| {
        let (title, pem) = entry.split_once('\n').unwrap();
        let (verdict, name) = title.split_once(": ").unwrap();
        (name, verdict == "accepted", CertificateDer::pem_slice_iter(pem.as_bytes()).map(Result::unwrap).collect())
    })
}

fn judge(chain: &[CertificateDer<'static>]) -> Result<(), Error> {
    let [leaf, issuers @ .., root] = chain else { panic!("a chain has a client and a root") };
    let (trust, now) = (Trust::new(vec![root.clone()], &default_provider()), UnixTime::now());
    trust.verify(leaf, now, || verify(&trust, leaf, issuers, now))
}

#[test]
fn verdicts_equal_those_of_java_except_where_documented() {
    let different = chains().filter(|(_, is_accepted, chain)| judge(chain).is_ok() != *is_accepted);
    assert_eq!(Vec::from_iter(different.map(|(name, ..)| name)), DIFFERENCES);
}

/// Relabels the issuer's name constraints as policies. Both look the same once they are masked.
#[test]
fn a_signature_covers_the_masked_extensions() {
    let (.., chain) = chains().find(|(name, ..)| *name == "a subject outside a directory name constraint").unwrap();
    let [leaf, issuer, root] = &chain[..] else { panic!("the chain has one intermediate") };
    let mut altered = issuer.to_vec();
    let at = altered.windows(5).position(|bytes| bytes == [6, 3, 0x55, 0x1d, NAME_CONSTRAINTS]).unwrap();
    altered[at + 4] = CERTIFICATE_POLICIES;
    let altered = CertificateDer::from(altered);
    assert_eq!(judge(&[leaf, &altered, root].map(Clone::clone)), Err(CertificateError::BadSignature.into()));
    for chain in [[leaf, issuer, &altered, root], [leaf, &altered, issuer, root]] {
        assert!(judge(&chain.map(Clone::clone)).is_err());
    }
}

#[test]
fn rsa_pss_signatures_may_have_the_longest_salt() {
    let root = CertificateDer::from_pem_slice(include_bytes!("../../../testdata/tls/self-signed.crt")).unwrap();
    let leaves = Vec::from_iter(CertificateDer::pem_slice_iter(include_bytes!("../../../testdata/tls/pss.crt")));
    assert_eq!(leaves.len(), 3);
    for leaf in leaves.into_iter().map(Result::unwrap) {
        let mut altered = leaf.to_vec();
        *altered.last_mut().unwrap() ^= 1;
        assert_eq!(judge(&[leaf, root.clone()]), Ok(()));
        assert_eq!(judge(&[altered.into(), root.clone()]), Err(CertificateError::BadSignature.into()));
    }
}
