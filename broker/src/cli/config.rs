//! `goatq config check` and `goatq config explain`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::bail;
use goatq_config::describe::documentation;
use goatq_config::key::{Key, Kind, Scope, Status, Valid};
use goatq_config::settings::unknown::ZOOKEEPER;
use goatq_config::validator::CLUSTER_WIDE_ONLY;
use goatq_config::{overrides, table};

use super::SettingsArgs;
use super::load::{Loaded, diagnose, reject};
use crate::server::assembly::dry_run;

/// Validates the configuration and prints its errors or its settings.
pub(super) fn check(file: Option<PathBuf>, offline: bool, mut args: SettingsArgs) -> anyhow::Result<ExitCode> {
    args.config = file.or(args.config);
    let (Loaded { settings, warnings, .. }, errors) =
        diagnose(&args, |live| if offline { Vec::new() } else { dry_run(live) })?;
    // Warnings would bury the one message that matters to a configuration for ZooKeeper mode.
    if errors.iter().all(|error| error.key != ZOOKEEPER) {
        warnings.iter().for_each(|warning| println!("warning: {warning}"));
    }
    reject(errors)?;
    let mut all = BTreeMap::from_iter(settings.overrides());
    for (name, setting) in settings.all() {
        all.insert(name, setting);
    }
    for (name, setting) in &all {
        let is_password = overrides::definition(name).is_some_and(|key| key.kind == Kind::Password);
        let value = if is_password || settings.references.is_resolved(name) { "[hidden]" } else { &setting.value };
        println!("{name} = {value}  ({})", setting.origin);
    }
    println!("ok: {} keys set, the rest are defaults", all.len());
    Ok(ExitCode::SUCCESS)
}

