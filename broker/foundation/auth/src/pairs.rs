//! Paired credentials: one password that goatQ has stored for both SCRAM mechanisms.
//!
//! Kafka's tools change one mechanism at a time, so the other half of a pair would keep the old password valid. The
//! controller therefore deletes the half that a change does not name. The broker keeps that half if the nodes or the
//! caller log in with it, or if the change only deletes the half whose mechanism is off.
//! Credentials that a client has set through Kafka's API are independent, as in Kafka.
//!
//! The halves share a salt that starts with a marker. Every release, backup and mirror keeps a salt as it is, so pairs
//! need no format level.

use goatq_metadata::image::MetadataImage;

use super::mechanisms::SaslConfig;
use super::scram::Hash;
use super::users::credential;

/// Random bytes per salt. It differs from the [`LEGACY_SALT_BYTES`].
pub const SALT_BYTES: usize = 24;
/// The salt lengths of bootstrap users and of `goatq user`, up to release 0.5.
const LEGACY_SALT_BYTES: [usize; 2] = [16, 32];
const MARKER: &[u8] = b"goatQpair";

/// Returns the salt for both halves of a pair.
pub fn paired_salt(random: &[u8]) -> Vec<u8> {
    [MARKER, random].concat()
}

/// Why an old password may outlive a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Risk {
    /// One of two credentials that goatQ stored has been replaced or deleted, and the other remains.
    Leftover,
    /// An older release stored both credentials, so a change to one would leave the other.
    Unpaired,
}

/// Whether clients can log in with this SCRAM mechanism, but not with the other.
pub fn is_sole_mechanism(config: &SaslConfig, mechanism: &str) -> bool {
    config.http_hashes.iter().map(|hash| hash.mechanism()).eq([mechanism])
}

/// Judges a user by its salts, unless it has only the nodes' configured password. Another tool may use the same
/// lengths, so the result is only fit for a report.
pub fn risk(config: &SaslConfig, image: &MetadataImage, user: &str) -> Option<Risk> {
    let mut has_retired_other = true;
    let mut salts = Vec::new();
    for hash in Hash::ALL {
        let Some(stored) = credential(image, hash, user) else { continue };
        has_retired_other &= is_sole_mechanism(config, hash.mechanism());
        salts.push(stored.salt);
    }
    if has_retired_other && salts.iter().all(|salt| salt.starts_with(MARKER)) {
        return None;
    }
    let risk = risk_of_salts(&salts, image.configs.was_user_deleted(user))?;
    let is_current = |hash| credential(image, hash, user).is_none_or(|it| config.is_node_password(user, hash, &it));
    if Hash::ALL.into_iter().all(is_current) { None } else { Some(risk) }
}

fn risk_of_salts(salts: &[Vec<u8>], had_deletion: bool) -> Option<Risk> {
    let is_legacy = |salt: &Vec<u8>| LEGACY_SALT_BYTES.contains(&salt.len());
    match salts {
        [first, second] if first == second => None,
        // Half of a pair was in use, or the controller of an older release has changed the other half.
        _ if salts.iter().any(|salt| salt.starts_with(MARKER)) => Some(Risk::Leftover),
        [first, second] if is_legacy(first) && first.len() == second.len() => Some(Risk::Unpaired),
        [first, second] if is_legacy(first) || is_legacy(second) => Some(Risk::Leftover),
        [only] if is_legacy(only) && had_deletion => Some(Risk::Leftover),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use goatq_metadata::image::is_paired_credential;

    use super::*;
    use crate::scram::Credential;

    #[test]
    fn the_controller_recognizes_a_stored_pair() {
        let stored = |salt| Credential::dummy(salt).to_text();
        assert!(is_paired_credential(&stored(paired_salt(&[255; SALT_BYTES]))));
        assert!(!is_paired_credential(&stored(vec![255; SALT_BYTES])));
    }

    #[test]
    fn salts_show_who_may_have_an_old_password() {
        let paired = || paired_salt(&[1; SALT_BYTES]);
        let java = |byte: u8| vec![byte; 26];
        let cases = [
            (vec![paired(), paired()], true, None),
            (vec![java(1), java(2)], true, None),
            (vec![vec![1; SALT_BYTES]], true, None),
            (vec![vec![1; 32]], false, None),
            (vec![vec![1; 16], vec![2; 16]], false, Some(Risk::Unpaired)),
            (vec![vec![1; 32], vec![2; 32]], true, Some(Risk::Unpaired)),
            (vec![vec![1; 32]], true, Some(Risk::Leftover)),
            (vec![vec![1; 16], java(1)], false, Some(Risk::Leftover)),
            (vec![java(1), paired()], false, Some(Risk::Leftover)),
            (vec![paired()], false, Some(Risk::Leftover)),
        ];
        for (salts, had_deletion, expected) in cases {
            assert_eq!(risk_of_salts(&salts, had_deletion), expected, "{salts:?}");
        }
    }
}
