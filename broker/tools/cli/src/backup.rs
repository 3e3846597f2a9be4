//! `goatq backup`: copies a cluster to an object store, and restores it.

pub(crate) mod compare;

use std::process::ExitCode;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{ArgGroup, Args, Subcommand};
use goatq_objects::{Bucket, StoreSettings};
use goatq_runtime::clock::{Clock, SystemClock};
use goatq_runtime::re2::{Alphabet, Pattern};

use super::connect::{ClientArgs, block_on};
use super::exit::{success_if, usage};
use super::parse;
use super::progress::Progress;
use super::table::{Table, count, escape, size};
use goatq_admin::{Admin, AdminError, ErrorKind};
use goatq_backup::create::{CreateOptions, create_backup};
use goatq_backup::prune::{PruneOptions, SWEEP_LIMIT};
use goatq_backup::repository::Repository;
use goatq_backup::restore::{RestoreOptions, restore_backup};
use goatq_backup::{Meter, Part, Selection};

#[derive(Debug, Args)]
pub struct Backup {
    #[command(subcommand)]
    command: BackupCommand,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Back up a running cluster. Copies only what the last backup lacks, and continues an interrupted one.
    Create(CreateArgs),
    /// List the backups in a location.
    List {
        #[command(flatten)]
        source: SourceArgs,
        /// List only the backups that have this topic.
        #[arg(long)]
        topic: Option<String>,
    },
    /// Read a backup and check all its checksums. Exits with 1 if an object is missing or corrupt.
    Verify {
        #[command(flatten)]
        source: SourceArgs,
        /// The backup [default: the newest].
        #[arg(long, value_name = "ID")]
        backup: Option<String>,
        /// Verify every backup of the cluster.
        #[arg(long, conflicts_with = "backup")]
        all: bool,
    },
    /// Restore a cluster, or with --topics only topics and their group offsets. Continues an interrupted restore.
    Restore(RestoreArgs),
    /// Delete old backups and the objects that only they need. The newest backup always stays.
    Prune(PruneArgs),
}

#[derive(Debug, Args)]
struct StoreArgs {
    /// A directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    location: String,
    /// An option of the store, such as endpoint or region. AWS_*, GOOGLE_* and AZURE_* variables work too.
    #[arg(long, short = 'o', value_name = "KEY=VALUE")]
    store_option: Vec<String>,
    /// How many partitions or objects to work on at once.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = RangedU64ValueParser::<usize>::from(1..=64))]
    parallel: usize,
}

#[derive(Debug, Args)]
struct SourceArgs {
    #[command(flatten)]
    store: StoreArgs,
    /// The cluster that was backed up, if the location has backups of several.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: Option<String>,
}

#[derive(Debug, Args)]
struct SelectionArgs {
    /// Only these topics: names or regular expressions, separated by commas.
    #[arg(long, visible_alias = "topic", value_name = "PATTERNS")]
    topics: Vec<String>,
    /// Topics to leave out.
    #[arg(long, value_name = "PATTERNS")]
    exclude_topics: Vec<String>,
    /// Other things to leave out. Topics always have their configs.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    skip: Vec<Part>,
}

#[derive(Debug, Args)]
struct CreateArgs {
    #[command(flatten)]
    store: StoreArgs,
    #[command(flatten)]
    selection: SelectionArgs,
    /// Copy everything again, and share no object with earlier backups.
    #[arg(long)]
    full: bool,
}

#[derive(Debug, Args)]
struct RestoreArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// The backup [default: the newest, or the first after --at].
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore as of a time, such as 2030-01-31T12:00:00Z or @UNIX_TIME. Without a zone, it is in UTC.
    #[arg(long, value_name = "TIME", value_parser = parse::instant_ms)]
    at: Option<i64>,
    #[command(flatten)]
    selection: SelectionArgs,
    /// A new name for the one topic that --topics selects. It gets the DENY rules of the old name.
    #[arg(long, value_name = "NAME", requires = "topics")]
    rename_to: Option<String>,
    /// Replicas per partition [default: as in the backup, adjusted to this cluster].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Override a config of every restored topic.
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse::config)]
    config: Vec<(String, String)>,
    /// Also restore these with only some topics, or into a cluster that is in use: users, acls, quotas, configs or
    /// guardrails.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    include: Vec<Part>,
    /// With --at, take from the backup before that time the records that were deleted before the next one.
    #[arg(long, requires = "at")]
    include_deleted: bool,
    /// With --at, restore even if the backups lack some of what the cluster had at that time.
    #[arg(long, requires = "at")]
    allow_gaps: bool,
    /// Keep each topic's retention, even if it deletes restored records at once.
    #[arg(long)]
    apply_retention: bool,
    /// Restore topics even if their schema ids mean other schemas in this cluster's registry.
    #[arg(long)]
    allow_schema_conflicts: bool,
    /// Check that the topics can be created, show the changes of access and the warnings, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("rule").required(true).multiple(true))]
