//! `goatq cluster upgrade`: raises the format level.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use goatq_metadata::format::{Gate, LATEST_FORMAT_LEVEL};
use goatq_metadata::image::{GROUP_PREFIX, ROLE_PREFIX};
use goatq_protocol::ErrorCode;
use serde_json::json;

use crate::acl;
use crate::connect::{ClientArgs, warn};
use goatq_admin::Admin;
use goatq_admin::acls::{Acl, AclFilter};

/// What clients and operators notice of each level.
const CHANGES: [(Gate, &str); 6] = [
    (
        Gate::DerivedDefaults,
        "With three or more replicas, an unset min.insync.replicas becomes 2, and so does a minimum of 1 on an internal \
         topic. While only one replica is in sync, writes with acks=all and offset commits then fail, and consumers get \
         no new records.",
    ),
    (
        Gate::DerivedDefaults,
        "An unset durability becomes fsync-majority where that raises no minimum ISR and no unclean election can \
         happen. After a crash of all nodes, two of three replicas must then return.",
    ),
    (Gate::DerivedDefaults, "All brokers share log.retention.ms, log.retention.bytes and log.cleanup.policy."),
    (
        Gate::KeptDeadLetters,
        "Dead-letter topics keep their records until you trim them, unless they have their own retention.",
    ),
    (
        Gate::RackReads,
        "A consumer that sets client.rack reads from a replica in that rack, unless replica.selector.class is \
         org.apache.kafka.common.replica.LeaderSelector. Quotas apply per broker, so a consumer that then reads from \
         fewer brokers may get less.",
    ),
    (
        Gate::AuditTrail,
        "With an authorizer, the nodes store their changes in the topic __goatq_audit. By default it takes up to 1 GiB \
         on each replica.",
    ),
];

/// Arguments of the command.
#[derive(Debug, Args)]
pub struct Upgrade {
    /// The level to raise the cluster to [default: the newest that the contacted broker supports].
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    level: Option<i16>,
    /// Print the current level and what the new one changes, and check that the cluster is ready for it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    pub(super) args: ClientArgs,
}

impl Upgrade {
    pub(super) async fn run(&self, admin: &Admin) -> anyhow::Result<ExitCode> {
        let (current, newest) = admin.format_levels().await?;
        let newest = newest.context("the contacted broker supports format level 1 only: upgrade every node first")?;
        let level = self.level.unwrap_or(newest);
        ensure!(level >= current, "the cluster is at format level {current}, and the level cannot be lowered");
        let is_new = |gate: &Gate| (current + 1..=level).contains(&gate.level());
        let changes: Vec<&str> = CHANGES.iter().filter(|(gate, _)| is_new(gate)).map(|(_, text)| *text).collect();
        let acls = if is_new(&Gate::Roles) { acls_of_roles_and_groups(admin).await } else { Vec::new() };
        if level > current {
            self.args.check_target()?;
            if !changes.is_empty() {
                eprintln!("Level {level} changes these defaults:\n  - {}", changes.join("\n  - "));
            }
            if !acls.is_empty() {
                eprintln!(
                    "These ACLs begin to apply: those of a group once sasl.oauthbearer.groups.claim.name is set, and \
                     those of a role once it has members.\n{}",
                    acl::table(&acls)
                );
            }
            let raised = admin.raise_format_level(level, self.dry_run).await;
            raised.with_context(|| format!("cannot raise the format level from {current} to {level}"))?;
        }
        if self.level.is_none() && newest < LATEST_FORMAT_LEVEL {
            eprintln!(
                "goatq: the contacted broker runs an earlier release, which supports levels up to {newest}. For level \
                 {LATEST_FORMAT_LEVEL}, upgrade every node and repeat this command"
            );
        }
        self.args.finish(&json!({ "from": current, "to": level, "changes": changes, "acls": acls }), || {
            match self.dry_run {
                _ if level == current => format!("The cluster is at format level {current}; nothing to do."),
                true => format!("The cluster is at format level {current}. All nodes support level {level}."),
                false => format!("Raised the format level from {current} to {level}."),
            }
        })
    }
}

async fn acls_of_roles_and_groups(admin: &Admin) -> Vec<Acl> {
    let mut acls = admin.acls(&AclFilter::default()).await.unwrap_or_else(|error| {
        if error.code != Some(ErrorCode::SecurityDisabled) {
            warn(&format!("cannot list the ACLs of roles and groups, which begin to apply: {error}"));
        }
        Vec::new()
    });
    acls.retain(|acl| [ROLE_PREFIX, GROUP_PREFIX].iter().any(|prefix| acl.principal.starts_with(prefix)));
    acls
}
