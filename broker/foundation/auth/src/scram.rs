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
pub const ITERATIONS: std::ops::RangeInclusive<i32> = 4_096..=16_384;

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
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the mechanism name.
    pub fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns Kafka's numeric id for the mechanism.
    pub fn id(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Looks up a hash function by Kafka's mechanism id.
    pub fn from_id(id: i8) -> Option<Self> {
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
pub struct Credential {
    pub salt: Vec<u8>,
    pub iterations: i32,
    stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl Credential {
    /// Derives a credential from a password that the client has already salted.
    pub fn from_salted(hash: Hash, salted_password: &[u8], salt: Vec<u8>, iterations: i32) -> Self {
        let stored_key = hash.digest(&hash.sign(salted_password, b"Client Key"));
        Self { salt, iterations, stored_key, server_key: hash.sign(salted_password, b"Server Key") }
    }

    /// Derives a credential from a plaintext password, with Kafka's default (minimum) iteration count.
    pub(crate) fn from_password(hash: Hash, password: &str, salt: Vec<u8>) -> Self {
        Self::dummy(salt).with_password(hash, password)
    }

    /// Derives the credential of another password, with the same salt and iteration count.
    pub(crate) fn with_password(&self, hash: Hash, password: &str) -> Self {
        let iterations = NonZeroU32::new(self.iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        Self::from_salted(hash, &hash.salted(password, &self.salt, iterations), self.salt.clone(), self.iterations)
    }

    /// Whether the credential was derived from this password.
    pub(crate) fn matches(&self, hash: Hash, password: &str) -> bool {
        constant_time_eq(&self.with_password(hash, password).stored_key, &self.stored_key)
    }

    /// Creates a credential that matches no password.
    pub(crate) fn dummy(salt: Vec<u8>) -> Self {
        Self { salt, iterations: *ITERATIONS.start(), stored_key: Vec::new(), server_key: Vec::new() }
    }

    /// Encodes the credential for storage in the metadata.
    pub(crate) fn to_text(&self) -> String {
        let [salt, stored, server] = [&self.salt, &self.stored_key, &self.server_key].map(|part| BASE64.encode(part));
        format!("salt={salt},stored_key={stored},server_key={server},iterations={}", self.iterations)
    }

    /// Parses the output of [`Self::to_text`].
    pub fn from_text(text: &str) -> Option<Self> {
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
pub enum ScramError {
    /// The message is not valid SCRAM.
    #[error("malformed SCRAM message")]
    Malformed,
    /// The client tried to act as a different user.
    #[error("the authorization id differs from the user name")]
    Authorization,
    /// The user is unknown or the password is wrong.
    #[error("unknown user or wrong password")]
    InvalidCredentials,
}

/// The exchange state after the server-first message, while awaiting the client's proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Challenge {
    hash: Hash,
    user: String,
    /// The GS2 header of the client-first message, which the client-final message must repeat.
    header: String,
    nonce: String,
    /// The start of the AuthMessage: client-first-message-bare and server-first-message.
    auth_message: String,
    credential: Credential,
}

impl Challenge {
    /// Processes the client-first message. `find` looks up a credential, given the name and whether that is a
    /// delegation token's id. `nonce` must be random. Returns the exchange state and the server-first message.
    ///
    /// # Errors
    /// See [`ScramError`].
    pub(crate) fn new(
        hash: Hash,
        first: &[u8],
        nonce: &str,
        find: impl FnOnce(&str, bool) -> Credential,
    ) -> Result<(Self, String), ScramError> {
        let first = str::from_utf8(first).map_err(|_| ScramError::Malformed)?;
        let mut parts = first.splitn(3, ',');
        let (Some("n" | "y"), Some(authzid), Some(bare)) = (parts.next(), parts.next(), parts.next()) else {
            return Err(ScramError::Malformed);
        };
        let mut attributes = bare.split(',');
        let user = attributes.next().and_then(|name| name.strip_prefix("n=")).and_then(unescape);
        let client_nonce =
            attributes.next().and_then(|nonce| nonce.strip_prefix("r=")).filter(|nonce| !nonce.is_empty());
        let (Some(user), Some(client_nonce)) = (user.filter(|user| !user.is_empty()), client_nonce) else {
            return Err(ScramError::Malformed);
        };
        match authzid.strip_prefix("a=").map(unescape) {
            None if authzid.is_empty() => {}
            Some(Some(other)) if other == user => {}
            _ => return Err(ScramError::Authorization),
        }
        let credential = find(&user, attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")));
        let nonce = format!("{client_nonce}{nonce}");
        let server_first = format!("r={nonce},s={},i={}", BASE64.encode(&credential.salt), credential.iterations);
        let header = first[..first.len() - bare.len()].to_owned();
        Ok((
            Self { hash, user, header, nonce, auth_message: format!("{bare},{server_first}"), credential },
            server_first,
        ))
    }

    /// Returns the user name or token id of the client-first message.
    pub(crate) fn user(&self) -> &str {
        &self.user
    }

    /// Returns the same exchange, expecting the proof of `password` instead.
    pub(crate) fn with_password(&self, password: &str) -> Self {
        Self { credential: self.credential.with_password(self.hash, password), ..self.clone() }
    }

    /// Verifies the client-final message. Returns the authenticated user and the server-final message.
    ///
    /// # Errors
    /// See [`ScramError`].
    pub(crate) fn finish(self, last: &[u8]) -> Result<(String, String), ScramError> {
        let last = str::from_utf8(last).map_err(|_| ScramError::Malformed)?;
        let (without_proof, proof) = last.rsplit_once(",p=").ok_or(ScramError::Malformed)?;
        let mut attributes = without_proof.split(',');
        let header = attributes.next().and_then(|header| header.strip_prefix("c="));
        let header = header.and_then(|header| BASE64.decode(header).ok()).ok_or(ScramError::Malformed)?;
        let nonce = attributes.next().and_then(|nonce| nonce.strip_prefix("r="));
        let proof = BASE64.decode(proof).map_err(|_| ScramError::Malformed)?;
        // A different nonce indicates a replay (CVE-2024-56128). librdkafka before 2.6.1 prepends the client nonce a
        // second time.
        let repeated_prefix = nonce.and_then(|nonce| nonce.strip_suffix(self.nonce.as_str()));
        if header != self.header.as_bytes()
            || !repeated_prefix.is_some_and(|repeated_prefix| self.nonce.starts_with(repeated_prefix))
        {
            return Err(ScramError::InvalidCredentials);
        }
        let auth_message = format!("{},{without_proof}", self.auth_message);
        let signature = self.hash.sign(&self.credential.stored_key, auth_message.as_bytes());
        if proof.len() != signature.len() {
            return Err(ScramError::Malformed);
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        if !constant_time_eq(&self.hash.digest(&client_key), &self.credential.stored_key) {
            return Err(ScramError::InvalidCredentials);
        }
        let server_signature = self.hash.sign(&self.credential.server_key, auth_message.as_bytes());
        Ok((self.user, format!("v={}", BASE64.encode(server_signature))))
    }
}

/// Compares two values without leaking, through timing, where they differ.
pub(super) fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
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
    const CLIENT_FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SERVER_FIRST: &str = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    const CLIENT_FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                        p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    fn pencil(_: &str, _: bool) -> Credential {
        Credential::from_password(Hash::Sha256, "pencil", BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap())
    }

    #[test]
    fn rfc_7677_example() {
        let (challenge, server_first) = Challenge::new(Hash::Sha256, CLIENT_FIRST.as_bytes(), NONCE, pencil).unwrap();
        assert_eq!(server_first, SERVER_FIRST);
        assert_eq!(challenge.clone().finish(CLIENT_FINAL.as_bytes()), Ok(("user".to_owned(), SERVER_FINAL.to_owned())));
        let other = Challenge { credential: Credential::from_password(Hash::Sha256, "pen", vec![1]), ..challenge };
        assert_eq!(other.finish(CLIENT_FINAL.as_bytes()), Err(ScramError::InvalidCredentials));
    }

    #[test]
    fn clients_that_repeat_their_nonce_are_let_in() {
        let (challenge, server_first) = Challenge::new(Hash::Sha256, CLIENT_FIRST.as_bytes(), NONCE, pencil).unwrap();
        let salted = Hash::Sha256.salted("pencil", &challenge.credential.salt, NonZeroU32::new(4096).unwrap());
        let finish = |nonce: &str| {
            let last = format!("c=biws,r={nonce}");
            let client_key = Hash::Sha256.sign(&salted, b"Client Key");
            let auth_message = format!("n=user,r=rOprNGfwEbeRWgbNEkqO,{server_first},{last}");
            let signature = Hash::Sha256.sign(&Hash::Sha256.digest(&client_key), auth_message.as_bytes());
            let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
            challenge.clone().finish(format!("{last},p={}", BASE64.encode(proof)).as_bytes()).map(|(user, _)| user)
        };
        assert_eq!(finish(&challenge.nonce), Ok("user".to_owned()));
        assert_eq!(finish(&format!("rOprNGfwEbeRWgbNEkqO{}", challenge.nonce)), Ok("user".to_owned()));
        assert_eq!(finish(&format!("x{}", challenge.nonce)), Err(ScramError::InvalidCredentials));
        assert_eq!(finish("rOprNGfwEbeRWgbNEkqO"), Err(ScramError::InvalidCredentials));
    }

    #[test]
    fn credentials_round_trip() {
        for hash in Hash::ALL {
            let stored = Credential::from_password(hash, "geheim", vec![0, 255, 3]);
            assert_eq!(Credential::from_text(&stored.to_text()), Some(stored));
        }
        assert_eq!(Credential::from_text("salt=AA==,stored_key=AA=="), None);
    }

    #[test]
    fn first_messages() {
        let begin = |first: &str| {
            Challenge::new(Hash::Sha256, first.as_bytes(), "b", pencil).map(|(challenge, _)| challenge.user)
        };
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
    fn replayed_or_altered_final_messages_are_rejected() {
        let finish = |nonce: &str, last: &str| {
            Challenge::new(Hash::Sha256, CLIENT_FIRST.as_bytes(), nonce, pencil).unwrap().0.finish(last.as_bytes())
        };
        assert_eq!(finish("another", CLIENT_FINAL), Err(ScramError::InvalidCredentials));
        assert_eq!(finish(NONCE, &CLIENT_FINAL.replace("biws", "eSws")), Err(ScramError::InvalidCredentials));
        assert_eq!(finish(NONCE, &CLIENT_FINAL.replace("p=dH", "p=dG")), Err(ScramError::InvalidCredentials));
        for bad in ["", "c=biws", "c=biws,r=x,p=", "c=?,r=x,p=AAAA", "c=biws,r=x"] {
            assert!(finish(NONCE, bad).is_err(), "{bad}");
        }
        let unknown_user =
            Challenge::new(Hash::Sha256, CLIENT_FIRST.as_bytes(), NONCE, |_, _| Credential::dummy(vec![1; 16]))
                .unwrap()
                .0;
        assert_eq!(unknown_user.finish(CLIENT_FINAL.as_bytes()), Err(ScramError::InvalidCredentials));
    }
}
