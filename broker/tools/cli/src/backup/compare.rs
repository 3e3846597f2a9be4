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
use goatq_backup::compare::{CompareOptions, Comparison, Difference, Side, compare, compare_with_kafka};

/// How many skipped items the text names for each reason.
const MAX_NAMES: usize = 5;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("other").required(true))]
pub struct Compare {
    /// Brokers of the other cluster. Either cluster may be Apache Kafka.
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
    /// How many large partitions of each side to read at once. Up to 16 small ones count as one.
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
        let comparison = match self.with_backup.clone() {
            Some(location) => Box::pin(self.compare_backup(admin, location, &options)).await?,
            None => Box::pin(self.compare_cluster(admin, &options)).await?,
        };
        self.args.print(&comparison, || text(&comparison))?;
        Ok(if comparison.differences.is_empty() { ExitCode::SUCCESS } else { RISKS_FOUND.into() })
    }

    async fn compare_backup(
        &self,
        admin: &Admin,
        location: String,
        options: &CompareOptions,
    ) -> anyhow::Result<Comparison> {
        let admin = admin.pipelined();
        let here = Side::of_cluster(&admin, options).await?;
        let store = StoreArgs { location, store_option: self.store_option.clone(), parallel: self.parallel };
        let source = SourceArgs { store, cluster_id: self.cluster_id.clone() };
        let repository = source.repository(&self.args, self.backup.as_deref()).await?;
        let there = Side::of_backup(&repository, self.backup.as_deref(), options).await.context("--with-backup")?;
        Ok(with_progress("comparing", async |meter| Box::pin(compare(&here, &there, options, meter)).await).await?)
    }

    async fn compare_cluster(&self, admin: &Admin, options: &CompareOptions) -> anyhow::Result<Comparison> {
        let args = self.args.for_other_cluster(self.with_cluster.clone(), self.with_config.clone());
        let other = args.accepting_old_kafka().connect().await.context("--with-cluster and --with-config")?;
        if other.portable().cluster().await?.id == admin.portable().cluster().await?.id {
            return Err(usage("--with-cluster has this cluster's id; name another cluster"));
        }
        with_progress("comparing", async |meter| {
            if let Some(comparison) = compare_with_kafka(admin, &other, options, meter).await? {
                return Ok(comparison);
            }
            let [admin, other] = [admin, &other].map(Admin::pipelined);
            let here = Side::of_cluster(&admin, options).await?;
            let there = Side::of_cluster(&other, options).await.context("--with-cluster")?;
            anyhow::Ok(Box::pin(compare(&here, &there, options, meter)).await?)
        })
        .await
    }
}

fn text(Comparison { compared, not_compared, differences, expected, skipped, lag, warnings }: &Comparison) -> String {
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
    let skipped = skipped.iter().map(|(reason, items)| {
        let names = items.iter().take(MAX_NAMES).map(String::as_str).collect::<Vec<_>>().join(", ");
        match items.len().saturating_sub(MAX_NAMES) {
            0 => format!("{reason}: {names}"),
            more => format!("{reason}: {names} and {more} more"),
        }
    });
    let lag = (*lag > 0).then(|| format!("{} that the mirror had yet to copy", count(*lag, "offset")));
    let text = format!("{verdict} Not compared: {}.", not_compared.join(", "));
    let text = with_lines(text, "Skipped", &lag.into_iter().chain(skipped).collect::<Vec<_>>());
    let text = with_lines(text, "Expected", &expected.collect::<Vec<_>>());
    with_lines(text, "Warning", warnings)
}
