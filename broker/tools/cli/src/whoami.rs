//! `goatq whoami`: what users may see of themselves without any right.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::access::OwnAccess;

use super::connect::ClientArgs;
use super::table::escape;
use super::{acl, quota};

#[derive(Debug, Args)]
pub struct Whoami {
    #[command(flatten)]
    args: ClientArgs,
}

impl Whoami {
    pub fn run(&self) -> anyhow::Result<ExitCode> {
        self.args.run(async |admin| {
            let own = admin.own_access().await?;
            self.args.finish(&own, || describe(&own))
        })
    }
}

fn describe(own: &OwnAccess) -> String {
    let list = |names: &[String]| if names.is_empty() { "-".to_owned() } else { escape(&names.join(", ")) };
    let rights = if !own.has_authorizer {
        "The cluster has no authorizer, so you may do everything.\n".to_owned()
    } else if own.is_super_user {
        "You are a super user, and may do everything.\n".to_owned()
    } else {
        acl::table(&own.acls)
    };
    format!(
        "Principal: {}\nGroups:    {}\nRoles:     {}\n\n{rights}\n{}",
        escape(&own.principal),
        list(&own.groups),
        list(&own.roles),
        quota::table(&own.quotas)
    )
}