/// Explains one key, or lists all.
pub(super) fn explain(name: Option<&str>) -> anyhow::Result<ExitCode> {
    let Some(name) = name else {
        list();
        return Ok(ExitCode::SUCCESS);
    };
    let broker = table::broker_key(name);
    let topic = table::topic_key(name);
    let group = table::group_key(name);
    if let Some(key) = broker {
        print_key("broker", key);
        println!("  changes:   {}", update_mode(key));
        let others: Vec<_> = table::broker_synonyms(key.name).into_iter().filter(|other| *other != name).collect();
        if !others.is_empty() {
            println!("  see also:  {}", others.join(", "));
        }
    }
    if let Some(key) = topic {
        print_key("topic", key);
        let brokers: Vec<_> = table::topic_synonyms(name).iter().map(|(synonym, _)| *synonym).collect();
        if !brokers.is_empty() {
            println!("  default:   from the broker's {}", brokers.join(", "));
        }
    }
    if let Some(key) = group {
        print_key("group", key);
        if let Some(bounds) = table::group_bounds(name) {
            println!("  default:   from the broker's {}", bounds.default);
        }
    }
    if broker.is_none() && topic.is_none() && group.is_none() {
        let known = table::broker_keys().chain(table::topic_keys()).chain(table::group_keys()).map(|key| key.name);
        match (table::former_key(name), table::nearest(name, known)) {
            (Some(advice), _) => bail!("{name} is not supported. {advice}"),
            (None, Some(nearest)) => bail!("{name} is not a known config key; did you mean {nearest}?"),
            (None, None) => bail!("{name} is not a known config key"),
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn update_mode(key: &Key) -> &'static str {
    match key.scope {
        Scope::ReadOnly => "read-only (requires a restart)",
        Scope::Cluster if CLUSTER_WIDE_ONLY.contains(&key.name) => "dynamic, cluster-wide only",
        Scope::Cluster => "dynamic, per broker or cluster-wide",
    }
}

fn valid_values(key: &Key) -> String {
    match key.valid {
        Valid::Any => "any".to_owned(),
        Valid::AtLeast(low) => format!("{low} or more"),
        Valid::Between(low, high) => format!("{low} to {high}"),
        Valid::Ratio(low, high) => format!("{low} to {high}"),
        Valid::OneOf(texts) | Valid::OneOfIgnoringCase(texts) => {
            Vec::from_iter(texts.iter().map(|text| if text.is_empty() { "empty" } else { *text })).join(", ")
        }
        Valid::ListOf(texts) | Valid::AnyOf(texts) => format!("a list of: {}", texts.join(", ")),
        Valid::GzipLevel => "1 to 9, or -1".to_owned(),
        Valid::ThrottledReplicas => "partition:broker pairs, or *".to_owned(),
        Valid::ShareStart => "latest, earliest or by_duration:PnDTnHnMn.nS".to_owned(),
    }
}

fn default_text(key: &Key) -> &'static str {
    match table::automatic_default(key.name).or(key.default) {
        None => "not set",
        Some("") => "empty",
        Some(text) => text,
    }
}

fn print_key(kind: &str, key: &Key) {
    println!("{} ({kind}, {})", key.name, key.kind.name().to_ascii_lowercase());
    println!("  {}", documentation(key));
    println!("  default:   {}", default_text(key));
    println!("  values:    {}", valid_values(key));
}

fn list() {
    let tables = [
        ("Broker", table::broker_keys().collect::<Vec<_>>()),
        ("Topic", table::topic_keys().collect::<Vec<_>>()),
        ("Group", table::group_keys().collect::<Vec<_>>()),
    ];
    for (title, keys) in tables {
        println!("{title} keys:");
        for key in keys.into_iter().filter(|key| key.status == Status::Honoured) {
            println!("  {:<48} {}", key.name, default_text(key));
        }
    }
    println!("Other Kafka keys are recognized but ignored or rejected; run `goatq config explain KEY` to see why.");
}

/// Prints the tables of `docs/reference/config.md`.
pub(super) fn print_markdown() {
    print_markdown_section(
        "Broker",
        table::broker_subjects().iter().map(|(title, keys)| (Some(*title), keys.iter())),
        "Changes by",
        |key| match key.scope {
            Scope::ReadOnly => "restart".to_owned(),
            Scope::Cluster => update_mode(key).to_owned(),
        },
    );
    print_markdown_section("Topic", [(None, table::topic_keys())], "Inherits from", |key| {
        code_list(table::topic_synonyms(key.name).iter().map(|(synonym, _)| *synonym))
    });
    print_markdown_section("Group", [(None, table::group_keys())], "Inherits from", |key| {
        code_list(table::group_bounds(key.name).map(|bounds| bounds.default))
    });
}

/// Prints the keys of one resource type. `extra_cell` fills the column titled `extra_column`.
fn print_markdown_section(
    resource: &str,
    subjects: impl IntoIterator<Item = (Option<&'static str>, impl Iterator<Item = &'static Key>)>,
    extra_column: &str,
    extra_cell: impl Fn(&Key) -> String,
) {
    println!("\n## {resource} configs");
    let mut unused: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (title, keys) in subjects {
        if let Some(title) = title {
            println!("\n### {title}");
        }
        println!(
            "\n| Name | Type | Default | Valid values | {extra_column} | Description |\n|---|---|---|---|---|---|"
        );
        for key in keys {
            let description = escape_markdown(&documentation(key));
            if key.status != Status::Honoured {
                unused.entry(description).or_default().push(key.name);
                continue;
            }
            let default = match (table::automatic_default(key.name), key.default) {
                (Some(rule), _) => rule.to_owned(),
                (_, None) => "not set".to_owned(),
                (_, Some("")) => "empty".to_owned(),
                (_, Some(value)) => format!("`{value}`"),
            };
            let kind = key.kind.name().to_ascii_lowercase();
            let values =
                if matches!(key.valid, Valid::Any) { String::new() } else { escape_markdown(&valid_values(key)) };
            println!("| `{}` | {kind} | {default} | {values} | {} | {description} |", key.name, extra_cell(key));
        }
    }
    if !unused.is_empty() {
        println!("\n### {resource} configs that are ignored or unsupported\n\n| Names | Reason |\n|---|---|");
    }
    for (reason, mut names) in unused {
        names.sort_unstable();
        println!("| {} | {reason} |", code_list(names));
    }
}

fn code_list<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    names.into_iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ")
}

/// Escapes text for a table cell, keeping its code spans.
fn escape_markdown(text: &str) -> String {
    let mut escaped = String::new();
    let mut in_code = false;
    for character in text.chars() {
        in_code ^= character == '`';
        if character == '|' || (!in_code && "*<[".contains(character)) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
