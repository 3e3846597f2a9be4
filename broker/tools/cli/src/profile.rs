//! `goatq profile`: named client properties, one file per cluster in the user's config directory.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::Subcommand;
use goatq_admin::{AdminError, ErrorKind};
use goatq_security::{Properties, providers};
use goatq_text::properties;
use serde_json::json;

use crate::connect::properties::parse_file;
use crate::connect::{ClientArgs, SERVERS, overruling_variable, variable};
use crate::exit::usage;
use crate::parse;
use crate::table::{Table, optional};

const EXTENSION: &str = "properties";
/// Holds the name of the default profile.
const DEFAULT_FILE: &str = "default";
/// `show` hides all other values, except the paths of files.
const PUBLIC_KEYS: [&str; 6] =
    [SERVERS, "client.id", "security.protocol", "sasl.mechanism", "sasl.username", "ssl.truststore.type"];

#[derive(Debug, Subcommand)]
pub enum ProfileCommand {
    /// Save the cluster that -b, --command-config and -X describe.
    Create {
        name: String,
        /// Replace a profile of that name.
        #[arg(long)]
        update: bool,
    },
    /// List the profiles.
    #[command(alias = "ls")]
    List,
    /// Show a profile's properties, without its secrets.
    #[command(alias = "describe")]
    Show { name: String },
    /// Make a profile the default of commands that name no cluster.
    Use {
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Have no default profile.
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile.
    #[command(alias = "rm")]
    Delete { name: String },
}

fn directory() -> anyhow::Result<PathBuf> {
    let in_home = || Some(Path::new(&variable("HOME")?).join(".config"));
    let base = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(in_home);
    Ok(base.context("profiles need HOME or XDG_CONFIG_HOME")?.join("goatq/profiles"))
}

fn path(name: &str) -> anyhow::Result<PathBuf> {
    let is_allowed = |character: char| character.is_alphanumeric() || "._-".contains(character);
    if name.is_empty() || name.len() > 100 || name.starts_with('.') || !name.chars().all(is_allowed) {
        return Err(usage(
            "a profile's name has up to 100 letters, digits, dots, dashes and underscores, and no dot first",
        ));
    }
    Ok(directory()?.join(format!("{name}.{EXTENSION}")))
}

pub(crate) fn existing_path(name: &str) -> anyhow::Result<PathBuf> {
    let message = || format!("there is no profile {name}; `goatq profile list` shows the saved ones");
    Ok(Some(path(name)?).filter(|path| path.exists()).ok_or_else(|| AdminError::new(ErrorKind::NotFound, message()))?)
}

/// A user who cannot enter the directory has no default, as a service account with another user's HOME.
pub(crate) fn default_name() -> anyhow::Result<Option<String>> {
    let Some(path) = directory().ok().map(|dir| dir.join(DEFAULT_FILE)).filter(|path| path.exists()) else {
        return Ok(None);
    };
    let name = fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty()))
}

/// Returns the name and the brokers of the default profile, if it can be read.
pub(crate) fn default_servers() -> Option<(String, String)> {
    let name = default_name().ok()??;
    let servers = read(&name).ok()?.remove(SERVERS)?;
    Some((name, servers))
}

