//! Users with chosen permissions. Each is a SCRAM user that exists for one sequence.

use anyhow::{Context, Result};
use aws_lc_rs::{digest, hmac};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytestring::ByteString;
use goatq_protocol::message::alter_user_scram_credentials::{ScramCredentialDeletion, ScramCredentialUpsertion};
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::delete_acls::DeleteAclsFilter;
use goatq_protocol::message::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest, SaslHandshakeRequest,
};

use crate::connection::{Connection, Server};
use crate::sequence::{Client, Sequence};

const SCRAM_SHA_256: i8 = 1;
const SCRAM_SHA_512: i8 = 2;
/// Both creating a user and authenticating take the salted password, so no password is ever hashed.
pub(crate) const SALTED_PASSWORD: &[u8] = &[7; 32];

pub(crate) const ANY: i8 = 1;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// An ACL operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    All = 2,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    CreateTokens,
    DescribeTokens,
    TwoPhaseCommit,
}

/// An ACL without its principal.
#[derive(Debug, Clone, PartialEq)]
pub struct Permission(AclCreation);

impl Permission {
    /// Allows an operation on a topic.
    pub fn topic(name: &str, operation: Operation) -> Self {
        Self::new(2, name, operation)
    }

    /// Allows an operation on a group.
    pub fn group(name: &str, operation: Operation) -> Self {
        Self::new(3, name, operation)
    }

    /// Allows an operation on the cluster.
    pub fn cluster(operation: Operation) -> Self {
        Self::new(4, "kafka-cluster", operation)
    }

    /// Allows an operation on a transactional id.
    pub fn transactional_id(name: &str, operation: Operation) -> Self {
        Self::new(5, name, operation)
    }

    /// Allows an operation on all delegation tokens.
    pub fn tokens(operation: Operation) -> Self {
        Self::new(6, "*", operation)
    }

    /// Allows an operation on a user.
    pub fn user(name: &str, operation: Operation) -> Self {
        Self::new(7, &format!("User:{name}"), operation)
    }

    /// Extends the ACL to every resource whose name starts with this one's.
    #[must_use]
    pub fn prefixed(self) -> Self {
        Self(AclCreation { resource_pattern_type: PREFIXED, ..self.0 })
    }

    /// Turns the ACL into a DENY.
    #[must_use]
    pub fn denied(self) -> Self {
        Self(AclCreation { permission_type: DENY, ..self.0 })
    }

    fn new(resource_type: i8, name: &str, operation: Operation) -> Self {
        Self(AclCreation {
            resource_type,
            resource_name: name.into(),
            resource_pattern_type: LITERAL,
            principal: ByteString::new(),
            host: "*".into(),
            operation: operation as i8,
            permission_type: ALLOW,
        })
    }

    pub(crate) fn for_user(&self, user: &str) -> AclCreation {
        AclCreation { principal: format!("User:{user}").into(), ..self.0.clone() }
    }
}

impl Sequence<'_> {
    /// Creates a user with exactly these ACLs.
    pub fn user(&self, permissions: &[Permission]) -> Result<Client> {
        let name = self.name(&format!("principal{}", self.users.borrow().len()));
        self.users.borrow_mut().push(name.clone());
        let upsertions = vec![credential(name.clone(), SCRAM_SHA_256)];
        self.set_up(0, &AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() })?;
        let client = self.add_client(Some(name));
        self.grant(client, permissions)?;
        Ok(client)
    }

    /// Creates a user with all of `permissions` but a random one. That one is left out or, half of the time, denied,
    /// which also removes a DESCRIBE that another permission implies.
    pub fn user_missing_one(&self, permissions: &[Permission]) -> Result<Client> {
        let mut permissions = permissions.to_vec();
        let missing = permissions.remove(self.range(0..permissions.len()));
        permissions.extend(self.chance(50).then(|| missing.denied()));
        self.user(&permissions)
    }

    /// Adds ACLs for the client's user and waits until they apply.
    pub fn grant(&self, client: Client, permissions: &[Permission]) -> Result<()> {
        let user = self.user_name(client);
        let creations: Vec<_> = permissions.iter().map(|permission| permission.for_user(&user)).collect();
        if !creations.is_empty() {
            self.set_up(3, &CreateAclsRequest { creations })?;
        }
        self.await_metadata()
    }

    /// Creates a user without ACLs who keeps a credential of each mechanism for the whole run. When one metadata batch
    /// deletes the last credential of a mechanism and adds another, Kafka's `ScramDelta` can drop the new one.
    pub(crate) fn pin_scram_mechanisms(&self) -> Result<()> {
        for mechanism in [SCRAM_SHA_256, SCRAM_SHA_512] {
            let upsertions = vec![credential(self.name("pinned"), mechanism)];
            self.set_up(0, &AlterUserScramCredentialsRequest { upsertions, deletions: Vec::new() })?;
        }
        self.await_metadata()
    }

    pub(crate) fn delete_users(&self, connection: &mut Connection) -> Result<()> {
        let users = self.users.borrow();
        if users.is_empty() {
            return Ok(());
        }
        connection.call(3, &DeleteAclsRequest { filters: users.iter().map(|user| acls_of(user)).collect() })?;
        let deletion = |name: &ByteString| ScramCredentialDeletion { name: name.clone(), mechanism: SCRAM_SHA_256 };
        let deletions = users.iter().map(deletion).collect();
        connection.call(0, &AlterUserScramCredentialsRequest { deletions, upsertions: Vec::new() }).map(drop)
    }
}

fn credential(name: ByteString, mechanism: i8) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name,
        mechanism,
        iterations: 4096,
        salt: "salt".into(),
        salted_password: SALTED_PASSWORD.into(),
    }
}

/// Returns the filter for all ACLs of a user.
pub(crate) fn acls_of(user: &str) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: Some(format!("User:{user}").into()),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    }
}

/// Opens a connection and authenticates with SCRAM-SHA-256 as a user that [`Sequence::user`] created.
pub(crate) fn connect_user(server: &Server, user: &str) -> Result<Connection> {
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    let mut connection = server.connect()?;
    connection.call(1, &SaslHandshakeRequest { mechanism: "SCRAM-SHA-256".into() })?;
    let client_first = format!("n={user},r=nonce");
    let server_first = connection.authenticate(format!("n,,{client_first}"))?;
    let (nonce, _) = server_first.split_once(',').context("malformed SCRAM challenge")?;
    let client_final = format!("c=biws,{nonce}");
    let client_key = sign(SALTED_PASSWORD, "Client Key");
    let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());
    let signature = sign(stored_key.as_ref(), &format!("{client_first},{server_first},{client_final}"));
    let proof: Vec<_> = client_key.as_ref().iter().zip(signature.as_ref()).map(|(a, b)| a ^ b).collect();
    connection.authenticate(format!("{client_final},p={}", BASE64_STANDARD.encode(proof)))?;
    Ok(connection)
}
