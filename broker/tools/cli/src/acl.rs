//! `goatq acl`. The flags are those of `kafka-acls.sh`.

mod check;

use std::collections::BTreeSet;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use goatq_config::schemas::SUBJECT_ACL_PREFIX;

use super::connect::{ClientArgs, warn};
use super::exit::usage;
use super::schema::subject_name;
use super::table::{Table, count};
use goatq_admin::Admin;
use goatq_admin::acls::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};
use goatq_admin::plan::{self, Plan};

const CLUSTER_NAME: &str = "kafka-cluster";

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List the ACLs that match the flags.
    #[command(alias = "ls")]
    List(Selection),
    /// Create an ACL for each combination of principal, host, resource and operation.
    #[command(alias = "add")]
    Create {
        #[command(flatten)]
        selection: Selection,
        /// Print the changes and their warnings, without making them.
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete the ACLs that match the flags.
    #[command(aliases = ["rm", "remove"])]
    Delete(Selection),
    /// Say whether a principal may do an operation, and which ACL decides that. Exits with 1 if it is denied.
    #[command(alias = "why")]
    Check(check::Check),
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct Selection {
    /// An allowed principal: NAME, User:NAME, Role:NAME or Group:NAME.
    #[arg(long, value_name = "PRINCIPAL")]
    allow_principal: Vec<String>,
    /// A denied principal.
    #[arg(long, value_name = "PRINCIPAL")]
    deny_principal: Vec<String>,
    /// For list and delete: a principal, whether allowed or denied.
    #[arg(long)]
    principal: Vec<String>,
    /// A client address or CIDR range [default for create: *]
    #[arg(long, value_delimiter = ',')]
    host: Vec<String>,
    #[command(flatten)]
    resources: Resources,
    /// literal or prefixed [default for create: literal]
    #[arg(long, value_name = "TYPE")]
    resource_pattern_type: Option<PatternType>,
    /// Comma-separated: all, read, write, create, delete, alter, describe, describe-configs, alter-configs, ...
    #[arg(long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// Write and describe on topics and transactional ids, create on topics, and read and write on subjects.
    #[arg(long)]
    producer: bool,
    /// Read on topics, groups and subjects, and describe on topics.
    #[arg(long)]
    consumer: bool,
}

#[derive(Debug, Default, PartialEq, Args)]
struct Resources {
    /// A topic, or * for all.
    #[arg(long, value_delimiter = ',')]
    topic: Vec<String>,
    /// A subject of the schema registry, or * for all. It appears as the topic /subjects/NAME.
    #[arg(long, value_parser = subject_name())]
    subject: Vec<String>,
    /// A group, or * for all.
    #[arg(long)]
    group: Vec<String>,
    /// A transactional id, or * for all.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// A delegation token, or * for all.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// An owner of delegation tokens, as the resource.
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
}

impl Resources {
    fn list(&self) -> Vec<(ResourceType, String)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.clone())));
        let subjects = self.subject.iter().map(|name| if name == "*" { "" } else { name.as_str() });
        let subjects = subjects.map(|name| (ResourceType::Topic, format!("{SUBJECT_ACL_PREFIX}{name}")));
        named.chain(subjects).chain(self.cluster.then(|| (ResourceType::Cluster, CLUSTER_NAME.to_owned()))).collect()
    }
}

fn is_subject(resource: ResourceType, name: &str) -> bool {
    resource == ResourceType::Topic && name.starts_with(SUBJECT_ACL_PREFIX)
}

impl Selection {
    fn principals(&self) -> Vec<(Permission, &String)> {
        let allowed = self.allow_principal.iter().chain(&self.principal).map(|name| (Permission::Allow, name));
        allowed.chain(self.deny_principal.iter().chain(&self.principal).map(|name| (Permission::Deny, name))).collect()
    }

