//! What a user may do, and why.

use std::net::IpAddr;

use goatq_auth::authorizer::CLUSTER;
use goatq_metadata::image::{self, GROUP_PREFIX};
use goatq_rpc::access::{AccessCall, AccessRequest, Check, Checked, Own, Reason, VERSION};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::acls::{Acl, Operation, ResourceType, unknown};
use super::plan::typed_principal;
use super::quotas::Quota;
use super::{Admin, AdminError, ErrorKind, Result, Target};

/// What users may see of themselves without any right.
#[derive(Debug, Serialize)]
pub struct OwnAccess {
    pub principal: String,
    /// The groups of the bearer token, as `Group:NAME`.
    pub groups: Vec<String>,
    pub roles: Vec<String>,
    /// Without one, everything is allowed.
    pub has_authorizer: bool,
    pub is_super_user: bool,
    /// Those of the user, its groups, its roles and `User:*`.
    pub acls: Vec<Acl>,
    /// Those of the user and its address, and the defaults.
    pub quotas: Vec<Quota>,
}

/// Whether a principal may do an operation on a resource, as it was typed.
#[derive(Debug, Deserialize)]
pub struct AccessQuestion {
    /// A user, or any member of `Role:NAME` or `Group:NAME`. `None` is the caller.
    pub principal: Option<String>,
    /// The groups of the user's bearer token.
    #[serde(default)]
    pub groups: Vec<String>,
    pub host: Option<IpAddr>,
    pub operation: Operation,
    pub resource_type: ResourceType,
    /// The cluster needs none.
    #[serde(default)]
    pub resource_name: String,
}

#[derive(Debug, Serialize)]
pub struct AccessDecision {
    pub principal: String,
    pub allowed: bool,
    /// The ACL that decides, if one does.
    pub acl: Option<Acl>,
    /// The decision and its reason, in sentences.
    pub explanation: String,
}

impl AccessQuestion {
    fn parse(&self) -> Result<Check> {
        let invalid = |message| Err(AdminError::new(ErrorKind::Invalid, message));
        let name = if self.resource_type == ResourceType::Cluster { CLUSTER } else { &self.resource_name };
        if name.is_empty() || name.trim() != name {
            return invalid(format!("{name:?} names no {}; write a name without spaces around it", self.resource_type));
        }
        if self.operation == Operation::All || self.resource_type == ResourceType::Role {
            return invalid("ask about one operation on one of Kafka's resources, such as read on a topic".to_owned());
        }
        let group = |name: &String| format!("{GROUP_PREFIX}{}", name.strip_prefix(GROUP_PREFIX).unwrap_or(name));
        Ok(Check {
            principal: self.principal.as_deref().map(typed_principal).transpose()?,
            groups: self.groups.iter().map(group).collect(),
            host: self.host,
            operation: image::AclOperation::from_id(self.operation as i8).ok_or_else(unknown)?,
            resource_type: image::ResourceType::from_id(self.resource_type as i8).ok_or_else(unknown)?,
            resource_name: name.to_owned(),
        })
    }
}

impl Admin {
    pub async fn own_access(&self) -> Result<OwnAccess> {
        let own: Own = self.access_call(&AccessCall::Own).await?;
        let mut acls = own.acls.iter().map(Acl::from_stored).collect::<Result<Vec<_>>>()?;
        acls.sort();
        Ok(OwnAccess {
            principal: own.principal,
            groups: own.groups,
            roles: own.roles.into_iter().collect(),
            has_authorizer: own.has_authorizer,
            is_super_user: own.is_super_user,
            acls,
            quotas: own.quotas.into_iter().map(|quota| Quota { entity: quota.entity, values: quota.values }).collect(),
        })
    }

    /// A question about another principal needs Describe on the cluster.
    pub async fn check_access(&self, question: &AccessQuestion) -> Result<AccessDecision> {
        let check = question.parse()?;
        let what = match question.resource_type {
            ResourceType::Cluster => format!("{} on the cluster", question.operation),
            kind => format!("{} on {kind} {}", question.operation, check.resource_name),
        };
        let Checked { principal, allowed, reason, depends_on_host } =
            self.access_call(&AccessCall::Check(check)).await?;
        let acl = if let Reason::Acl(acl) = &reason { Some(Acl::from_stored(acl)?) } else { None };
        let why = match (&acl, reason) {
            (Some(acl), _) => format!("The deciding ACL is to {acl}."),
            (_, Reason::NoAuthorizer) => "The cluster has no authorizer.".to_owned(),
            (_, Reason::SuperUser) => "It is a super user.".to_owned(),
            (_, Reason::Open) => "The resource has no ACL, and allow.everyone.if.no.acl.found is set.".to_owned(),
            _ => "No ACL allows it.".to_owned(),
        };
        let verb = if allowed { "is allowed" } else { "is denied" };
        let hint = if depends_on_host { " Some of its ACLs name a host, so the client's address matters." } else { "" };
        let explanation = format!("{principal} {verb} {what}. {why}{hint}");
        Ok(AccessDecision { principal, allowed, acl, explanation })
    }

    /// Returns one sentence for each thing that would stop working after a change of ACLs and memberships.
    pub(crate) async fn impact(&self, added: &[Acl], removed: &[Acl]) -> Result<Vec<String>> {
        let stored = |acls: &[Acl]| acls.iter().map(Acl::to_stored).collect::<Result<_>>();
        self.access_call(&AccessCall::Impact { added: stored(added)?, removed: stored(removed)? }).await
    }

    /// Returns whether the contacted broker takes groups from bearer tokens.
    pub(crate) async fn reads_groups(&self) -> Result<bool> {
        Ok(self.access_call::<Own>(&AccessCall::Own).await?.reads_groups)
    }

    /// Returns the topic, partition and bytes of each replica in the topics that the user may describe.
    pub(crate) async fn own_replicas(&self, topic: Option<&str>) -> Result<Vec<(String, i32, u64)>> {
        // Older brokers would close the connection.
        self.require_roles().await?;
        let request = request(&AccessCall::Sizes { topic: topic.map(str::to_owned) });
        let requests = self.cluster().await?.live_brokers().into_iter().map(|id| (id, request.clone())).collect();
        let mut replicas = Vec::new();
        for response in self.query_each(requests, VERSION).await.into_iter().filter_map(|(_, response)| response.ok()) {
            replicas.append(&mut response.outcome.result()?);
        }
        Ok(replicas)
    }

    /// Fails if the broker would refuse the change that `call` describes. Kafka and older releases cannot tell.
    pub(crate) async fn preflight(&self, call: &AccessCall) -> Result<()> {
        if self.knows_roles().await? { self.access_call(call).await } else { Ok(()) }
    }

    /// Refuses a cluster that lacks this release's private requests.
    pub(crate) async fn require_release(&self) -> Result<()> {
        if !self.knows_roles().await? {
            return Err(AdminError::new(ErrorKind::Conflict, "this needs goatQ 0.9 or later on the brokers"));
        }
        Ok(())
    }

    async fn access_call<T: DeserializeOwned>(&self, call: &AccessCall) -> Result<T> {
        self.require_release().await?;
        self.call(Target::Any, &request(call), VERSION, |response| Ok(response.outcome.result()?)).await
    }
}

fn request(call: &AccessCall) -> AccessRequest {
    AccessRequest { json: serde_json::to_vec(call).unwrap_or_default().into() }
}
