//! Checks Signature Version 4 in the `Authorization` header. Pure: the caller passes in the time and the secret.

use goatq_security::sigv4::{ALGORITHM, Signed, canonical_query};
use hyper::header::AUTHORIZATION;
use hyper::http::request::Parts;

use crate::error::{EXPIRED_SIGNATURE, Error, INCOMPLETE_SIGNATURE, MISSING_SIGNATURE, Result, WRONG_SIGNATURE};
use crate::query;

pub(crate) const TARGET: &str = "x-amz-target";
/// How far a request's time may be from the broker's.
const MAX_SKEW_MS: u64 = 15 * 60_000;

/// A well-formed signature, which may still be wrong.
pub(crate) struct Signature<'a> {
    request: &'a Parts,
    pub(crate) key_id: &'a str,
    pub(crate) region: &'a str,
    /// `DATE/REGION/SERVICE/aws4_request`.
    scope: &'a str,
    signed_headers: &'a str,
    proof: &'a str,
}

fn incomplete(what: &str) -> Error {
    INCOMPLETE_SIGNATURE.because(format!("The request's signature {what}."))
}

impl<'a> Signature<'a> {
    pub(crate) fn parse(request: &'a Parts) -> Result<Self> {
        let header = request.headers.get(AUTHORIZATION).ok_or_else(|| {
            MISSING_SIGNATURE.because("The request is not signed. Use an access key from `goatq user create-key`.")
        })?;
        let fields = header.to_str().ok().and_then(|header| header.strip_prefix(ALGORITHM));
        let fields = fields.ok_or_else(|| incomplete(&format!("must use {ALGORITHM}")))?;
        let field = |name: &str| {
            let mut values = fields.split(',').filter_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='));
            values.next().ok_or_else(|| incomplete(&format!("has no {name}")))
        };
        let (key_id, scope) = field("Credential")?.split_once('/').unwrap_or_default();
        let region = scope.split('/').nth(1).ok_or_else(|| incomplete("has no region"))?;
        Ok(Self { request, key_id, region, scope, signed_headers: field("SignedHeaders")?, proof: field("Signature")? })
    }

    fn time(&self) -> &str {
        self.request.headers.get("x-amz-date").and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Checks all that needs neither the body nor the secret.
    pub(crate) fn check_form(&self, now_ms: i64) -> Result<()> {
        let time = self.time().parse::<jiff::Timestamp>().map_err(|_| incomplete("needs the header X-Amz-Date"))?;
        let date = self.time().get(..8).unwrap_or_default();
        if self.scope != format!("{date}/{}/sqs/aws4_request", self.region) {
            return Err(incomplete("must be scoped to the date of X-Amz-Date and to the service sqs"));
        }
        // Without the target, a signed GetQueueAttributes would also be a DeleteQueue.
        let names = || self.signed_headers.split(';');
        let covers = |name: &str| names().any(|it| it == name);
        let covers_action = covers(TARGET) || !self.request.headers.contains_key(TARGET);
        if !names().is_sorted_by(|a, b| a < b) || !covers("host") || !covers_action {
            return Err(incomplete("must cover Host and X-Amz-Target, and list its headers in order"));
        }
        if time.as_millisecond().abs_diff(now_ms) > MAX_SKEW_MS {
            let now = jiff::Timestamp::from_second(now_ms / 1_000).unwrap_or_default();
            return Err(EXPIRED_SIGNATURE.because(format!(
                "Signature expired: its time {time} is more than 15 minutes from the broker's time {now}."
            )));
        }
        Ok(())
    }

    pub(crate) fn verify(&self, secret: &str, body: &[u8]) -> Result<()> {
        let Parts { method, uri, headers, .. } = self.request;
        let header = |name| {
            let values = headers.get_all(name).iter().map(|value| {
                let words = value.as_bytes().split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
                words.collect::<Vec<_>>().join(&b' ')
            });
            (name, values.collect::<Vec<_>>().join(&b','))
        };
        let signed = Signed {
            method: method.as_str(),
            path: uri.path(),
            query: &canonical_query(query::pairs(uri.query().unwrap_or_default().as_bytes())),
            headers: self.signed_headers.split(';').map(header).collect(),
            body,
            time: self.time(),
            scope: self.scope,
        };
        if signed.has_signature(secret, self.proof) {
            return Ok(());
        }
        Err(WRONG_SIGNATURE.because(
            "The request's signature does not match. Check the secret access key, and that no proxy changes the Host \
             header.",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Kind;

    /// botocore has signed the request below with the secret `secret`.
    const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=ID/20261227/eu-west-1/sqs/aws4_request, \
        SignedHeaders=host;x-amz-date;x-amz-target;x-note, \
        Signature=fb07f8ce0c67e725e8bd34620779e6eb5eab4a6a15056802f3979e25b7931186";
    const TIME_MS: i64 = 1_798_350_447_000;

    fn check(authorization: &str, action: &str, body: &str, now_ms: i64) -> Result<(), Kind> {
        let request = hyper::Request::post("/000000000000/a%20b?b=2&a=1")
            .header("host", "broker:9324")
            .header("x-amz-date", "20261227T054727Z")
            .header("x-note", "two   words")
            .header(TARGET, format!("AmazonSQS.{action}"))
            .header(AUTHORIZATION, authorization);
        let (request, ()) = request.body(()).unwrap().into_parts();
        let checked = Signature::parse(&request).and_then(|signature| {
            signature.check_form(now_ms).and_then(|()| signature.verify("secret", body.as_bytes()))
        });
        checked.map_err(|error| error.kind)
    }

    #[test]
    fn a_signature_covers_its_action_its_body_and_its_time() {
        assert_eq!(check(SIGNED, "ListQueues", "{}", TIME_MS + 900_000), Ok(()));
        assert_eq!(check(SIGNED, "DeleteQueue", "{}", TIME_MS), Err(WRONG_SIGNATURE));
        assert_eq!(check(SIGNED, "ListQueues", "{ }", TIME_MS), Err(WRONG_SIGNATURE));
        assert_eq!(check(&SIGNED[..SIGNED.len() - 2], "ListQueues", "{}", TIME_MS), Err(WRONG_SIGNATURE));
        for skew_ms in [-900_001, 900_001] {
            assert_eq!(check(SIGNED, "ListQueues", "{}", TIME_MS + skew_ms), Err(EXPIRED_SIGNATURE));
        }
        for (part, other) in [(";x-amz-target", ""), ("x-note", "x-note;x-note"), ("/sqs/", "/s3/"), ("SHA256", "SHA1")]
        {
            assert_eq!(check(&SIGNED.replace(part, other), "ListQueues", "{}", TIME_MS), Err(INCOMPLETE_SIGNATURE));
        }
    }
}