struct PruneArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Keep this many of the newest backups.
    #[arg(long, value_name = "N", group = "rule")]
    keep: Option<usize>,
    /// Keep the backups of this period, such as 30d.
    #[arg(long, value_name = "DURATION", group = "rule", value_parser = parse::duration)]
    keep_within: Option<Duration>,
    /// Stop protecting this backup of data that the cluster has lost, and those before it.
    #[arg(long, value_name = "ID")]
    release: Vec<String>,
    /// Even in a large location, look for objects that interrupted commands have left.
    #[arg(long)]
    sweep: bool,
    /// Show what would be deleted.
    #[arg(long)]
    dry_run: bool,
}

fn not_found(message: String) -> anyhow::Error {
    AdminError::new(ErrorKind::NotFound, message).into()
}

impl StoreArgs {
    fn settings(&self, client: &ClientArgs) -> anyhow::Result<StoreSettings> {
        // Parsed here because clap's error would repeat the value, which may be a secret.
        let options: Result<Vec<_>, _> = self.store_option.iter().map(|pair| parse::key_value(pair)).collect();
        let options = options.map_err(|_| usage("--store-option takes KEY=VALUE"))?;
        Ok(StoreSettings::new(&self.location, options)
            .map_err(|error| usage(error.to_string()))?
            .with_retry(client.retry()))
    }
}

impl SourceArgs {
    async fn repositories(&self, client: &ClientArgs) -> anyhow::Result<Vec<Repository>> {
        let settings = self.store.settings(client)?;
        if settings.directory().is_some_and(|path| !path.is_dir()) {
            return Err(not_found(format!("{settings} is not a directory")));
        }
        Ok(Repository::discover(&Bucket::open(&settings)?, self.cluster_id.as_deref()).await?)
    }

    /// Returns the only repository, or the one that has `backup`.
    async fn repository(&self, client: &ClientArgs, backup: Option<&str>) -> anyhow::Result<Repository> {
        let mut found = self.repositories(client).await?;
        let location = &self.store.location;
        found.retain(|repository| backup.is_none_or(|id| repository.backups.contains_key(id)));
        if found.len() > 1 {
            let ids = found.iter().map(|repository| repository.cluster_id.as_str()).collect::<Vec<_>>().join(", ");
            return Err(usage(format!("{location} has backups of clusters {ids}; choose one with --cluster-id")));
        }
        found.pop().ok_or_else(|| not_found(format!("{location} has no such backup; see `goatq backup list`")))
    }
}

impl SelectionArgs {
    fn compile(&self) -> anyhow::Result<Selection> {
        let compile = |lists: &[String]| -> anyhow::Result<Vec<_>> {
            let patterns = lists.iter().flat_map(|list| parse::patterns(list)).map(|text| {
                let pattern = Pattern::new(text, Alphabet::Unicode);
                Ok((text.to_owned(), pattern.map_err(|error| usage(format!("invalid pattern {text}: {error}")))?))
            });
            patterns.collect()
        };
        let topics = compile(&self.topics)?;
        let excluded_topics = compile(&self.exclude_topics)?;
        Ok(Selection { topics, excluded_topics, skipped: self.skip.clone() })
    }
}

pub fn run(Backup { command, client }: &Backup) -> anyhow::Result<ExitCode> {
    match command {
        BackupCommand::Create(arguments) => client.run(async |admin| create(admin, client, arguments).await),
        BackupCommand::Restore(arguments) => client.run(async |admin| restore(admin, client, arguments).await),
        BackupCommand::List { source, topic } => block_on(list(client, source, topic.as_ref())),
        BackupCommand::Verify { source, backup, all } => block_on(verify(client, source, backup.as_deref(), *all)),
        BackupCommand::Prune(arguments) => block_on(prune(client, arguments)),
    }
}

async fn with_progress<T>(activity: &str, work: impl AsyncFnOnce(&Meter) -> T) -> T {
    let meter = Meter::default();
    let text = || {
        let percent = (meter.done.get().saturating_mul(100) / meter.total.get().max(1)).min(100);
        format!("{activity}: {percent}%, {}", size(meter.bytes.get()))
    };
    Progress::following(text, work(&meter)).await
}

fn with_lines(first: String, label: &str, lines: &[String]) -> String {
    lines.iter().fold(first, |text, line| text + &format!("\n{label}: {}", escape(line)))
}

async fn create(admin: &Admin, client: &ClientArgs, arguments: &CreateArgs) -> anyhow::Result<ExitCode> {
    let CreateArgs { store, selection, full } = arguments;
    let selection = selection.compile()?;
    let settings = store.settings(client)?;
    let location = settings.to_string();
    let options = CreateOptions { selection, full: *full, parallel: store.parallel, location, planted: None };
    let bucket = Bucket::open(&settings)?;
    let created =
        with_progress("backing up", async |meter| create_backup(admin, &bucket, &options, meter).await).await?;
    client.finish(&created, || {
        let backup = &created.backup;
        let copied = size(created.copied_bytes);
        let topics = count(backup.topics.len(), "topic");
        let text = format!("Created backup {} of {topics} ({}); copied {copied}.", backup.id, size(backup.bytes));
        with_lines(text, "Warning", &created.warnings)
    })
}

