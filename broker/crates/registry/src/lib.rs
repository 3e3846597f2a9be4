//! The schema registry's rules: Confluent's API as a state machine over the records of `_schemas`.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

use std::sync::Arc;

use bytes::Bytes;
use goatq_schema::framing::SchemaId;
use goatq_schema::{InvalidSchema, Schema};

#[derive(Clone, Default)]
pub struct Registry {}

impl Registry {
    pub fn apply(
        &mut self,
        _key: &[u8],
        _value: Option<&[u8]>,
        _offset: i64,
        _timestamp_ms: i64,
    ) -> Result<(), BadRecord> {
        Ok(())
    }

    pub fn handle(&self, _request: &Request, _cx: &Context<'_>) -> Outcome {
        Outcome { response: Response::error(501, "Not implemented"), records: Vec::new(), change: None, denied: None }
    }

    pub fn find(&self, _id: SchemaId, _subject: &str) -> Option<StoredSchema> {
        None
    }

    pub fn has_version(&self, _subject: &str, _schema: &StoredSchema) -> bool {
        false
    }

    pub fn parse(&self, _schema: &StoredSchema, _cache: &Cache) -> Result<Arc<Schema>, InvalidSchema> {
        Err(InvalidSchema("not implemented".to_owned()))
    }

    pub fn counts(&self) -> Counts {
        Counts::default()
    }
}

#[derive(Debug, Clone)]
pub struct StoredSchema {}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub subjects: usize,
    pub versions: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadRecord(String);

#[derive(Debug, Clone)]
pub struct Request {}

impl Request {
    pub fn parse(_method: &str, _target: &str, _body: Bytes) -> Result<Self, Response> {
        Ok(Self {})
    }

    pub fn kind(&self) -> Kind {
        Kind::Read
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    ById,
    Read,
    Compute,
    Write,
}

pub struct Context<'a> {
    pub access: &'a dyn Access,
    pub cache: &'a Cache,
    pub cluster_id: &'a str,
}

#[derive(Default)]
pub struct Cache {}

pub trait Access {
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read,
    Write,
    Delete,
    Describe,
    DescribeConfigs,
    AlterConfigs,
}

#[derive(Debug, Clone)]
pub struct Outcome {
    pub response: Response,
    pub records: Vec<Record>,
    pub change: Option<Change>,
    pub denied: Option<(Operation, Option<String>)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: Bytes,
}

impl Response {
    pub fn error(error_code: i32, message: impl Into<String>) -> Self {
        let status = if error_code >= 10_000 { error_code / 100 } else { error_code };
        let body = serde_json::json!({ "error_code": error_code, "message": message.into() });
        Self { status: u16::try_from(status).unwrap_or(500), body: body.to_string().into() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub action: &'static str,
    pub subject: Option<String>,
    pub details: String,
}
