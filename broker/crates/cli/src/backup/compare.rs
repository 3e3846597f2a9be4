//! `goatq cluster compare`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::builder::RangedU64ValueParser;
use clap::{ArgGroup, Args};
use goatq_rpc::inventory::StateKind;

use super::{SelectionArgs, SourceArgs, StoreArgs, with_lines, with_progress};
use crate::connect::ClientArgs;
use crate::exit::{RISKS_FOUND, usage};
use crate::table::{Table, count};
use goatq_admin::Admin;
use goatq_admin::backup::compare::{CompareOptions, Comparison, Difference, Side, compare};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("other").required(true))]
pub struct Compare {
    /// Brokers of the other goatQ cluster.
    #[arg(long, value_name = "HOST:PORT,...", group = "other")]
    with_cluster: Option<String>,
    /// Client properties for the other cluster.
    #[arg(long, value_name = "FILE", conflicts_with = "with_backup")]
    with_config: Option<PathBuf>,
    /// The location of a backup.
    #[arg(long, value_name = "LOCATION", group = "other")]
    with_backup: Option<String>,
    /// The backup [default: the newest].
    #[arg(long, value_name = "ID", conflicts_with = "with_cluster")]
    backup: Option<String>,
    /// The cluster that was backed up, if the location has backups of several.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, conflicts_with = "with_cluster")]
    cluster_id: Option<String>,
    /// An option of the backup's store, such as endpoint or region.
    #[arg(long, short = 'o', value_name = "KEY=VALUE", conflicts_with = "with_cluster")]
    store_option: Vec<String>,
    /// Only these topics, with their offsets and queues: names or regular expressions, separated by commas.
    #[arg(long, visible_alias = "topic", value_name = "PATTERNS")]
    topics: Vec<String>,
    /// Topics to leave out.
    #[arg(long, value_name = "PATTERNS")]
    exclude_topics: Vec<String>,
    /// Users whose passwords to leave out, such as those that each cluster has for its own nodes.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    exclude_users: Vec<String>,
    /// Kinds of state to leave out, separated by commas.
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_parser = StateKind::ALL.map(StateKind::name))]
    ignore: Vec<String>,
    /// How many partitions of each side to read at once.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = RangedU64ValueParser::<usize>::from(1..=64))]
    parallel: usize,
    #[command(flatten)]
    pub(crate) args: ClientArgs,
}

impl Compare {
    pub(crate) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let selection = SelectionArgs {
            topics: self.topics.clone(),
            exclude_topics: self.exclude_topics.clone(),
            skip: Vec::new(),
        };
        let kinds = StateKind::ALL.into_iter().filter(|kind| self.ignore.iter().all(|it| it != kind.name())).collect();
        let options = CompareOptions {
            selection: selection.compile()?,
            kinds,
            excluded_users: self.exclude_users.clone(),
            parallel: self.parallel,
        };
        let here = Side::of_cluster(admin, &options).await?;
        let (repository, other);
        let there = if let Some(location) = self.with_backup.clone() {
            let store = StoreArgs { location, store_option: self.store_option.clone(), parallel: self.parallel };
            let source = SourceArgs { store, cluster_id: self.cluster_id.clone() };
            repository = source.repository(&self.args, self.backup.as_deref()).await?;
            Side::of_backup(&repository, self.backup.as_deref(), &options).await.context("--with-backup")?
        } else {
            let args = self.args.for_other_cluster(self.with_cluster.clone(), self.with_config.clone());
            other = args.connect().await.context("--with-cluster and --with-config")?;
            if other.cluster().await?.id == admin.cluster().await?.id {
                return Err(usage("--with-cluster has this cluster's id; name another cluster"));
            }
            Side::of_cluster(&other, &options).await.context("--with-cluster")?
        };
        let comparison =
            with_progress("comparing", async |meter| Box::pin(compare(&here, &there, &options, meter)).await).await?;
        self.args.print(&comparison, || text(&comparison))?;
        Ok(if comparison.differences.is_empty() { ExitCode::SUCCESS } else { RISKS_FOUND.into() })
    }
}

fn text(Comparison { compared, not_compared, differences, expected }: &Comparison) -> String {
    let mut table = Table::new(&["KIND", "ITEM", "HERE", "THERE"]);
    for Difference { kind, item, here, there } in differences {
        table.row(&[kind, item, &here.as_deref().unwrap_or("-"), &there.as_deref().unwrap_or("-")]);
    }
    let items = count(compared.values().sum::<usize>(), "item");
    let verdict = match differences.len() {
        0 => format!("Both sides agree in {items}."),
        found => format!("{}\nFound {} in {items}.", table.to_string().trim_end(), count(found, "difference")),
    };
    let expected = expected.iter().map(|Difference { item, here, there, .. }| {
        format!("{item} is {} here, and {} there", here.as_deref().unwrap_or("-"), there.as_deref().unwrap_or("-"))
    });
    with_lines(
        format!("{verdict} Not compared: {}.", not_compared.join(", ")),
        "Expected",
        &expected.collect::<Vec<_>>(),
    )
}
