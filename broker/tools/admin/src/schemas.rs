//! The schema registry (docs/use/schemas.md), through the private request that carries its HTTP API.

mod call;
pub mod codec;
mod references;
mod text;

pub use goatq_schema::SchemaType;
use goatq_schema::framing::Guid;
pub use goatq_schema::framing::SchemaId;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Admin, ErrorKind, Result};
use call::{RegistryCall, encode};

const DEFAULT_CONTEXT: &str = ".";

/// Identifies a stored schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selector {
    /// Without a version, the latest. A numbered version may be soft-deleted.
    Version { subject: String, version: Option<i32> },
    /// The subject selects the context of a numeric id.
    Id { id: SchemaId, subject: Option<String> },
}

/// Parses a numeric id or a GUID.
pub fn parse_id(text: &str) -> Result<SchemaId, &'static str> {
    let id = text.parse().ok().map(SchemaId::Number).or_else(|| Guid::parse(text).map(SchemaId::Guid));
    id.ok_or("expected a schema's number or GUID")
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// The parts of a schema that its author supplies. It reads the registry's field names and writes goatQ's.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all(deserialize = "camelCase"))]
pub struct Definition {
    #[serde(default)]
    pub schema_type: SchemaType,
    pub schema: String,
    #[serde(default)]
    pub references: Vec<Reference>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
}

impl Definition {
    fn request_body(&self) -> Value {
        json!({ "schemaType": self.schema_type, "schema": self.schema, "references": self.references })
    }
}

/// Where a schema is stored. Each route of the registry leaves out other fields.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Registration {
    pub subject: Option<String>,
    pub version: Option<i32>,
    pub id: Option<i32>,
    pub guid: Option<String>,
    #[serde(default)]
    pub deleted: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredSchema {
    #[serde(flatten)]
    pub registration: Registration,
    #[serde(flatten)]
    pub definition: Definition,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SubjectVersion {
    pub(crate) subject: String,
    pub(crate) version: i32,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Verdict {
    pub is_compatible: bool,
    #[serde(default, rename(deserialize = "messages"))]
    pub reasons: Vec<String>,
    /// Whether the schema cannot be parsed, which is the reason then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_invalid: bool,
}

/// The result of a registration.
#[derive(Debug, Serialize)]
pub struct Registered {
    #[serde(flatten)]
    pub registration: Registration,
    /// Says what has happened, which may be nothing.
    pub summary: String,
}

/// A setting of the registry, which each subject may override.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    Compatibility,
    Mode,
}

impl Setting {
    /// The field that a change sends.
    pub fn name(self) -> &'static str {
        match self {
            Self::Compatibility => "compatibility",
            Self::Mode => "mode",
        }
    }

    fn path(self, subject: Option<&str>) -> String {
        let root = match self {
            Self::Compatibility => "/config",
            Self::Mode => "/mode",
        };
        subject.map_or_else(|| root.to_owned(), |subject| format!("{root}/{}", encode(subject)))
    }
}

#[derive(Deserialize)]
struct SettingValue {
    #[serde(rename = "mode", alias = "compatibilityLevel")]
    value: Option<String>,
}

#[derive(Deserialize)]
struct ContextId {
    context: String,
}

fn subject_path(subject: &str) -> String {
    format!("/subjects/{}", encode(subject))
}

fn subject_query(subject: Option<&str>) -> String {
    subject.map(|subject| format!("?subject={}", encode(subject))).unwrap_or_default()
}

impl Admin {
    /// Lists the subjects that the user may describe, sorted.
    pub async fn subjects(&self, include_deleted: bool) -> Result<Vec<String>> {
        let call = RegistryCall::get(format!("/subjects?deleted={include_deleted}"));
        let mut subjects: Vec<String> = call.send(self).await?;
        subjects.sort();
        Ok(subjects)
    }

    pub async fn subject_versions(&self, subject: &str, include_deleted: bool) -> Result<Vec<i32>> {
        RegistryCall::get(format!("{}/versions?deleted={include_deleted}", subject_path(subject))).send(self).await
    }

    pub async fn schema(&self, selector: &Selector) -> Result<StoredSchema> {
        let target = match selector {
            Selector::Version { subject, version: None } => format!("{}/versions/latest", subject_path(subject)),
            Selector::Version { subject, version: Some(version) } => {
                format!("{}/versions/{version}?deleted=true", subject_path(subject))
            }
            Selector::Id { id: SchemaId::Number(id), subject } => {
                format!("/schemas/ids/{id}{}", subject_query(subject.as_deref()))
            }
            Selector::Id { id: SchemaId::Guid(guid), .. } => format!("/schemas/guids/{guid}"),
        };
        let mut stored: StoredSchema = RegistryCall::get(target).send(self).await?;
        match selector {
            Selector::Id { id: SchemaId::Number(id), .. } => stored.registration.id = Some(*id),
            Selector::Id { id: SchemaId::Guid(guid), .. } if !stored.definition.references.is_empty() => {
                let context = self.context_of(*guid).await?;
                stored.definition.references = stored.definition.qualified_references(context.as_deref());
            }
            _ => {}
        }
        Ok(stored)
    }

