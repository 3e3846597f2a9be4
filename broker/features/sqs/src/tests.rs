//! Fuzzes the parsers that see a request before its signature is checked, with mutations of valid requests.

use hyper::{Request, Uri};
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::Value;

use crate::input::Input;
use crate::query;
use crate::signature::Signature;

const FORM: &str = "Action=SendMessageBatch&SendMessageBatchRequestEntry.1.Id=a&SendMessageBatchRequestEntry.1.\
    DelaySeconds=5&SendMessageBatchRequestEntry.1.MessageAttribute.1.Name=n&SendMessageBatchRequestEntry.1.\
    MessageAttribute.1.Value.StringValue=%C3%A9+x&Attribute.1.Name=a&Attribute.1.Value=1&AttributeName.1=All";
const JSON: &str = r#"{"QueueUrl": "http://h/1/q", "Entries": [{"Id": "a\"", "DelaySeconds": 5}, {}]}"#;
const AUTHORIZATION: &str = "AWS4-HMAC-SHA256 Credential=KEY/20300131/eu/sqs/aws4_request, \
    SignedHeaders=host;x-amz-date, Signature=00ff";
const TIME: &str = "20300131T090000Z";
const NOW_MS: i64 = 1_896_080_400_000;

/// Replaces up to four ranges of the text by other parts of it, and by any bytes.
fn mutated(text: &'static str) -> impl Strategy<Value = Vec<u8>> {
    let edit = (any::<[Index; 2]>(), 0..8usize, 0..24usize, prop::collection::vec(any::<u8>(), 0..2));
    prop::collection::vec(edit, 0..=4).prop_map(move |edits| {
        let mut bytes = text.as_bytes().to_vec();
        for ([to, from], removed, copied, random) in edits {
            let start = to.index(bytes.len() + 1);
            let copy = text.bytes().skip(from.index(text.len())).take(copied);
            bytes.splice(start..(start + removed).min(bytes.len()), copy.chain(random));
        }
        bytes
    })
}

proptest! {
    #[test]
    fn a_form_is_refused_or_becomes_an_object(form in mutated(FORM)) {
        match query::parse(&Uri::from_static("/1/q"), &form) {
            Ok((_, parameters)) => prop_assert!(parameters.is_object()),
            Err(_) => prop_assert_ne!(form, FORM.as_bytes()),
        }
    }

    #[test]
    fn a_body_is_refused_or_becomes_an_object(body in mutated(JSON)) {
        match (Input { body: body.clone().into(), form: None }).take::<Value>() {
            Ok(parameters) => prop_assert!(parameters.is_object()),
            Err(_) => prop_assert_ne!(body, JSON.as_bytes()),
        }
    }

    #[test]
    fn no_forged_signature_is_valid(header in mutated(AUTHORIZATION), time in mutated(TIME), query in mutated(FORM)) {
        let is_intact = header == AUTHORIZATION.as_bytes() && time == TIME.as_bytes();
        let request = Request::get([b"/1/q?", &query[..]].concat()).header("host", "h");
        let Ok(request) = request.header("authorization", header).header("x-amz-date", time).body(()) else {
            return Ok(());
        };
        let (parts, ()) = request.into_parts();
        let signature = Signature::parse(&parts).and_then(|signature| signature.check_form(NOW_MS).map(|()| signature));
        match signature {
            Ok(signature) => prop_assert!(signature.verify("secret", b"").is_err()),
            Err(_) => prop_assert!(!is_intact),
        }
    }
}
