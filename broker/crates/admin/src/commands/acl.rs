//! `goatq acl`. The flags are those of `kafka-acls.sh`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::process::ExitCode;

use clap::{Args, Subcommand};

use super::connect::ClientArgs;
use super::exit::usage;
use super::table::{Table, count};
use crate::admin::Admin;
use crate::admin::acls::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};

const CLUSTER_NAME: &str = "kafka-cluster";

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List the ACLs that match the flags.
    #[command(alias = "ls")]
    List(Selection),
    /// Create an ACL for each combination of principal, host, resource and operation.
    #[command(alias = "add")]
    Create(Selection),
    /// Delete the ACLs that match the flags.
    #[command(aliases = ["rm", "remove"])]
    Delete(Selection),
}

#[derive(Debug, Default, PartialEq, Args)]
pub struct Selection {
    /// An allowed principal: NAME or User:NAME.
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    allow_principal: Vec<String>,
    /// A denied principal.
    #[arg(long, value_name = "PRINCIPAL", value_parser = principal)]
    deny_principal: Vec<String>,
    /// For list and delete: a principal, whether allowed or denied.
    #[arg(long, value_parser = principal)]
    principal: Vec<String>,
    /// A client address or CIDR range [default for create: *]
    #[arg(long, value_delimiter = ',')]
    host: Vec<String>,
    /// A topic, or * for all.
    #[arg(long, value_delimiter = ',')]
    topic: Vec<String>,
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
    /// literal or prefixed [default for create: literal]
    #[arg(long, value_name = "TYPE")]
    resource_pattern_type: Option<PatternType>,
    /// Comma-separated: all, read, write, create, delete, alter, describe, describe-configs, alter-configs, ...
    #[arg(long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// Write and describe on topics and transactional ids, and create on topics.
    #[arg(long)]
    producer: bool,
    /// Read on topics and groups, and describe on topics.
    #[arg(long)]
    consumer: bool,
}

fn principal(text: &str) -> Result<String, Infallible> {
    Ok(match text.split_once(':') {
        Some((kind, name)) if kind.eq_ignore_ascii_case("user") => format!("User:{name}"),
        Some((kind, _)) if !kind.contains('=') => text.to_owned(),
        _ => format!("User:{text}"),
    })
}

impl Selection {
    fn principals(&self) -> Vec<(Permission, &String)> {
        let allowed = self.allow_principal.iter().chain(&self.principal).map(|name| (Permission::Allow, name));
        allowed.chain(self.deny_principal.iter().chain(&self.principal).map(|name| (Permission::Deny, name))).collect()
    }

    fn resources(&self) -> Vec<(ResourceType, &str)> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
        named.chain(self.cluster.then_some((ResourceType::Cluster, CLUSTER_NAME))).collect()
    }

    fn operations(&self, resource: ResourceType) -> Vec<Operation> {
        use Operation::{Create, Describe, IdempotentWrite, Read, Write};
        let (producer, consumer): (&[_], &[_]) = match resource {
            ResourceType::Topic => (&[Write, Describe, Create], &[Read, Describe]),
            ResourceType::Group => (&[], &[Read]),
            ResourceType::TransactionalId => (&[Write, Describe], &[]),
            ResourceType::Cluster => (&[IdempotentWrite], &[]),
            ResourceType::DelegationToken | ResourceType::User => (&[], &[]),
        };
        let roles = producer.iter().filter(|_| self.producer).chain(consumer.iter().filter(|_| self.consumer));
        roles.chain(&self.operation).copied().collect()
    }

    /// The cluster resource is always literal, so that one command can name it together with prefixes.
    fn pattern_type(&self, resource: ResourceType) -> Option<PatternType> {
        self.resource_pattern_type.filter(|_| !(self.cluster && resource == ResourceType::Cluster))
    }

    async fn matching(&self, admin: &Admin) -> anyhow::Result<Vec<Acl>> {
        let (principals, resources) = (self.principals(), self.resources());
        let any_operation = self.operation.is_empty() && !self.producer && !self.consumer;
        let mut acls = admin.acls(&AclFilter::default()).await?;
        acls.retain(|acl| {
            (principals.is_empty() || principals.contains(&(acl.permission, &acl.principal)))
                && (resources.is_empty() || resources.contains(&(acl.resource_type, &acl.resource_name)))
                && (self.host.is_empty() || self.host.contains(&acl.host))
                && self.pattern_type(acl.resource_type).is_none_or(|pattern| pattern == acl.pattern_type)
                && (any_operation || self.operations(acl.resource_type).contains(&acl.operation))
        });
        Ok(acls)
    }

    fn combinations(&self) -> anyhow::Result<Vec<Acl>> {
        if !self.principal.is_empty() || self.principals().is_empty() {
            return Err(usage("name the principal with --allow-principal or --deny-principal"));
        }
        if self.resources().is_empty() {
            return Err(usage("name a resource with --topic, --group, --transactional-id or --cluster"));
        }
        let hosts = if self.host.is_empty() { &vec!["*".to_owned()] } else { &self.host };
        let mut acls = BTreeSet::new();
        for (resource_type, name) in self.resources() {
            let operations = self.operations(resource_type);
            if operations.is_empty() {
                return Err(usage(format!(
                    "no operation for {resource_type} {name}; pass --operation, --producer or --consumer"
                )));
            }
            if resource_type == ResourceType::Topic && name != "*" && name.contains('*') {
                return Err(usage(format!(
                    "{name} matches no topic; for a prefix, use --resource-pattern-type prefixed without *"
                )));
            }
            for (permission, principal) in self.principals() {
                for host in hosts {
                    acls.extend(operations.iter().map(|&operation| Acl {
                        principal: principal.clone(),
                        host: host.clone(),
                        resource_type,
                        resource_name: name.to_owned(),
                        pattern_type: self.pattern_type(resource_type).unwrap_or(PatternType::Literal),
                        operation,
                        permission,
                    }));
                }
            }
        }
        Ok(acls.into_iter().collect())
    }
}

pub async fn run(admin: &Admin, args: &ClientArgs, command: &AclCommand) -> anyhow::Result<ExitCode> {
    match command {
        AclCommand::List(selection) => {
            let acls = selection.matching(admin).await?;
            args.finish(&acls, || table(&acls))
        }
        AclCommand::Create(selection) => {
            let acls = selection.combinations()?;
            admin.create_acls(&acls).await?;
            args.finish(&acls, || table(&acls))
        }
        AclCommand::Delete(selection) if *selection == Selection::default() => {
            Err(usage("select the ACLs to delete, for example with --principal or --topic"))
        }
        AclCommand::Delete(selection) => {
            let acls = selection.matching(admin).await?;
            if !acls.is_empty() {
                args.note(table(&acls));
                args.confirm(format!("Delete {}?", count(acls.len(), "ACL")))?;
                admin.delete_acls(&acls).await?;
            }
            args.finish(&acls, || format!("Deleted {}.", count(acls.len(), "ACL")))
        }
    }
}

fn table(acls: &[Acl]) -> String {
    let mut table = Table::new(&["PRINCIPAL", "HOST", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN"]);
    for Acl { principal, host, resource_type, resource_name, pattern_type, operation, permission } in acls {
        table.row(&[principal, host, permission, operation, resource_type, resource_name, pattern_type]);
    }
    table.or("No ACLs.")
}