    /// Returns the prefix of the subjects in a context that has this schema, or `None` if the default context has it.
    async fn context_of(&self, guid: Guid) -> Result<Option<String>> {
        let ids: Vec<ContextId> = RegistryCall::get(format!("/schemas/guids/{guid}/ids")).send(self).await?;
        let first = ids.into_iter().map(|id| id.context).min();
        Ok(first.filter(|context| context != DEFAULT_CONTEXT).map(|context| format!(":{context}:")))
    }

    /// Lists the versions that have this id, in the context of `subject`.
    pub async fn versions_with_id(&self, id: i32, subject: Option<&str>) -> Result<Vec<SubjectVersion>> {
        RegistryCall::get(format!("/schemas/ids/{id}/versions{}", subject_query(subject))).send(self).await
    }

    /// Adds a version, unless the subject has this schema already.
    pub async fn register_schema(&self, subject: &str, definition: &Definition, normalize: bool) -> Result<Registered> {
        // A user who may only write learns nothing of the other versions.
        let known = self.subject_versions(subject, false).await.unwrap_or_default();
        let target = format!("{}/versions?normalize={normalize}", subject_path(subject));
        let stored: Registration =
            RegistryCall::with_body("POST", target, &definition.request_body()).send(self).await?;
        let version = stored.version.map(|version| format!("version {version} of ")).unwrap_or_default();
        let id = stored.id.map(|id| format!(", with id {id}")).unwrap_or_default();
        let summary = match known.last() {
            Some(latest) if stored.version.is_some_and(|version| known.contains(&version)) => {
                format!("Nothing has changed. This is {version}{subject}{id}, and the latest version stays {latest}.")
            }
            _ => format!("Registered as {version}{subject}{id}."),
        };
        Ok(Registered { registration: Registration { subject: Some(subject.to_owned()), ..stored }, summary })
    }

    /// Checks a schema against one version, or else against those that the subject's level requires.
    pub async fn check_schema(
        &self,
        subject: &str,
        version: Option<i32>,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Verdict> {
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        let check = |is_verbose: bool| {
            let path = subject_path(subject);
            let target = format!("/compatibility{path}/versions{version}?verbose={is_verbose}&normalize={normalize}");
            RegistryCall::with_body("POST", target, &definition.request_body())
        };
        let verdict: Verdict = check(true).send(self).await?;
        // Only the short form tells an invalid schema from an incompatible one.
        let is_invalid = !verdict.is_compatible
            && check(false).send::<Verdict>(self).await.is_err_and(|error| error.kind == ErrorKind::Invalid);
        Ok(Verdict { is_invalid, ..verdict })
    }

    /// Deletes a subject, or one of its versions. A permanent deletion includes the soft one that must precede it.
    pub async fn delete_schemas(&self, subject: &str, version: Option<i32>, permanent: bool) -> Result<()> {
        let version = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
        let path = format!("{}{version}", subject_path(subject));
        match RegistryCall::delete(path.clone()).send::<IgnoredAny>(self).await {
            Err(error) if !permanent || error.kind != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if permanent {
            RegistryCall::delete(format!("{path}?permanent=true")).send::<IgnoredAny>(self).await?;
        }
        Ok(())
    }

    /// Returns the value that applies to the subject, or the registry's.
    pub async fn schema_setting(&self, setting: Setting, subject: Option<&str>) -> Result<Option<String>> {
        let call = RegistryCall::get(format!("{}?defaultToGlobal=true", setting.path(subject)));
        Ok(call.send::<SettingValue>(self).await?.value)
    }

    /// `force` allows the IMPORT mode where subjects exist.
    pub async fn set_schema_setting(
        &self,
        setting: Setting,
        subject: Option<&str>,
        value: &str,
        force: bool,
    ) -> Result<()> {
        let target = format!("{}?force={force}", setting.path(subject));
        let call = RegistryCall::with_body("PUT", target, &json!({ setting.name(): value }));
        call.send::<IgnoredAny>(self).await.map(drop)
    }

    /// Makes the subject follow the registry's setting, which it may do already.
    pub async fn unset_schema_setting(&self, setting: Setting, subject: &str) -> Result<()> {
        match RegistryCall::delete(setting.path(Some(subject))).send::<IgnoredAny>(self).await {
            Err(error) if error.kind != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}
