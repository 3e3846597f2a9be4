//! `goatq whoami`: what users may see of themselves without any right.

use std::process::ExitCode;

use clap::Args;
use goatq_admin::access::OwnAccess;
use serde_json::json;

use super::connect::ClientArgs;
use super::guardrail::listing;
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
            let mut guardrails = admin.guardrails().await?;
            if guardrails.is_exempt {
                guardrails.rules.clear();
            }
            let mut value = json!(own);
            value["guardrails"] = json!(guardrails.rules);
            let rules = || {
                if guardrails.rules.is_empty() { "No guardrail binds you.".to_owned() } else { listing(&guardrails) }
            };
            self.args.finish(&value, || format!("{}\n{}", describe(&own), rules()))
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
