//! `goatq schema register` and `delete`.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use super::compare::warn_if_unusable;
use super::source::Source;
use super::{subject_name, version_number};
use crate::connect::ClientArgs;
use crate::table::{count, escape};
use goatq_admin::{Admin, AdminError, ErrorKind};

#[derive(Debug, Args)]
pub struct Register {
    /// Name of the subject. Serializers use TOPIC-value and TOPIC-key by default.
    #[arg(value_parser = subject_name())]
    subject: String,
    /// The schema's file, or - for standard input.
    file: PathBuf,
    #[command(flatten)]
    source: Source,
}

impl Register {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let definition = self.source.read(&self.file)?;
        let registered = admin.register_schema(&self.subject, &definition, self.source.normalize).await?;
        warn_if_unusable(admin, &self.subject, &definition).await;
        args.finish(&registered.registration, || escape(&registered.summary))
    }
}

#[derive(Debug, Args)]
pub struct Delete {
    /// Name of the subject.
    #[arg(value_parser = subject_name())]
    subject: String,
    /// Delete only this version.
    #[arg(long, short, value_name = "N", value_parser = version_number)]
    version: Option<i32>,
    /// Also remove the schemas behind their ids, unless other subjects have them. Their records no longer decode.
    #[arg(long)]
    permanent: bool,
    /// Succeed if the subject or version does not exist.
    #[arg(long)]
    if_exists: bool,
}

impl Delete {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let subject = &self.subject;
        let versions = match admin.subject_versions(subject, self.permanent).await {
            Ok(all) => all.into_iter().filter(|version| self.version.is_none_or(|only| only == *version)).collect(),
            Err(error) if error.kind == ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let what = match self.version {
            Some(version) => format!("version {version} of subject {subject}"),
            None if versions.is_empty() => format!("subject {subject}"),
            None => format!("subject {subject} with {}", count(versions.len(), "version")),
        };
        let (status, text) = match (versions.is_empty(), self.permanent) {
            (true, _) if self.if_exists => ("absent", format!("There is no {what}.")),
            (true, _) => return Err(AdminError::new(ErrorKind::NotFound, format!("there is no {what}")).into()),
            (false, true) => {
                args.confirm(format!("Delete {what} permanently? Records that use it may no longer decode."))?;
                ("purged", format!("Deleted {what} permanently."))
            }
            (false, false) => {
                args.confirm(format!("Delete {what}?"))?;
                ("deleted", format!("Deleted {what}. Existing records still decode."))
            }
        };
        if !versions.is_empty() {
            admin.delete_schemas(subject, self.version, self.permanent).await?;
        }
        args.finish(&json!({ "name": subject, "status": status, "versions": versions }), || escape(&text))
    }
}
