//! `goatq role`: the members of roles.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use goatq_admin::Admin;
use goatq_admin::plan::Plan;
use goatq_admin::roles::Role;

use super::acl;
use super::connect::{ClientArgs, warn};
use super::table::{Table, escape};

#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// List the roles with their members.
    #[command(alias = "ls")]
    List,
    /// Show a role's members and ACLs.
    Describe {
        /// Name of the role.
        name: String,
    },
    /// Add members to a role. The first member creates it.
    #[command(alias = "create")]
    Add(Members),
    /// Remove members from a role.
    Remove(Members),
    /// Delete a role with its memberships and ACLs.
    #[command(alias = "rm")]
    Delete {
        /// Name of the role.
        name: String,
        /// Print the changes and their warnings, without making them.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub struct Members {
    /// Name of the role.
    name: String,
    /// A user's name, User:NAME, or Group:NAME for a group of the identity provider.
    #[arg(required = true, value_name = "MEMBER")]
    members: Vec<String>,
    /// Print the changes and their warnings, without making them.
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &RoleCommand) -> anyhow::Result<ExitCode> {
    admin.require_goatq("roles").await?;
    let (plan, dry_run) = match command {
        RoleCommand::List => {
            let roles = admin.roles().await?;
            return args.finish(&roles, || table(&roles));
        }
        RoleCommand::Describe { name } => {
            let role = admin.role(name).await?;
            return args
                .finish(&role, || format!("{}\n{}", table(std::slice::from_ref(&role)), acl::table(&role.acls)));
        }
        RoleCommand::Add(it) => (admin.plan_member_addition(&it.name, &it.members).await?, it.dry_run),
        RoleCommand::Remove(it) => (admin.plan_member_removal(&it.name, &it.members).await?, it.dry_run),
        RoleCommand::Delete { name, dry_run } => (admin.plan_role_deletion(name).await?, *dry_run),
    };
    if dry_run {
        return args.preview(&plan);
    }
    if matches!(command, RoleCommand::Add(_)) {
        args.review(&plan)?;
        plan.apply(admin).await?;
        return args.finish(&plan, || {
            if plan.changes.is_empty() { "All are members already.".to_owned() } else { done(&plan) }
        });
    }
    plan.changes.iter().for_each(|change| args.note(escape(change)));
    plan.warnings.iter().for_each(|warning| warn(warning));
    args.confirm("Make these changes?")?;
    plan.apply(admin).await?;
    args.finish(&plan, || "Done.")
}

fn done(plan: &Plan) -> String {
    Vec::from_iter(plan.changes.iter().map(|change| escape(change)).chain(["Done.".to_owned()])).join("\n")
}

fn table(roles: &[Role]) -> String {
    let mut table = Table::new(&["ROLE", "ACLS", "MEMBERS"]);
    for role in roles {
        table.row(&[&role.name, &role.acls.len(), &role.members.join(", ")]);
    }
    table.or("No roles.")
}
