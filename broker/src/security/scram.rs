//! SCRAM (RFC 5802, RFC 7677): mutual authentication without transmitting the password.
//!
//! The module is pure: nonces and salts are passed in. An unknown user goes through the full exchange with a salt that
//! is stable for that name, and is then rejected in the same way as a wrong password.

use std::num::NonZeroU32;
use std::str;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

/// The allowed iteration counts, as in Kafka.
pub(crate) const ITERATIONS: std::ops::RangeInclusive<i32> = 4_096..=16_384;

/// The hash function that a mechanism is named after.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    /// SHA-256.
    Sha256,
    /// SHA-512.
    Sha512,
}

impl Hash {
    /// All supported hash functions.
    pub(crate) const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the mechanism name.
    pub fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns Kafka's numeric id for the mechanism.
    pub(crate) fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Looks up a hash function by Kafka's mechanism id.
    pub(crate) fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|hash| hash.id() == id)
    }

    fn digest(self, data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, data).as_ref().to_vec()
    }

    fn sign(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), data).as_ref().to_vec()
    }

    /// Derives the salted password with PBKDF2.
    fn salted(self, password: &str, salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let (algorithm, length) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, digest::SHA256_OUTPUT_LEN),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, digest::SHA512_OUTPUT_LEN),
        };
        let mut salted = vec![0; length];
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

/// The credential that the broker stores. It cannot be used to log in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Credential {
    pub(crate) salt: Vec<u8>,
    pub(crate) iterations: i32,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl Credential {
    /// Derives a credential from a password that the client has already salted.
    pub(crate) fn of_salted(hash: Hash, salted_password: &[u8], salt: Vec<u8>, iterations: i32) -> Self {
        let stored_key = hash.digest(&hash.sign(salted_password, b"Client Key"));
        Self { salt, iterations, stored_key, server_key: hash.sign(salted_password, b"Server Key") }
    }

    /// Derives a credential from a plaintext password, with Kafka's default (minimum) iteration count.
    pub(crate) fn of_password(hash: Hash, password: &str, salt: Vec<u8>) -> Self {
        let iterations = NonZeroU32::new(ITERATIONS.start().unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        let salted = hash.salted(password, &salt, iterations);
        Self::of_salted(hash, &salted, salt, *ITERATIONS.start())
    }

    /// Creates a credential that matches no password.
    pub(crate) fn of_nobody(salt: Vec<u8>) -> Self {
        Self { salt, iterations: *ITERATIONS.start(), stored_key: Vec::new(), server_key: Vec::new() }
    }

    /// Encodes the credential for storage in the metadata.
    pub(crate) fn to_text(&self) -> String {
        let [salt, stored, server] = [&self.salt, &self.stored_key, &self.server_key].map(|part| BASE64.encode(part));
        format!("salt={salt},stored_key={stored},server_key={server},iterations={}", self.iterations)
    }

    /// Parses the output of [`Self::to_text`].
    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let part = |name: &str| text.split(',').find_map(|part| part.strip_prefix(name)?.strip_prefix('='));
        let bytes = |name| part(name).and_then(|encoded| BASE64.decode(encoded).ok());
        Some(Self {
            salt: bytes("salt")?,
            iterations: part("iterations")?.parse().ok()?,
            stored_key: bytes("stored_key")?,
            server_key: bytes("server_key")?,
        })
    }
}

/// Why SCRAM authentication failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ScramError {
    /// The message is not valid SCRAM.
    #[error("malformed SCRAM message")]
    Malformed,
    /// The client tried to act as a different user.
    #[error("the authorization id differs from the user name")]
    Authorization,
    /// The user is unknown or the password is wrong.
    #[error("unknown user or wrong password")]
    Wrong,
}

/// The exchange state after the server-first message, while awaiting the client's proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Offer {
    hash: Hash,
    user: String,
    /// The GS2 header of the client-first message, which the client-final message must repeat.
    header: String,
    nonce: String,
    /// The start of the AuthMessage: client-first-message-bare and server-first-message.
    said: String,
    credential: Credential,
}

