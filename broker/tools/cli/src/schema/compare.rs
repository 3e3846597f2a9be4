//! `goatq schema check` and `diff`.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use goatq_schema::SchemaType;
use serde_json::json;

use super::source::Source;
use super::{subject_name, version_number};
use crate::connect::ClientArgs;
use crate::exit::RISKS_FOUND;
use crate::table::{escape, optional, wrap};
use goatq_admin::schemas::{Definition, Selector};
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_schema::diff::Line;

#[derive(Debug, Args)]
pub struct Check {
    /// Name of the subject.
    #[arg(value_parser = subject_name())]
    subject: String,
    /// The schema's file, or - for standard input.
    file: PathBuf,
    /// Check against this version [default: those that the subject's compatibility level requires]
    #[arg(long, short, value_name = "N", value_parser = version_number)]
    version: Option<i32>,
    #[command(flatten)]
    source: Source,
}

impl Check {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let subject = &self.subject;
        let definition = self.source.read(&self.file)?;
        let verdict = admin.check_schema(subject, self.version, &definition, self.source.normalize).await?;
        if !verdict.is_compatible {
            let reasons: String = verdict.reasons.iter().map(|reason| format!("- {}\n", wrap(reason, 2))).collect();
            let fault =
                if verdict.is_invalid { "invalid".to_owned() } else { format!("not compatible with {subject}") };
            args.print(&verdict, || format!("The schema is {}:\n{reasons}", escape(&fault)))?;
            return Ok(ExitCode::from(RISKS_FOUND));
        }
        warn_if_unusable(admin, subject, &definition).await;
        // A misspelled subject accepts every schema.
        if admin.subject_versions(subject, false).await.is_err_and(|error| error.kind == ErrorKind::NotFound) {
            eprintln!("warning: subject {} does not exist, so there was nothing to check against", escape(subject));
        }
        args.finish(&verdict, || format!("The schema is compatible with {}.", escape(subject)))
    }
}

/// The registry accepts the JSON schemas that Confluent's does, and cannot run a few of them.
pub(super) async fn warn_if_unusable(admin: &Admin, subject: &str, definition: &Definition) {
    if definition.schema_type != SchemaType::Json {
        return;
    }
    let warning = match admin.resolve_schema(definition, Some(subject)).await.map(|it| it.schema.check_usable()) {
        Ok(Ok(())) => return,
        Ok(Err(error)) => format!("--encode and payload validation will refuse every record, because {error}"),
        Err(error) => format!("cannot check whether the schema can validate records: {error}"),
    };
    eprintln!("warning: {}", escape(&warning));
}

#[derive(Debug, Args)]
pub struct Diff {
    /// Name of the subject.
    #[arg(value_parser = subject_name())]
    subject: String,
    /// Compare with this file, or with standard input for -.
    #[arg(conflicts_with = "to")]
    file: Option<PathBuf>,
    /// The old version [default: the one before the new version, or the latest for a file]
    #[arg(long, value_name = "N", value_parser = version_number)]
    from: Option<i32>,
    /// The new version [default: the latest]
    #[arg(long, value_name = "N", value_parser = version_number)]
    to: Option<i32>,
    #[command(flatten)]
    source: Source,
}

/// One of the two schemas.
struct Side {
    label: String,
    version: Option<i32>,
    definition: Definition,
}

impl Diff {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let (old, new) = match &self.file {
            Some(path) => {
                let old = self.stored(admin, self.from).await?;
                let new = self.file(admin, path, &old.definition).await?;
                (old, new)
            }
            None => {
                let new = self.stored(admin, self.to).await?;
                let from = match self.from {
                    Some(from) => from,
                    None => self.version_before(admin, &new).await?,
                };
                (self.stored(admin, Some(from)).await?, new)
            }
        };
        let hunks = old.definition.hunks(&new.definition);
        args.finish(&json!({ "from": old.version, "to": new.version, "hunks": hunks }), || text(&old, &new, &hunks))
    }

    async fn stored(&self, admin: &Admin, version: Option<i32>) -> anyhow::Result<Side> {
        let stored = admin.schema(&Selector::Version { subject: self.subject.clone(), version }).await?;
        let version = stored.registration.version;
        let label = format!("{} version {}", self.subject, optional(version));
        Ok(Side { label, version, definition: stored.definition })
    }

    async fn version_before(&self, admin: &Admin, new: &Side) -> anyhow::Result<i32> {
        let versions = admin.subject_versions(&self.subject, false).await?;
        let before = versions.into_iter().filter(|version| Some(*version) < new.version).max();
        let message = format!("no version precedes {}; pass --from or a file", new.label);
        Ok(before.ok_or(AdminError::new(ErrorKind::NotFound, message))?)
    }

    /// Prints the file as the registry would, so that layout and comments make no difference. A file has no references,
    /// metadata or rules of its own, so it takes those of the old version.
    async fn file(&self, admin: &Admin, path: &Path, old: &Definition) -> anyhow::Result<Side> {
        let Definition { schema_type, schema, references, .. } = self.source.read(path)?;
        let references = if references.is_empty() { old.references.clone() } else { references };
        let mut definition = Definition { schema_type, schema, references, ..old.clone() };
        let parsed = admin.resolve_schema(&definition, Some(&self.subject)).await?.schema;
        definition.schema = if self.source.normalize { parsed.normalize()? } else { parsed.print() };
        Ok(Side { label: path.display().to_string(), version: None, definition })
    }
}

fn text(old: &Side, new: &Side, hunks: &[Vec<Line>]) -> String {
    let old = escape(&old.label);
    let new = escape(&new.label);
    if hunks.is_empty() {
        return format!("No differences between {old} and {new}.");
    }
    let mut text = format!("--- {old}\n+++ {new}\n");
    for hunk in hunks {
        text += "@@\n";
        text.extend(hunk.iter().map(|line| format!("{}{}\n", line.sign(), escape(&line.text))));
    }
    text
}