    fn operations(&self, resource: ResourceType, name: &str) -> Vec<Operation> {
        use Operation::{Create, Describe, IdempotentWrite, Read, Write};
        let (producer, consumer): (&[_], &[_]) = match resource {
            _ if is_subject(resource, name) => (&[Read, Write], &[Read]),
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::Group => (&[], &[Read]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            ResourceType::Cluster => (&[IdempotentWrite], &[]),
            ResourceType::DelegationToken | ResourceType::User | ResourceType::Role => (&[], &[]),
        };
        let roles = producer.iter().filter(|_| self.producer).chain(consumer.iter().filter(|_| self.consumer));
        roles.chain(&self.operation).copied().collect()
    }

    /// The cluster resource is always literal, so that one command can name it together with prefixes. All
    /// subjects are always a prefix.
    fn pattern_type(&self, resource: ResourceType, name: &str) -> Option<PatternType> {
        if resource == ResourceType::Topic
            && name == SUBJECT_ACL_PREFIX
            && self.resources.subject.iter().any(|name| name == "*")
        {
            return Some(PatternType::Prefixed);
        }
        self.resource_pattern_type.filter(|_| !(self.resources.cluster && resource == ResourceType::Cluster))
    }

    async fn matching(&self, admin: &Admin) -> anyhow::Result<Vec<Acl>> {
        let resources = self.resources.list();
        let any_operation = self.operation.is_empty() && !self.producer && !self.consumer;
        let mut acls = admin.acls(&AclFilter::default()).await?;
        // A malformed principal, such as `user:bob`, is selected by its own spelling.
        let stored = |name: &String| {
            if acls.iter().any(|acl| acl.principal == *name) { name.clone() } else { plan::principal(name) }
        };
        let principals =
            Vec::from_iter(self.principals().into_iter().map(|(permission, name)| (permission, stored(name))));
        acls.retain(|acl| {
            (principals.is_empty() || principals.contains(&(acl.permission, acl.principal.clone())))
                && (resources.is_empty() || resources.contains(&(acl.resource_type, acl.resource_name.clone())))
                && (self.host.is_empty() || self.host.contains(&acl.host))
                && self
                    .pattern_type(acl.resource_type, &acl.resource_name)
                    .is_none_or(|pattern| pattern == acl.pattern_type)
                && (any_operation || self.operations(acl.resource_type, &acl.resource_name).contains(&acl.operation))
        });
        Ok(acls)
    }

    fn combinations(&self) -> anyhow::Result<Vec<Acl>> {
        if !self.principal.is_empty() || self.principals().is_empty() {
            return Err(usage("name the principal with --allow-principal or --deny-principal"));
        }
        if self.resources.list().is_empty() {
            return Err(usage("name a resource with --topic, --group, --subject, --transactional-id or --cluster"));
        }
        let hosts = if self.host.is_empty() { &vec!["*".to_owned()] } else { &self.host };
        let mut acls = BTreeSet::new();
        for (resource_type, name) in self.resources.list() {
            let operations = self.operations(resource_type, &name);
            if operations.is_empty() {
                let remedy = "pass --operation, --producer or --consumer";
                return Err(usage(format!("no operation for {resource_type} {name}; {remedy}")));
            }
            for (permission, principal) in self.principals() {
                for host in hosts {
                    acls.extend(operations.iter().map(|&operation| Acl {
                        principal: principal.clone(),
                        host: host.clone(),
                        resource_type,
                        resource_name: name.clone(),
                        pattern_type: self.pattern_type(resource_type, &name).unwrap_or(PatternType::Literal),
                        operation,
                        permission,
                    }));
                }
            }
        }
        Ok(acls.into_iter().collect())
    }
}

pub(crate) async fn run(admin: &Admin, args: &ClientArgs, command: &AclCommand) -> anyhow::Result<ExitCode> {
    match command {
        AclCommand::List(selection) => {
            let acls = selection.matching(admin).await?;
            args.finish(&acls, || table(&acls))
        }
        AclCommand::Create { selection, dry_run } => {
            let (mut plan, acls) =
                Plan::create_acls(selection.combinations()?).map_err(|error| usage(error.message))?;
            plan.warn_of_new_acls(admin).await;
            if *dry_run {
                return args.preview(&plan);
            }
            plan.warnings.iter().for_each(|warning| warn(warning));
            plan.apply(admin).await?;
            args.finish(&acls, || table(&acls))
        }
        AclCommand::Check(check) => check.run(admin, args).await,
        AclCommand::Delete(selection) if *selection == Selection::default() => {
            Err(usage("select the ACLs to delete, for example with --principal or --topic"))
        }
        AclCommand::Delete(selection) => {
            let acls = selection.matching(admin).await?;
            if !acls.is_empty() {
                args.note(table(&acls));
                let plan = admin.plan_acl_deletion(acls.clone()).await;
                plan.warnings.iter().for_each(|warning| warn(warning));
                args.confirm(format!("Delete {}?", count(acls.len(), "ACL")))?;
                plan.apply(admin).await?;
            }
            args.finish(&acls, || format!("Deleted {}.", count(acls.len(), "ACL")))
        }
    }
}

pub(crate) fn table(acls: &[Acl]) -> String {
    let mut table = Table::new(&["PRINCIPAL", "HOST", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN"]);
    for Acl { principal, host, resource_type, resource_name, pattern_type, operation, permission } in acls {
        table.row(&[principal, host, permission, operation, resource_type, resource_name, pattern_type]);
    }
    table.or("No ACLs.")
}