impl Offer {
    /// Processes the client-first message. `find` looks up the user's credential; `nonce` must be random. Returns the
    /// exchange state and the server-first message.
    ///
    /// # Errors
    /// See [`ScramError`].
    pub(crate) fn new(
        hash: Hash,
        first: &[u8],
        nonce: &str,
        find: impl FnOnce(&str) -> Credential,
    ) -> Result<(Self, String), ScramError> {
        let first = str::from_utf8(first).map_err(|_| ScramError::Malformed)?;
        let mut parts = first.splitn(3, ',');
        let (Some("n" | "y"), Some(act_for), Some(bare)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(ScramError::Malformed);
        };
        let mut attributes = bare.split(',');
        let user = attributes.next().and_then(|name| name.strip_prefix("n=")).and_then(unescape);
        let theirs = attributes.next().and_then(|nonce| nonce.strip_prefix("r=")).filter(|nonce| !nonce.is_empty());
        let (Some(user), Some(theirs)) = (user.filter(|user| !user.is_empty()), theirs) else {
            return Err(ScramError::Malformed);
        };
        match act_for.strip_prefix("a=").map(unescape) {
            None if act_for.is_empty() => {}
            Some(Some(other)) if other == user => {}
            _ => return Err(ScramError::Authorization),
        }
        let credential = find(&user);
        let nonce = format!("{theirs}{nonce}");
        let answer = format!("r={nonce},s={},i={}", BASE64.encode(&credential.salt), credential.iterations);
        let header = first[..first.len() - bare.len()].to_owned();
        Ok((Self { hash, user, header, nonce, said: format!("{bare},{answer}"), credential }, answer))
    }

    /// Verifies the client-final message. Returns the authenticated user and the server-final message.
    ///
    /// # Errors
    /// See [`ScramError`].
    pub(crate) fn close(self, last: &[u8]) -> Result<(String, String), ScramError> {
        let last = str::from_utf8(last).map_err(|_| ScramError::Malformed)?;
        let (without_proof, proof) = last.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let mut attributes = without_proof.split(',');
        let header = attributes.next().and_then(|header| header.strip_prefix("c="));
        let header = header.and_then(|header| BASE64.decode(header).ok()).ok_or(ScramError::Malformed)?;
        let nonce = attributes.next().and_then(|nonce| nonce.strip_prefix("r="));
        let proof = BASE64.decode(proof).map_err(|_| ScramError::Malformed)?;
        // A different nonce indicates a replay (CVE-2024-56128). librdkafka before 2.6.1 prepends the client nonce a
        // second time.
        let again = nonce.and_then(|nonce| nonce.strip_suffix(self.nonce.as_str()));
        if header != self.header.as_bytes() || !again.is_some_and(|again| self.nonce.starts_with(again)) {
            return Err(ScramError::Wrong);
        }
        let said = format!("{},{without_proof}", self.said);
        let signature = self.hash.sign(&self.credential.stored_key, said.as_bytes());
        if proof.len() != signature.len() {
            return Err(ScramError::Malformed);
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        if !is_same(&self.hash.digest(&client_key), &self.credential.stored_key) {
            return Err(ScramError::Wrong);
        }
        let ours = self.hash.sign(&self.credential.server_key, said.as_bytes());
        Ok((self.user, format!("v={}", BASE64.encode(ours))))
    }
}

/// Compares two values without leaking, through timing, where they differ.
fn is_same(a: &[u8], b: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"compare");
    hmac::verify(&key, a, hmac::sign(&key, b).as_ref()).is_ok()
}

