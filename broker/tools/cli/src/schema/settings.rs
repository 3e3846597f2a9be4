//! `goatq schema compatibility` and `mode`.

use std::convert::Infallible;
use std::process::ExitCode;

use clap::Args;
use serde_json::json;

use super::subject_name;
use crate::connect::ClientArgs;
use crate::table::{escape, optional};
use goatq_admin::Admin;
use goatq_admin::schemas::Setting;

#[derive(Debug, Args)]
struct Scope {
    /// Name of the subject [default: the whole registry]
    #[arg(value_parser = subject_name())]
    subject: Option<String>,
    /// Delete the subject's own mode, or its whole config with the level. The registry's then applies.
    #[arg(long, requires = "subject", conflicts_with = "set")]
    unset: bool,
}

#[derive(Debug, Args)]
pub struct Compatibility {
    #[command(flatten)]
    scope: Scope,
    /// backward, forward or full, each also with -transitive; or none.
    #[arg(long, value_name = "LEVEL", value_parser = constant)]
    set: Option<String>,
}

#[derive(Debug, Args)]
pub struct Mode {
    #[command(flatten)]
    scope: Scope,
    /// readwrite, readonly, readonly-override or import.
    #[arg(long, value_name = "MODE", value_parser = constant)]
    set: Option<String>,
    /// Enter the import mode although schemas exist. Without this, the registry deletes soft-deleted ones for good.
    #[arg(long, requires = "set")]
    force: bool,
}

/// Spells a value as the registry does. The registry checks it.
fn constant(text: &str) -> Result<String, Infallible> {
    Ok(text.to_ascii_uppercase().replace('-', "_"))
}

impl Compatibility {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        self.scope.run(admin, args, Setting::Compatibility, self.set.as_deref(), false).await
    }
}

impl Mode {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        if self.set.as_deref() == Some("IMPORT") && !self.force && self.scope.has_only_deleted(admin).await? {
            args.confirm(
                "The import mode permanently deletes the soft-deleted schemas; --force keeps them. Continue?",
            )?;
        }
        self.scope.run(admin, args, Setting::Mode, self.set.as_deref(), self.force).await
    }
}

impl Scope {
    /// Returns whether it has schemas, all of which are soft-deleted.
    async fn has_only_deleted(&self, admin: &Admin) -> anyhow::Result<bool> {
        // An empty prefix selects the default context, and `:.NAME:` another one.
        let scope = self.subject.as_deref().unwrap_or_default();
        let is_context = scope.is_empty() || scope.ends_with(':');
        let covers = |subject: &String| match is_context {
            true => subject.starts_with(scope) && subject.starts_with(":.") != scope.is_empty(),
            false => subject == scope,
        };
        Ok(admin.subjects(true).await?.iter().any(covers) && !admin.subjects(false).await?.iter().any(covers))
    }

    /// Makes the change, if there is one, and prints the value that applies.
    async fn run(
        &self,
        admin: &Admin,
        args: &ClientArgs,
        setting: Setting,
        new_value: Option<&str>,
        force: bool,
    ) -> anyhow::Result<ExitCode> {
        let subject = self.subject.as_deref();
        if let Some(value) = new_value {
            admin.set_schema_setting(setting, subject, value, force).await?;
        } else if let Some(subject) = subject.filter(|_| self.unset) {
            admin.unset_schema_setting(setting, subject).await?;
        }
        let value = admin.schema_setting(setting, subject).await?;
        args.finish(&json!({ "subject": subject, setting.name(): value }), || escape(&optional(value.as_ref())))
    }
}
