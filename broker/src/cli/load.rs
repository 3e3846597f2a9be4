//! Loads and validates a node's settings, in the same way for every command.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use goatq_config::check::list_items;
use goatq_config::machine::Machine;
use goatq_config::settings::sources::{Sources, mounted_file};
use goatq_config::settings::{ConfigErrors, Entry, Origin, Problem, properties, yaml};
use goatq_config::{LiveConfig, Settings};
use goatq_security::providers;

use super::SettingsArgs;

/// Settings, and any warnings about them.
#[derive(Debug)]
pub(super) struct Loaded {
    pub(super) settings: Settings,
    pub(super) warnings: Vec<Problem>,
    /// The file that was read, if there was one.
    pub(super) file: Option<PathBuf>,
}

/// Reads a configuration file, and adds the errors of single lines to `errors`.
fn read_file(path: &Path, errors: &mut Vec<Problem>) -> anyhow::Result<Vec<Entry>> {
    let text = goatq_text::properties::decode(&providers::read_file(path)?)?;
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    if extension == "yaml" || extension == "yml" {
        return Ok(yaml::parse(&text, path)?);
    }
    errors.extend(properties::invalid_escapes(&text, path));
    Ok(properties::parse(&text, path))
}

fn set_entry(pair: &str) -> anyhow::Result<Entry> {
    let (name, value) = pair.split_once('=').ok_or_else(|| anyhow!("--set {pair}: expected KEY=VALUE"))?;
    let name = name.trim().to_owned();
    let value = value.trim().to_owned();
    Ok(Entry { name, value, origin: Origin::CommandLine })
}

/// Loads settings from the config file, the environment and the command line. The error lists every problem.
pub(super) fn load(args: &SettingsArgs) -> anyhow::Result<Loaded> {
    let (loaded, errors) = diagnose(args, |_| Vec::new())?;
    reject(errors).map(|()| loaded)
}

/// Fails if there are errors.
pub(super) fn reject(errors: Vec<Problem>) -> anyhow::Result<()> {
    if errors.is_empty() { Ok(()) } else { Err(ConfigErrors(errors)).context("invalid configuration") }
}

/// Returns the valid settings and all errors, including those that `check` finds.
pub(super) fn diagnose(
    args: &SettingsArgs,
    check: impl FnOnce(LiveConfig) -> Vec<Problem>,
) -> anyhow::Result<(Loaded, Vec<Problem>)> {
    let image_root = args.image_defaults.as_deref();
    let file = args.config.clone().or_else(|| std::env::var_os("GOATQ_CONFIG").map(PathBuf::from));
    let file = file.or_else(|| mounted_file(image_root?));
    let mut errors = Vec::new();
    let entries = match &file {
        Some(path) => read_file(path, &mut errors).with_context(|| format!("configuration file {}", path.display()))?,
        None => Vec::new(),
    };
    let decode = |text: std::ffi::OsString| goatq_text::properties::decode_variable(text.as_bytes());
    let variables = std::env::vars_os().map(|(name, value)| (decode(name), decode(value))).collect();
    let command_line = args.set.iter().map(|pair| set_entry(pair)).collect::<anyhow::Result<_>>()?;
    let sources = Sources::merge(entries, variables, command_line, image_root);
    errors.extend(sources.errors);
    let settings = Settings::collect(sources.entries, &mut errors);
    let mut warnings = [&sources.warnings, settings.warnings()].concat();
    if let Some(config) = LiveConfig::diagnose(settings.clone(), Machine::detect(), &mut errors) {
        warnings.extend(config.inter_node_warnings());
        warnings.extend(config.http_warnings());
        errors.extend(check(config));
    }
    warnings.extend(even_quorum(&settings));
    Ok((Loaded { settings, warnings, file }, errors))
}

fn even_quorum(settings: &Settings) -> Option<Problem> {
    let key = "controller.quorum.voters";
    let count = list_items(settings.get(key)?).count();
    let what = format!("{count} voters survive no more failures than {}; prefer an odd number", count.checked_sub(1)?);
    count.is_multiple_of(2).then(|| Problem { key: key.to_owned(), origin: settings.origin(key).cloned(), what })
}
