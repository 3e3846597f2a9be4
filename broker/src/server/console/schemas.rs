//! Subjects, schemas and their differences.

use axum::response::Response;
use goatq_admin::ErrorKind;
use goatq_admin::schemas::{
    Definition, Reference, SchemaId, SchemaType, Selector, Setting, StoredSchema, SubjectVersion, Verdict, parse_id,
};
use serde::{Deserialize, Serialize};

use super::call::{Call, invalid, json};
use crate::server::http::error::Result;

#[derive(Serialize)]
struct Subject<'a> {
    name: &'a str,
    versions: Vec<i32>,
    compatibility: Option<String>,
    mode: Option<String>,
}

#[derive(Serialize)]
struct ShownSchema {
    #[serde(flatten)]
    stored: StoredSchema,
    /// The schema on several lines.
    text: String,
    /// The versions that have this schema, if the call gave a numeric id.
    used_by: Vec<SubjectVersion>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewSchema {
    schema_type: SchemaType,
    schema: String,
    #[serde(default)]
    references: Vec<Reference>,
}

#[derive(Serialize)]
struct Check {
    #[serde(flatten)]
    verdict: Verdict,
    /// The level that was applied.
    compatibility: Option<String>,
    /// `None` for a new subject, which accepts every schema.
    latest_version: Option<i32>,
    /// The latest version of a subject whose versions are all deleted. A new one gets a later number.
    deleted_version: Option<i32>,
}

fn definition(call: &Call) -> Result<Definition> {
    let NewSchema { schema_type, schema, references } = call.body()?;
    Ok(Definition { schema_type, schema, references, ..Definition::default() })
}

pub(super) async fn check(call: &Call) -> Result<Response> {
    let admin = &call.admin;
    let name = call.parameter("name")?;
    let verdict = admin.check_schema(name, None, &definition(call)?, false).await?;
    let latest = async |include_deleted| match admin.subject_versions(name, include_deleted).await {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        versions => versions.map(|mut versions| versions.pop()),
    };
    let latest_version = latest(false).await?;
    let deleted_version = if latest_version.is_none() { latest(true).await? } else { None };
    let compatibility = unless_denied(admin.schema_setting(Setting::Compatibility, Some(name)).await)?;
    json(Ok(Check { verdict, compatibility, latest_version, deleted_version }))
}

pub(super) async fn register(call: &Call) -> Result<Response> {
    json(call.admin.register_schema(call.parameter("name")?, &definition(call)?, false).await)
}

/// Leaves out a detail that needs more rights than the rest of its page.
fn unless_denied<T: Default>(result: goatq_admin::Result<T>) -> goatq_admin::Result<T> {
    result.or_else(|error| if error.kind == ErrorKind::Denied { Ok(T::default()) } else { Err(error) })
}

fn version(call: &Call, parameter: &str) -> Result<i32> {
    call.parameter(parameter)?.parse().map_err(|_| invalid(format!("query parameter {parameter} is not a version")))
}

pub(super) async fn subject(call: &Call) -> Result<Response> {
    let admin = &call.admin;
    let name = call.parameter("name")?;
    json(Ok(Subject {
        name,
        versions: admin.subject_versions(name, false).await?,
        compatibility: unless_denied(admin.schema_setting(Setting::Compatibility, Some(name)).await)?,
        mode: unless_denied(admin.schema_setting(Setting::Mode, Some(name)).await)?,
    }))
}

pub(super) async fn schema(call: &Call) -> Result<Response> {
    let selector = match call.query.get("id") {
        Some(id) => Selector::Id {
            id: parse_id(id).map_err(|_| invalid("query parameter id is not a schema's number or GUID"))?,
            subject: call.query.get("subject").cloned(),
        },
        None => Selector::Version {
            subject: call.parameter("subject")?.to_owned(),
            version: call.query.contains_key("version").then(|| version(call, "version")).transpose()?,
        },
    };
    let mut stored = call.admin.schema(&selector).await?;
    stored.definition.references = stored.definition.qualified_references(stored.registration.subject.as_deref());
    let used_by = match &selector {
        Selector::Id { id: SchemaId::Number(id), subject } => {
            unless_denied(call.admin.versions_with_id(*id, subject.as_deref()).await)?
        }
        _ => Vec::new(),
    };
    json(Ok(ShownSchema { text: stored.definition.pretty(), stored, used_by }))
}

pub(super) async fn differences(call: &Call) -> Result<Response> {
    let subject = call.parameter("name")?;
    let select = |version| Selector::Version { subject: subject.to_owned(), version: Some(version) };
    let old = call.admin.schema(&select(version(call, "from")?)).await?;
    let new = call.admin.schema(&select(version(call, "to")?)).await?;
    json(Ok(old.definition.hunks(&new.definition)))
}
