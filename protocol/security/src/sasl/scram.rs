//! The client side of SCRAM (RFC 5802). Like Kafka, it does not normalize passwords.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::Mutex;

use super::SaslError;

/// The number of salted passwords that a client keeps.
const MAX_SALTS: usize = 32;

/// The iteration counts that Kafka stores. The upper bound limits the work that a broker can demand.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;

pub(super) struct ScramUser {
    algorithms: (hmac::Algorithm, pbkdf2::Algorithm),
    name: String,
    password: String,
    is_token: bool,
    /// The latest salts and iteration counts, and the password salted with each. Every node may have its own salt.
    salted: Mutex<Vec<(Vec<u8>, NonZeroU32, hmac::Key)>>,
}

fn rejected(reason: &str) -> SaslError {
    SaslError::Rejected(format!("SCRAM authentication failed: {reason}"))
}

pub(super) fn nonce() -> Result<String, SaslError> {
    let mut bytes = [0; 24];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| SaslError::Unavailable("cannot generate a nonce".to_owned()))?;
    Ok(BASE64.encode(bytes))
}

impl ScramUser {
    pub(super) fn new(mechanism: &str, name: &str, password: &str, is_token: bool) -> Self {
        let algorithms = match mechanism {
            "SCRAM-SHA-256" => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
            _ => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
        };
        let name = name.replace('=', "=3D").replace(',', "=2C");
        Self { algorithms, name, password: password.to_owned(), is_token, salted: Mutex::default() }
    }

    /// Returns the client-first message, without the GS2 header.
    pub(super) fn first(&self, nonce: &str) -> String {
        format!("n={},r={nonce}{}", self.name, if self.is_token { ",tokenauth=true" } else { "" })
    }

    /// Returns the client-final message, and the server-final message that the broker must send.
    pub(super) fn prove(&self, nonce: &str, server_first: &[u8]) -> Result<(String, String), SaslError> {
        let server_first = String::from_utf8_lossy(server_first);
        let mut attributes = server_first.split(',');
        let mut next = |prefix| attributes.next().and_then(|attribute| attribute.strip_prefix(prefix));
        let full_nonce = next("r=").filter(|full| full.starts_with(nonce));
        let full_nonce = full_nonce.ok_or_else(|| rejected("the broker did not repeat the client's nonce"))?;
        let salt = next("s=").and_then(|salt| BASE64.decode(salt).ok()).ok_or_else(|| rejected("malformed salt"))?;
        let iterations = next("i=").and_then(|count| count.parse::<NonZeroU32>().ok());
        let iterations = iterations.filter(|count| ITERATIONS.contains(&count.get()));
        let iterations = iterations.ok_or_else(|| rejected("the iteration count is not between 4096 and 16384"))?;

        let salted = self.salted_password(salt, iterations);
        let algorithm = self.algorithms.0;
        let message = format!("{},{server_first},c=biws,r={full_nonce}", self.first(nonce));
        let sign = |key: &[u8]| hmac::sign(&hmac::Key::new(algorithm, key), message.as_bytes());
        let client_key = hmac::sign(&salted, b"Client Key");
        let signature = sign(digest::digest(algorithm.digest_algorithm(), client_key.as_ref()).as_ref());
        let proof: Vec<u8> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
        let verifier = BASE64.encode(sign(hmac::sign(&salted, b"Server Key").as_ref()));
        Ok((format!("c=biws,r={full_nonce},p={}", BASE64.encode(proof)), format!("v={verifier}")))
    }

    fn salted_password(&self, salt: Vec<u8>, iterations: NonZeroU32) -> hmac::Key {
        if let Some((.., key)) = self.salted.lock().iter().find(|known| (&known.0, known.1) == (&salt, iterations)) {
            return key.clone();
        }
        let mut salted = vec![0; self.algorithms.0.digest_algorithm().output_len()];
        pbkdf2::derive(self.algorithms.1, iterations, &salt, self.password.as_bytes(), &mut salted);
        let key = hmac::Key::new(self.algorithms.0, &salted);
        let mut known = self.salted.lock();
        known.truncate(MAX_SALTS - 1);
        known.insert(0, (salt, iterations, key.clone()));
        key
    }
}

/// Checks the server-final message.
pub(super) fn verify(expected: &str, server_final: &[u8]) -> Result<(), SaslError> {
    let verifier = server_final.split(|byte| *byte == b',').next().unwrap_or_default();
    aws_lc_rs::constant_time::verify_slices_are_equal(expected.as_bytes(), verifier)
        .map_err(|_| rejected("the broker's signature is wrong"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
    const SERVER_FIRST: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";

    #[test]
    fn rfc_7677_example() {
        let user = ScramUser::new("SCRAM-SHA-256", "user", "pencil", false);
        user.prove(NONCE, SERVER_FIRST.replace("W22", "X22").as_bytes()).unwrap();
        let (last, expected) = user.prove(NONCE, SERVER_FIRST.as_bytes()).unwrap();
        assert!(last.ends_with(",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="));
        assert_eq!(verify(&expected, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));
        assert!(verify(&expected, b"").is_err());
        assert_eq!(user.prove(NONCE, SERVER_FIRST.as_bytes()).unwrap(), (last, expected));
        assert_eq!(user.salted.lock().len(), 2, "one for each salt");
    }

    #[test]
    fn unsafe_challenges_are_rejected() {
        let user = ScramUser::new("SCRAM-SHA-512", "a,b=", "pencil", true);
        assert_eq!(user.first("x"), "n=a=2Cb=3D,r=x,tokenauth=true");
        for (from, to) in [("4096", "1"), ("4096", "2000000000"), ("rOpr", "x"), ("s=", "t=")] {
            assert!(user.prove(NONCE, SERVER_FIRST.replace(from, to).as_bytes()).is_err(), "{to}");
        }
    }
}
