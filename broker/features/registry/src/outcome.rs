//! What a request results in, and the API's error codes.

use bytes::Bytes;
use goatq_schema::InvalidSchema;
use serde::Serialize;

use crate::subject::Subject;
use crate::{Operation, Record, json};

#[derive(Debug, Clone)]
pub struct Outcome {
    pub response: Response,
    /// The driver appends these as one batch, and responds once they are committed.
    pub records: Vec<Record>,
    pub change: Option<Change>,
    /// The right that the user lacks.
    pub denied: Option<(Operation, Option<String>)>,
}

impl Outcome {
    pub(crate) fn json(body: &impl Serialize) -> Self {
        Self::text(json::encode(body))
    }

    pub(crate) fn text(body: String) -> Self {
        Response { status: 200, body: body.into() }.into()
    }

    pub(crate) fn writing(self, records: Vec<Record>, change: Change) -> Self {
        Self { records, change: Some(change), ..self }
    }
}

impl From<Response> for Outcome {
    fn from(response: Response) -> Self {
        Self { response, records: Vec::new(), change: None, denied: None }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: Bytes,
}

impl Response {
    /// The code's first three digits are the status.
    pub fn error(error_code: i32, message: impl Into<String>) -> Self {
        let status = if error_code >= 10_000 { error_code / 100 } else { error_code };
        let body = serde_json::json!({ "error_code": error_code, "message": message.into() });
        Self { status: u16::try_from(status).unwrap_or(500), body: body.to_string().into() }
    }
}

/// An entry for the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Such as "registered schema".
    pub action: &'static str,
    /// A subject or a context. `None` is the default context.
    pub subject: Option<String>,
    pub details: String,
}

impl Change {
    pub(crate) fn new(action: &'static str, subject: &Subject, details: String) -> Self {
        Self { action, subject: Some(subject.to_string()).filter(|subject| !subject.is_empty()), details }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    NoRoute = 404,
    WrongMethod = 405,
    NoBody = 422,
    Denied = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoConfig = 40408,
    NoMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
}

/// A failed request. Programs match the first words of some messages, such as "Subject 'x' not found".
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) code: Code,
    pub(crate) message: String,
    pub(crate) denied: Option<(Operation, Option<String>)>,
}

impl Refusal {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), denied: None }
    }

    pub(crate) fn invalid_schema(reason: &str) -> Self {
        Self::new(Code::InvalidSchema, format!("Invalid schema: {reason}"))
    }

    pub(crate) fn subject_not_found(subject: &Subject) -> Self {
        Self::new(Code::SubjectNotFound, format!("Subject '{subject}' not found."))
    }
}

impl From<InvalidSchema> for Refusal {
    fn from(error: InvalidSchema) -> Self {
        Self::invalid_schema(&error.0)
    }
}

impl From<Refusal> for Response {
    fn from(refusal: Refusal) -> Self {
        Self::error(refusal.code as i32, refusal.message)
    }
}

impl From<Refusal> for Outcome {
    fn from(mut refusal: Refusal) -> Self {
        let denied = refusal.denied.take();
        Self { denied, ..Response::from(refusal).into() }
    }
}
