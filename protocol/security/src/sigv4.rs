//! AWS's Signature Version 4, which the SQS API checks and a login to Amazon MSK makes.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode, utf8_percent_encode};

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const ESCAPED_IN_PATH: &AsciiSet = &ESCAPED.remove(b'/');

/// What a signature covers.
pub struct Signed<'a> {
    pub method: &'a str,
    pub path: &'a str,
    /// From [`canonical_query`].
    pub query: &'a str,
    /// The signed headers in order, each with its values joined by commas.
    pub headers: Vec<(&'a str, Vec<u8>)>,
    pub body: &'a [u8],
    /// As in `20261227T054727Z`.
    pub time: &'a str,
    /// `DATE/REGION/SERVICE/aws4_request`.
    pub scope: &'a str,
}

/// Encodes and sorts the names and values of a query.
pub fn canonical_query<T: AsRef<[u8]>>(pairs: impl IntoIterator<Item = [T; 2]>) -> String {
    let encode = |part: T| percent_encode(part.as_ref(), ESCAPED).to_string();
    let mut pairs: Vec<_> = pairs.into_iter().map(|pair| pair.map(encode)).collect();
    pairs.sort_unstable();
    Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join("&")
}

impl Signed<'_> {
    /// Returns the signature in hexadecimal.
    pub(crate) fn sign(&self, secret: &str) -> String {
        hex::encode(hmac::sign(&self.key(secret), self.text().as_bytes()))
    }

    /// Compares in constant time.
    pub fn has_signature(&self, secret: &str, signature: &str) -> bool {
        hmac::verify(&self.key(secret), self.text().as_bytes(), &hex::decode(signature).unwrap_or_default()).is_ok()
    }

    fn key(&self, secret: &str) -> Key {
        let derive = |key: Key, part: &str| Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        self.scope.split('/').fold(Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes()), derive)
    }

    fn text(&self) -> String {
        let Self { method, path, query, headers, body, time, scope } = self;
        let hash = |bytes: &[u8]| hex::encode(digest(&SHA256, bytes));
        let mut request = format!("{method}\n{}\n{query}\n", utf8_percent_encode(path, ESCAPED_IN_PATH)).into_bytes();
        for (name, value) in headers {
            request.extend([name.as_bytes(), b":", value, b"\n"].concat());
        }
        let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
        request.extend(format!("\n{names}\n{}", hash(body)).bytes());
        [ALGORITHM, time, scope, &hash(&request)].join("\n")
    }
}
