//! `goatq schema`: the subcommands, and those that list and show.

mod change;
mod compare;
mod settings;
mod source;

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use super::connect::ClientArgs;
use super::table::{Table, escape, optional};
use goatq_admin::Admin;
use goatq_admin::schemas::{Reference, SchemaId, Selector, StoredSchema, parse_id};

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects, or the versions of one.
    #[command(alias = "ls")]
    List(List),
    /// Print a schema.
    #[command(aliases = ["describe", "get"])]
    Show(Show),
    /// Add a schema to a subject, unless the subject has it already.
    #[command(alias = "create")]
    Register(change::Register),
    /// Check that a schema is compatible with a subject. The exit code is 7 if it is not.
    Check(compare::Check),
    /// Show the differences between two versions, or between a version and a file.
    Diff(compare::Diff),
    /// Delete a subject or one of its versions.
    #[command(alias = "rm")]
    Delete(change::Delete),
    /// Show or set the compatibility level of the registry or of a subject.
    Compatibility(settings::Compatibility),
    /// Show or set the mode of the registry or of a subject.
    Mode(settings::Mode),
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &SchemaCommand) -> anyhow::Result<ExitCode> {
    match command {
        SchemaCommand::List(command) => command.run(admin, args).await,
        SchemaCommand::Show(command) => command.run(admin, args).await,
        SchemaCommand::Register(command) => command.run(admin, args).await,
        SchemaCommand::Check(command) => command.run(admin, args).await,
        SchemaCommand::Diff(command) => command.run(admin, args).await,
        SchemaCommand::Delete(command) => command.run(admin, args).await,
        SchemaCommand::Compatibility(command) => command.run(admin, args).await,
        SchemaCommand::Mode(command) => command.run(admin, args).await,
    }
}

/// An empty subject, as from an unset variable, would address the whole registry.
pub(crate) fn subject_name() -> NonEmptyStringValueParser {
    NonEmptyStringValueParser::new()
}

pub(crate) fn version_number(text: &str) -> Result<i32, &'static str> {
    text.parse().ok().filter(|version| *version > 0).ok_or("expected a version number, from 1")
}

#[derive(Debug, Args)]
pub struct List {
    /// List the versions of this subject.
    #[arg(value_parser = subject_name())]
    subject: Option<String>,
    /// Include what is deleted, but not permanently.
    #[arg(long)]
    deleted: bool,
}

impl List {
    async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let Some(subject) = &self.subject else {
            let subjects = admin.subjects(self.deleted).await?;
            let mut table = Table::new(&["SUBJECT"]);
            subjects.iter().for_each(|subject| table.row(&[subject]));
            let hint = "No subjects. Create one with `goatq schema register SUBJECT FILE`.";
            return args.finish(&subjects, || table.or(hint));
        };
        let mut table = Table::new(&["VERSION", "ID", "TYPE", "GUID", "STATE"]);
        let mut versions = Vec::new();
        for version in admin.subject_versions(subject, self.deleted).await? {
            let selector = Selector::Version { subject: subject.clone(), version: Some(version) };
            let StoredSchema { registration, definition } = admin.schema(&selector).await?;
            let state = if registration.deleted { "deleted" } else { "active" };
            let id = optional(registration.id);
            let guid = optional(registration.guid.as_ref());
            table.row(&[&version, &id, &definition.schema_type, &guid, &state]);
            versions.push(registration);
        }
        args.finish(&versions, || table)
    }
}

#[derive(Debug, Args)]
pub struct Show {
    /// Name of the subject. With --id, it selects the context.
    #[arg(required_unless_present = "id", value_parser = subject_name())]
    subject: Option<String>,
    /// The subject's version [default: the latest]
    #[arg(long, short, value_name = "N", value_parser = version_number, conflicts_with = "id")]
    version: Option<i32>,
    /// The schema's id or GUID.
    #[arg(long, alias = "guid", value_parser = parse_id)]
    id: Option<SchemaId>,
    /// Print only the schema, as the registry stores it.
    #[arg(long)]
    raw: bool,
}

impl Show {
    async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let selector = match self.id {
            Some(id) => Selector::Id { id, subject: self.subject.clone() },
            None => Selector::Version { subject: self.subject.clone().unwrap_or_default(), version: self.version },
        };
        let stored = admin.schema(&selector).await?;
        args.finish(&stored, || match &stored.definition.schema {
            text if self.raw && io::stdout().is_terminal() => escape_lines(text),
            text if self.raw => text.clone(),
            _ => description(&stored),
        })
    }
}

fn description(StoredSchema { registration, definition }: &StoredSchema) -> String {
    let deleted = if registration.deleted { " (deleted)" } else { "" };
    let facts = [
        ("Subject", registration.subject.clone()),
        ("Version", registration.version.map(|version| format!("{version}{deleted}"))),
        ("Id", registration.id.map(|id| id.to_string())),
        ("GUID", registration.guid.clone()),
        ("Type", Some(definition.schema_type.to_string())),
        ("Metadata", definition.metadata.as_ref().map(ToString::to_string)),
        ("Rules", definition.rule_set.as_ref().map(ToString::to_string)),
    ];
    let references = definition
        .references
        .iter()
        .map(|Reference { name, subject, version }| ("Reference", Some(format!("{name}={subject}:{version}"))));
    let lines = facts.into_iter().chain(references).filter_map(|(label, value)| Some((label, escape(&value?))));
    let header: String = lines.map(|(label, value)| format!("{label:11}{value}\n")).collect();
    format!("{header}\n{}", escape_lines(&definition.pretty()))
}

fn escape_lines(text: &str) -> String {
    text.lines().map(escape).collect::<Vec<_>>().join("\n")
}