/// Decodes the `=2C` and `=3D` escapes for commas and equals signs in a user name.
fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            _ => return None,
        };
        plain.push(sign);
        plain.push_str(rest);
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677.
    const FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const OFFERED: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const LAST: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                        p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const CLOSED: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    fn pencil(_: &str) -> Credential {
        Credential::of_password(Hash::Sha256, "pencil", BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap())
    }

    #[test]
    fn the_example_of_the_standard() {
        let (offer, answer) = Offer::new(Hash::Sha256, FIRST.as_bytes(), NONCE, pencil).unwrap();
        assert_eq!(answer, OFFERED);
        assert_eq!(offer.clone().close(LAST.as_bytes()), Ok(("user".to_owned(), CLOSED.to_owned())));
        let other = Offer { credential: Credential::of_password(Hash::Sha256, "pen", vec![1]), ..offer };
        assert_eq!(other.close(LAST.as_bytes()), Err(ScramError::Wrong));
    }

    #[test]
    fn clients_that_repeat_their_nonce_are_let_in() {
        let (offer, answer) = Offer::new(Hash::Sha256, FIRST.as_bytes(), NONCE, pencil).unwrap();
        let salted = Hash::Sha256.salted("pencil", &offer.credential.salt, NonZeroU32::new(4096).unwrap());
        let close = |nonce: &str| {
            let last = format!("c=biws,r={nonce}");
            let client_key = Hash::Sha256.sign(&salted, b"Client Key");
            let said = format!("n=user,r=rOprNGfwEbeRWgbNEkqO,{answer},{last}");
            let signature = Hash::Sha256.sign(&Hash::Sha256.digest(&client_key), said.as_bytes());
            let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
            offer.clone().close(format!("{last},p={}", BASE64.encode(proof)).as_bytes()).map(|(user, _)| user)
        };
        assert_eq!(close(&offer.nonce), Ok("user".to_owned()));
        assert_eq!(close(&format!("rOprNGfwEbeRWgbNEkqO{}", offer.nonce)), Ok("user".to_owned()));
        assert_eq!(close(&format!("x{}", offer.nonce)), Err(ScramError::Wrong));
        assert_eq!(close("rOprNGfwEbeRWgbNEkqO"), Err(ScramError::Wrong));
    }

    #[test]
    fn what_is_kept_is_read_again() {
        for hash in Hash::ALL {
            let kept = Credential::of_password(hash, "geheim", vec![0, 255, 3]);
            assert_eq!(Credential::from_text(&kept.to_text()), Some(kept));
        }
        assert_eq!(Credential::from_text("salt=AA==,stored_key=AA=="), None);
    }

    #[test]
    fn first_messages() {
        let begin = |first: &str| Offer::new(Hash::Sha256, first.as_bytes(), "b", pencil).map(|(offer, _)| offer.user);
        assert_eq!(begin("y,,n=a=2Cb=3Dc,r=a,x=ext"), Ok("a,b=c".to_owned()));
        assert_eq!(begin("n,a=ada,n=ada,r=a"), Ok("ada".to_owned()));
        assert_eq!(begin("n,a=bob,n=ada,r=a"), Err(ScramError::Authorization));
        for bad in
            ["", "p=tls,,n=a,r=a", "n,,n=a", "n,,n=,r=a", "n,,n=a,r=", "n,,r=a,n=a", "n,,n=a=2,r=a", "n,,m=x,n=a,r=a"]
        {
            assert_eq!(begin(bad), Err(ScramError::Malformed), "{bad}");
        }
    }

    #[test]
    fn last_messages_of_other_exchanges_prove_nothing() {
        let close = |nonce: &str, last: &str| {
            Offer::new(Hash::Sha256, FIRST.as_bytes(), nonce, pencil).unwrap().0.close(last.as_bytes())
        };
        assert_eq!(close("another", LAST), Err(ScramError::Wrong));
        assert_eq!(close(NONCE, &LAST.replace("biws", "eSws")), Err(ScramError::Wrong));
        assert_eq!(close(NONCE, &LAST.replace("p=dH", "p=dG")), Err(ScramError::Wrong));
        for bad in ["", "c=biws", "c=biws,r=x,p=", "c=?,r=x,p=AAAA", "c=biws,r=x"] {
            assert!(close(NONCE, bad).is_err(), "{bad}");
        }
        let nobody =
            Offer::new(Hash::Sha256, FIRST.as_bytes(), NONCE, |_| Credential::of_nobody(vec![1; 16])).unwrap().0;
        assert_eq!(nobody.close(LAST.as_bytes()), Err(ScramError::Wrong));
    }
}
