//! Parses the JSON of a request in bounded memory, and checks what several actions have in common.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use goatq_rpc::queue_messages::MAX_RECORDS;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::{
    BATCH_EMPTY, BATCH_ID_INVALID, BATCH_IDS_REPEATED, BATCH_TOO_MANY, INTERNAL, MALFORMED, Result, invalid, missing,
};
use crate::text::{is_name, is_token};

/// A small value takes far more memory than its text.
pub(crate) const MAX_VALUES: usize = 4_096;

/// The parameters of a request.
pub(crate) struct Input {
    /// Its share of the memory budget stands for the parsed request.
    pub(crate) body: Bytes,
    /// The fields of a request in the query protocol.
    pub(crate) form: Option<Value>,
}

impl Input {
    pub(crate) fn take<T: DeserializeOwned>(&mut self) -> Result<T> {
        let Some(form) = self.form.take() else { return parse(&self.body) };
        serde_json::from_value(form).map_err(|error| MALFORMED.because(format!("A parameter is invalid: {error}.")))
    }
}

/// An empty body has no parameters. A missing text parameter is empty; see [`required`].
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    if body.len() > MAX_VALUES && commas(body) >= MAX_VALUES {
        return Err(MALFORMED.because(format!("The request has more than {MAX_VALUES} values.")));
    }
    let body = body.trim_ascii_start();
    if body.first().is_some_and(|first| *first != b'{') {
        return Err(MALFORMED.because("The request's body is not a JSON object."));
    }
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body })
        .map_err(|error| MALFORMED.because(format!("The request's body is invalid: {error}.")))
}

/// Counts the commas outside strings.
fn commas(json: &[u8]) -> usize {
    let mut count = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

pub(crate) fn to_json(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(|error| INTERNAL.because(error.to_string()))
}

pub(crate) fn required<'a>(parameter: &str, value: &'a str) -> Result<&'a str> {
    if value.is_empty() { Err(missing(parameter)) } else { Ok(value) }
}

pub(crate) fn in_range(parameter: &str, value: Option<i64>, range: RangeInclusive<i64>) -> Result<Option<i64>> {
    let Some(wrong) = value.filter(|value| !range.contains(value)) else { return Ok(value) };
    let (min, max) = range.into_inner();
    // SQS's wording depends on the parameter.
    let reason = match parameter {
        "MaxNumberOfMessages" => format!("Must be between {min} and {max}, if provided"),
        "WaitTimeSeconds" => format!("Must be >= {min} and <= {max}, if provided"),
        _ => format!("{parameter} must be >= {min} and <= {max}"),
    };
    Err(invalid(parameter, wrong, reason))
}

pub(crate) fn check_token(parameter: &str, value: Option<&String>) -> Result<()> {
    let Some(wrong) = value.filter(|value| !is_token(value)) else { return Ok(()) };
    let reason = format!("{parameter} can only include alphanumeric and punctuation characters. 1 to 128 in length");
    Err(invalid(parameter, wrong, reason))
}

/// Checks the number of a batch's entries and their ids.
pub(crate) fn check_batch<'a>(action: &str, ids: impl ExactSizeIterator<Item = &'a str>) -> Result<()> {
    match ids.len() {
        0 => {
            return Err(
                BATCH_EMPTY.because(format!("There should be at least one {action}RequestEntry in the request."))
            );
        }
        1..=MAX_RECORDS => {}
        count => {
            let message = format!("Maximum number of entries per request are {MAX_RECORDS}. You have sent {count}.");
            return Err(BATCH_TOO_MANY.because(message));
        }
    }
    let mut seen = BTreeSet::new();
    for id in ids {
        if !is_name(id) {
            return Err(BATCH_ID_INVALID.because(
                "A batch entry id can only contain alphanumeric characters, hyphens and underscores. It can be at most \
                 80 letters long.",
            ));
        }
        if !seen.insert(id) {
            return Err(BATCH_IDS_REPEATED.because(format!("Id {id} repeated.")));
        }
    }
    Ok(())
}

/// The response to a batch.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct BatchResults<'a, T> {
    successful: Vec<Success<'a, T>>,
    failed: Vec<Failure<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Success<'a, T> {
    id: &'a str,
    #[serde(flatten)]
    result: T,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Failure<'a> {
    id: &'a str,
    sender_fault: bool,
    code: &'static str,
    message: String,
}

impl<'a, T> BatchResults<'a, T> {
    pub(crate) fn new(ids: impl Iterator<Item = &'a str>, results: Vec<Result<T>>) -> Self {
        let mut successful = Vec::new();
        let mut failed = Vec::new();
        for (id, result) in ids.zip(results) {
            match result {
                Ok(result) => successful.push(Success { id, result }),
                Err(error) => failed.push(Failure {
                    id,
                    sender_fault: error.kind.is_sender_fault(),
                    code: error.kind.code,
                    message: error.message,
                }),
            }
        }
        Self { successful, failed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_values_are_refused_before_they_take_memory() {
        let list = format!(r#"{{"Entries":[{}{{}}]}}"#, "{},".repeat(MAX_VALUES));
        assert_eq!(parse::<Value>(list.as_bytes()).unwrap_err().kind, MALFORMED);
        let text = format!(r#"{{"MessageBody":"\"{}\\"}}"#, ",".repeat(2 * MAX_VALUES));
        assert!(parse::<Value>(text.as_bytes()).is_ok());
    }
}
