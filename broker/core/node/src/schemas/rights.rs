//! Applies Kafka's ACLs to subjects, and writes the audit log.

use std::net::SocketAddr;

use goatq_auth::audit::Actor;
use goatq_auth::authorizer::{CLUSTER, PrincipalContext};
use goatq_auth::groups::Groups;
use goatq_config::schemas::SUBJECT_ACL_PREFIX;
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_net::ConnectionInfo;
use goatq_registry::{Access, Change, Context, Operation, Outcome, Request, Response};
use goatq_runtime::resources::Holder;

use super::Schemas;
use super::replay::Snapshot;
use super::serve::STORE_ERROR;

/// The authenticated sender of a request.
#[derive(Debug, Clone)]
pub struct Caller {
    pub principal: String,
    pub groups: Groups,
    pub peer: SocketAddr,
    pub listener: String,
}

impl From<&ConnectionInfo> for Caller {
    fn from(connection: &ConnectionInfo) -> Self {
        let Actor { principal, peer, listener } = connection.actor();
        Self { principal: principal.to_owned(), groups: connection.login.groups(), peer, listener: listener.to_owned() }
    }
}

impl Caller {
    /// An HTTP client has no client id, so its address stands for one.
    pub fn holder(&self) -> Holder {
        Holder::new(&self.principal, &self.peer.ip().to_string())
    }

    fn actor(&self) -> Actor<'_> {
        Actor { principal: &self.principal, peer: self.peer, listener: &self.listener }
    }
}

struct Rights<'a> {
    schemas: &'a Schemas,
    caller: &'a Caller,
}

/// The registry as a whole belongs to the cluster.
fn resource(subject: Option<&str>) -> (ResourceType, String) {
    match subject {
        Some(subject) => (ResourceType::Topic, format!("{SUBJECT_ACL_PREFIX}{subject}")),
        None => (ResourceType::Cluster, CLUSTER.to_owned()),
    }
}

impl Access for Rights<'_> {
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool {
        let Caller { principal, groups, peer, listener } = self.caller;
        let authorizer = self.schemas.parts.access.as_ref().filter(|it| !it.is_super_user(principal, listener));
        let Some(authorizer) = authorizer else { return true };
        let operation = match operation {
            Operation::Read => AclOperation::Read,
            Operation::Write => AclOperation::Write,
            Operation::Delete => AclOperation::Delete,
            Operation::Describe => AclOperation::Describe,
            Operation::DescribeConfigs => AclOperation::DescribeConfigs,
            Operation::AlterConfigs => AclOperation::AlterConfigs,
        };
        let (kind, name) = resource(subject);
        let client = PrincipalContext { principal, groups: groups.clone(), address: peer.ip().to_canonical() };
        authorizer.allows(&client, operation, kind, &name)
    }
}

impl Schemas {
    /// Runs the rules with the caller's rights, and audits a denial.
    pub(super) fn decide(&self, snapshot: &Snapshot, caller: &Caller, request: &Request) -> Outcome {
        let access = &Rights { schemas: self, caller };
        let image = self.parts.applied.image();
        let context = Context { access, cache: &self.cache, cluster_id: &image.cluster_id };
        let outcome = snapshot.registry.handle(request, &context);
        if let Some((operation, subject)) = &outcome.denied {
            let (kind, name) = resource(subject.as_deref());
            self.parts.audit.denied(caller.actor(), format_args!("{operation:?}"), format_args!("{kind:?}:{name}"));
        }
        if !outcome.records.is_empty()
            && let Err(error) = self.admit_change(&snapshot.registry, &outcome.records)
        {
            let message = format!("The registry is full: {error}. Deleting versions permanently also makes room");
            return Response::error(STORE_ERROR, message).into();
        }
        outcome
    }

    /// Returns whether the caller may fetch a subject's schemas by id.
    pub(super) fn may_use(&self, caller: &Caller, subject: &str) -> bool {
        [Operation::Read, Operation::Write]
            .into_iter()
            .any(|it| Rights { schemas: self, caller }.allows(it, Some(subject)))
    }

    pub(super) fn audit_change(&self, caller: &Caller, change: &Change) {
        let subject = change.subject.as_deref().unwrap_or("schema registry");
        self.parts.audit.change(caller.actor(), change.action, subject, &change.details);
    }
}
