//! `goatq acl check`: whether a principal may do an operation, and which ACL decides that.

use std::net::IpAddr;
use std::process::ExitCode;

use clap::Args;
use goatq_admin::Admin;
use goatq_admin::access::AccessQuestion;
use goatq_admin::acls::Operation;

use super::Resources;
use crate::connect::ClientArgs;
use crate::exit::{success_if, usage};
use crate::table::escape;

#[derive(Debug, Args)]
pub struct Check {
    /// A user, or any member of Role:NAME or Group:NAME [default: you]
    #[arg(long)]
    principal: Option<String>,
    /// A group that the user's bearer token names. Repeat it for each group.
    #[arg(long, value_name = "NAME")]
    token_group: Vec<String>,
    /// The client's IP address [default: yours, or for another principal one that no ACL names]
    #[arg(long)]
    host: Option<IpAddr>,
    /// One of read, write, create, delete, alter, describe, describe-configs, alter-configs, ...
    #[arg(long)]
    operation: Operation,
    #[command(flatten)]
    resources: Resources,
}

impl Check {
    pub(super) async fn run(&self, admin: &Admin, args: &ClientArgs) -> anyhow::Result<ExitCode> {
        let Ok([(resource_type, resource_name)]) = <[_; 1]>::try_from(self.resources.list()) else {
            return Err(usage("name one resource with --topic, --group, --subject, --transactional-id or --cluster"));
        };
        let question = AccessQuestion {
            principal: self.principal.clone(),
            groups: self.token_group.clone(),
            host: self.host,
            operation: self.operation,
            resource_type,
            resource_name,
        };
        let decision = admin.check_access(&question).await?;
        args.print(&decision, || escape(&decision.explanation))?;
        Ok(success_if(decision.allowed))
    }
}