async fn restore(admin: &Admin, client: &ClientArgs, arguments: &RestoreArgs) -> anyhow::Result<ExitCode> {
    if !arguments.dry_run {
        client.check_target()?;
    }
    let options = RestoreOptions {
        selection: arguments.selection.compile()?,
        included: arguments.include.clone(),
        backup: arguments.backup.clone(),
        at_ms: arguments.at,
        rename_to: arguments.rename_to.clone(),
        replication_factor: arguments.replication_factor,
        configs: arguments.config.iter().cloned().collect(),
        include_deleted: arguments.include_deleted,
        allow_gaps: arguments.allow_gaps,
        apply_retention: arguments.apply_retention,
        allow_schema_conflicts: arguments.allow_schema_conflicts,
        dry_run: arguments.dry_run,
        parallel: arguments.source.store.parallel,
        now_ms: SystemClock::new().wall_ms(),
    };
    let source = arguments.source.repository(client, options.backup.as_deref()).await?;
    let restored =
        with_progress("restoring", async |meter| restore_backup(admin, &source, &options, meter).await).await?;
    client.finish(&restored, || {
        let topics = count(restored.topics.len(), "topic");
        let groups = count(restored.groups.len(), "group");
        let from = format!("from backup {} as of {}", restored.backup, restored.time);
        let text = match options.dry_run {
            true => format!("Would restore {topics} {from}."),
            false => format!("Restored {topics} and {groups} {from}; copied {}.", size(restored.copied_bytes)),
        };
        let mut text = with_lines(text, "Warning", &restored.warnings);
        if arguments.dry_run {
            text = with_lines(text, "Topic", &restored.topics);
        }
        with_lines(with_lines(text, "Access", &restored.access), "Not in backups", &restored.not_restored)
    })
}

async fn list(client: &ClientArgs, source: &SourceArgs, topic: Option<&String>) -> anyhow::Result<ExitCode> {
    let mut backups = Vec::new();
    let mut is_complete = true;
    for repository in source.repositories(client).await? {
        for overview in repository.overviews().await {
            match overview {
                Ok(overview) => backups.push(overview),
                Err(error) => {
                    eprintln!("goatq: {}", escape(&error.to_string()));
                    is_complete = false;
                }
            }
        }
    }
    backups.retain(|backup| topic.is_none_or(|topic| backup.topics.contains(topic)));
    let mut table = Table::new(&["BACKUP", "CLUSTER", "TIME", "TOPICS", "PARTITIONS", "SIZE"]);
    for backup in &backups {
        let topics = backup.topics.len();
        let bytes = size(backup.bytes);
        table.row(&[&backup.id, &backup.cluster_id, &backup.time, &topics, &backup.partitions, &bytes]);
    }
    client.print(&backups, || table.or("There are no backups."))?;
    Ok(success_if(is_complete))
}

async fn verify(client: &ClientArgs, source: &SourceArgs, backup: Option<&str>, all: bool) -> anyhow::Result<ExitCode> {
    let repository = source.repository(client, backup).await?;
    let parallel = source.store.parallel;
    let chosen = backup.unwrap_or(repository.newest()?);
    let ids = repository.backups.keys().filter(|id| all || *id == chosen).cloned().collect();
    let verified = with_progress("verifying", async |meter| repository.verify(ids, parallel, meter).await).await;
    client.print(&verified, || {
        let subject = if all { count(verified.backups.len(), "backup") } else { format!("backup {chosen}") };
        let segments = count(verified.segments, "segment");
        let problems = count(verified.problems.len(), "problem");
        let text = format!("Checked {subject} ({segments}, {}): {problems}.", size(verified.bytes));
        with_lines(text, "Problem", &verified.problems)
    })?;
    Ok(success_if(verified.problems.is_empty()))
}

async fn prune(client: &ClientArgs, arguments: &PruneArgs) -> anyhow::Result<ExitCode> {
    let options = PruneOptions {
        keep: arguments.keep.unwrap_or(1),
        keep_within_ms: arguments.keep_within.map(|period| i64::try_from(period.as_millis()).unwrap_or(i64::MAX)),
        now_ms: SystemClock::new().wall_ms(),
        released: arguments.release.clone(),
        sweep_limit: if arguments.sweep { u64::MAX } else { SWEEP_LIMIT },
        parallel: arguments.source.store.parallel,
    };
    let repository = arguments.source.repository(client, None).await?;
    let plan = Progress::during("reading manifests", repository.plan_prune(&options)).await?;
    let subject = format!("{} and {} of segments", count(plan.backups.len(), "backup"), size(plan.bytes));
    if arguments.dry_run {
        let text = with_lines(format!("Would delete {subject}."), "Backup", &plan.backups);
        return client.finish(&plan, || with_lines(text, "Warning", &plan.warnings));
    }
    if !plan.backups.is_empty() {
        client.confirm(format!("Delete {subject} from {}?", arguments.source.store.settings(client)?))?;
    }
    Progress::during("deleting", repository.prune(&plan, arguments.source.store.parallel)).await?;
    client.finish(&plan, || with_lines(format!("Deleted {subject}."), "Warning", &plan.warnings))
}
