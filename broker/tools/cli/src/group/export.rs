//! `goatq group export-offsets`.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::groups::GroupType;

use super::offsets_file::{self, Row};
use super::{Topics, find};
use crate::connect::{ClientArgs, warn};
use crate::names::Names;

#[derive(Debug, Args)]
pub struct Export {
    /// Names of the groups. One gives lines of TOPIC,PARTITION,OFFSET. Otherwise each line begins with its group.
    #[arg(required_unless_present = "all_groups", value_name = "GROUP")]
    groups: Vec<String>,
    /// Export every group whose whole name matches one of the arguments, except share groups.
    #[arg(long, short)]
    regex: bool,
    /// Export every group, except share groups.
    #[arg(long, conflicts_with_all = ["groups", "regex"])]
    all_groups: bool,
    #[command(flatten)]
    topics: Topics,
}

impl Export {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let names = Names::new("group", &self.groups, self.regex)?;
        let mut rows = Vec::new();
        for mut group in find(admin, &names).await? {
            let name = group.listing.name.clone();
            // The file has no types, so a reset in another cluster would give a consumer group this name.
            if group.listing.group_type == GroupType::Share && names.exact().is_none() {
                warn(&format!("leaving out share group {name}; export it by its name"));
                continue;
            }
            if group.error.is_some() {
                // This retries, and fails rather than leave the group out.
                group = admin.group(&name).await?;
            }
            let committed = Row::committed_by(&group);
            if committed.is_empty() {
                warn(&format!("group {name} has no offsets"));
            }
            rows.extend(committed);
        }
        self.topics.narrow(&mut rows, "the export")?;
        let has_groups = !matches!(names.exact(), Some([_]));
        args.finish(&rows, || offsets_file::format(&rows, has_groups))
    }
}
