//! `goatq group delete`.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::{Admin, ErrorKind};

use super::{find, summaries};
use crate::connect::{ClientArgs, warn};
use crate::names::Names;
use crate::table::count;

#[derive(Debug, Args)]
pub struct Delete {
    /// Names of the groups.
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Delete every group whose whole name matches one of the arguments.
    #[arg(long, short)]
    regex: bool,
    /// Skip groups that do not exist, and succeed if no pattern matches.
    #[arg(long)]
    if_exists: bool,
    /// List the groups without deleting them.
    #[arg(long)]
    dry_run: bool,
}

impl Delete {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let names = Names::new("group", &self.groups, self.regex)?;
        let found = if !self.if_exists {
            find(admin, &names).await?
        } else if self.regex || self.dry_run {
            let found = admin.groups_where(&|name| names.selects(name)).await?;
            names.check_matches(found.iter().map(|group| &group.listing.name), false)?;
            found
        } else {
            admin.share_groups_among(&self.groups).await
        };
        for (name, jobs) in admin.waiting_jobs(&found).await {
            let jobs = jobs.map_or("an unknown number of waiting jobs".to_owned(), |jobs| count(jobs, "waiting job"));
            warn(&format!("group {name} is a queue with {jobs}"));
        }
        let groups = Vec::from_iter(found.iter().map(|group| (&*group.listing.name, group.topics())));
        admin.undone_offsets(&groups).await.concat().iter().for_each(|warning| warn(warning));
        if self.dry_run {
            return args.finish(&found, || summaries(&found));
        }
        if self.regex && !found.is_empty() {
            // The list goes where the question goes, so that a redirection cannot hide it.
            eprintln!("{}", summaries(&found));
        }
        let found: Vec<_> = found.into_iter().map(|group| group.listing.name).collect();
        let groups = names.exact().unwrap_or(&found);
        match groups {
            [] => {}
            [name] => args.confirm(format!("Delete group {name} and its offsets?"))?,
            all if self.regex => args.confirm(format!("Delete these {} groups and their offsets?", all.len()))?,
            all => args.confirm(format!("Delete groups {} and their offsets?", all.join(", ")))?,
        }
        args.for_each(groups, async |name| match admin.delete_group(name).await {
            Err(error) if error.kind == ErrorKind::NotFound && self.if_exists => {
                Ok(("absent", format!("Group {name} does not exist.")))
            }
            result => result.map(|()| ("deleted", format!("Deleted group {name}."))),
        })
        .await
    }
}