fn read(name: &str) -> anyhow::Result<Properties> {
    let path = existing_path(name)?;
    let parse = || parse_file(&providers::read_file(&path)?);
    parse().with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces a file in one step, with one that only the user can read.
#[expect(clippy::disallowed_methods, reason = "profiles are not part of a log directory")]
fn write(path: &Path, content: &str) -> anyhow::Result<()> {
    let temporary = path.with_extension(format!("tmp{}", std::process::id()));
    let replace = || {
        DirBuilder::new().mode(0o700).recursive(true).create(path.parent().unwrap_or(path))?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        file.write_all(content.as_bytes()).and_then(|()| file.sync_all())?;
        fs::rename(&temporary, path)
    };
    replace().with_context(|| format!("cannot write {}", path.display()))
}

fn set_default(name: Option<&str>) -> anyhow::Result<()> {
    write(&directory()?.join(DEFAULT_FILE), name.unwrap_or_default())
}

pub fn run(args: &ClientArgs, command: &ProfileCommand) -> anyhow::Result<ExitCode> {
    match command {
        ProfileCommand::Create { name, update } => create(args, name, *update),
        ProfileCommand::List => list(args),
        ProfileCommand::Show { name } => show(args, name),
        ProfileCommand::Use { name, .. } => {
            name.as_deref().map(existing_path).transpose()?;
            set_default(name.as_deref())?;
            let overruling = name.as_deref().and_then(overruling_variable);
            if let Some(variable) = overruling {
                eprintln!("goatq: warning: {variable} overrules the default profile; run `unset {variable}`");
            }
            let text = name.as_ref().map(|name| match overruling {
                Some(_) => format!("Profile {name} is the default, but commands in this shell do not use it."),
                None => format!("Commands now use profile {name}."),
            });
            args.finish(&json!({ "default": name }), || text.unwrap_or("No profile is the default.".to_owned()))
        }
        ProfileCommand::Delete { name } => delete(args, name),
    }
}

fn create(args: &ClientArgs, name: &str, update: bool) -> anyhow::Result<ExitCode> {
    let path = path(name)?;
    let all = args.profile_properties()?;
    if path.exists() && !update {
        let message = format!("profile {name} already exists; pass --update to replace it");
        return Err(AdminError::new(ErrorKind::AlreadyExists, message).into());
    }
    let servers = all.get(SERVERS).ok_or_else(|| usage("name the cluster's brokers with -b HOST:PORT"))?;
    if !servers.contains("${") {
        parse::addresses(servers).map_err(usage)?;
    }
    let mut content = String::new();
    for (key, value) in &all {
        // The profile must work in any directory.
        let is_path = key.ends_with(".location") && Path::new(value).exists();
        let value = if is_path { std::path::absolute(value)?.display().to_string() } else { value.clone() };
        content += &format!("{}={}\n", properties::escape(key), properties::escape(&value));
    }
    write(&path, &content)?;
    let text = format!("Saved profile {name}. Pass --profile {name}, or run `goatq profile use {name}`.");
    args.finish(&json!({ "name": name, "status": "saved", "path": path }), || text)
}

fn list(args: &ClientArgs) -> anyhow::Result<ExitCode> {
    let entries = match fs::read_dir(directory()?) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?.collect::<io::Result<_>>()?,
    };
    let files =
        entries.iter().map(fs::DirEntry::path).filter(|path| path.extension().is_some_and(|it| it == EXTENSION));
    let mut names = Vec::from_iter(files.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())));
    names.sort();
    let default = default_name()?;
    let mut table = Table::new(&["PROFILE", "BROKERS", "DEFAULT"]);
    let mut rows = Vec::new();
    for name in names {
        let servers = read(&name)?.remove(SERVERS);
        let is_default = default.as_ref() == Some(&name);
        table.row(&[&name, &optional(servers.as_ref()), &optional(is_default.then_some("yes"))]);
        rows.push(json!({ "name": name, "bootstrap_servers": servers, "default": is_default }));
    }
    args.finish(&rows, || table.or("No profiles. Save one with `goatq profile create NAME -b HOST:PORT`."))
}

fn show(args: &ClientArgs, name: &str) -> anyhow::Result<ExitCode> {
    let is_public = |key: &str| PUBLIC_KEYS.contains(&key) || key.ends_with(".location");
    let shown = read(name)?.into_iter().map(|(key, value)| (is_public(&key).then_some(value), key));
    let shown: BTreeMap<_, _> = shown.map(|(value, key)| (key, value)).collect();
    let mut table = Table::new(&["PROPERTY", "VALUE"]);
    shown.iter().for_each(|(key, value)| table.row(&[key, &value.as_deref().unwrap_or("(hidden)")]));
    let path = path(name)?;
    args.finish(&json!({ "name": name, "path": path, "properties": shown }), || {
        format!("{}\n\n{table}", path.display())
    })
}

#[expect(clippy::disallowed_methods, reason = "profiles are not part of a log directory")]
fn delete(args: &ClientArgs, name: &str) -> anyhow::Result<ExitCode> {
    let path = existing_path(name)?;
    if !args.yes {
        crate::prompt::confirm(&format!("Delete profile {name} with its credentials?"))?;
    }
    if default_name()?.as_deref() == Some(name) {
        set_default(None)?;
    }
    fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
    args.finish(&json!({ "name": name, "status": "deleted" }), || format!("Deleted profile {name}."))
}
