//! `goatq team`: onboards a team as a role with ACLs. `goatq role` manages it from then on.

use std::process::ExitCode;

use clap::Subcommand;
use goatq_admin::Admin;
use goatq_admin::plan::NewTeam;

use super::acl;
use super::connect::ClientArgs;

#[derive(Debug, Subcommand)]
pub enum TeamCommand {
    /// Create a role with all rights on the topics, groups, transactional ids, subjects, queues and dead letters that
    /// begin with a prefix. Repeat it to add a prefix. `goatq role` lists, changes and deletes the role.
    Create {
        /// Name of the team's role.
        name: String,
        /// What the team's names begin with, such as payments-
        #[arg(long)]
        prefix: String,
        /// A user's name, User:NAME, or Group:NAME for a group of the identity provider. Repeat it for each member.
        #[arg(long)]
        member: Vec<String>,
        /// Print the changes and their warnings, without making them.
        #[arg(long)]
        dry_run: bool,
    },
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &TeamCommand) -> anyhow::Result<ExitCode> {
    let TeamCommand::Create { name, prefix, member, dry_run } = command;
    let team = NewTeam { name: name.clone(), prefix: prefix.clone(), members: member.clone() };
    let (plan, acls) = admin.plan_team(&team).await?;
    if *dry_run {
        return args.preview(&plan);
    }
    args.review(&plan)?;
    plan.apply(admin).await?;
    args.finish(&acls, || acl::table(&acls))
}
