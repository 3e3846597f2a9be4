//! Access control lists.

use std::fmt;
use std::str::FromStr;

use goatq_metadata::image;
use goatq_protocol::message::create_acls::AclCreation;
use goatq_protocol::message::delete_acls::DeleteAclsFilter;
use goatq_protocol::message::describe_acls::{AclDescription, DescribeAclsResource};
use goatq_protocol::message::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use serde::{Deserialize, Serialize};

use super::{Admin, AdminError, ErrorKind, Result, Target, check};

/// Matches every value of an enum in a filter.
const ANY: i8 = 1;

/// Defines an enum with Kafka's ids. It prints in snake case, and parses in any case, with or without separators.
macro_rules! acl_enum {
    ($name:ident { $($variant:ident = $id:literal),+ }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum $name {
            $($variant = $id),+
        }

        impl $name {
            fn from_id(id: i8) -> Option<Self> {
                [$(Self::$variant),+].into_iter().find(|value| *value as i8 == id)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.serialize(f)
            }
        }

        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<Self, String> {
                let text = text.replace(['-', '_', ' '], "");
                $(if text.eq_ignore_ascii_case(stringify!($variant)) {
                    return Ok(Self::$variant);
                })+
                Err(format!("expected one of {}", [$(Self::$variant.to_string()),+].join(", ")))
            }
        }
    };
}

acl_enum! {
    ResourceType { Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7, Role = 100 }
}
acl_enum! { PatternType { Literal = 3, Prefixed = 4 } }
acl_enum! { Permission { Deny = 2, Allow = 3 } }
acl_enum! {
    Operation {
        All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8, ClusterAction = 9,
        DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12, CreateTokens = 13, DescribeTokens = 14,
        TwoPhaseCommit = 15
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Acl {
    pub principal: String,
    pub host: String,
    pub resource_type: ResourceType,
    pub resource_name: String,
    pub pattern_type: PatternType,
    pub operation: Operation,
    pub permission: Permission,
}

/// Selects the ACLs that equal every given field.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct AclFilter {
    pub principal: Option<String>,
    pub host: Option<String>,
    pub resource_type: Option<ResourceType>,
    pub resource_name: Option<String>,
    pub pattern_type: Option<PatternType>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl AclFilter {
    pub fn request(&self) -> DescribeAclsRequest {
        DescribeAclsRequest {
            resource_type_filter: self.resource_type.map_or(ANY, |value| value as i8),
            resource_name_filter: self.resource_name.clone().map(Into::into),
            pattern_type_filter: self.pattern_type.map_or(ANY, |value| value as i8),
            principal_filter: self.principal.clone().map(Into::into),
            host_filter: self.host.clone().map(Into::into),
            operation: self.operation.map_or(ANY, |value| value as i8),
            permission_type: self.permission.map_or(ANY, |value| value as i8),
        }
    }
}

pub(crate) fn unknown() -> AdminError {
    AdminError::new(ErrorKind::Failed, "an ACL has an unknown type; use a newer goatq")
}

/// Completes "an ACL to".
impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, resource_type, resource_name, pattern_type, operation, permission } = self;
        write!(
            f,
            "{permission} {principal} at host {host} the operation {operation} on the {pattern_type} {resource_type} \
             {resource_name}"
        )
    }
}

impl Acl {
    pub(crate) fn membership(role: &str, member: &str) -> Result<Self> {
        Self::from_stored(&image::Acl::membership(role, member))
    }

    fn new(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<Self> {
        Some(Self {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            resource_type: ResourceType::from_id(resource.resource_type)?,
            resource_name: resource.resource_name.to_string(),
            pattern_type: PatternType::from_id(resource.pattern_type)?,
            operation: Operation::from_id(acl.operation)?,
            permission: Permission::from_id(acl.permission_type)?,
        })
    }

    pub fn from_stored(acl: &image::Acl) -> Result<Self> {
        Ok(Self {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            resource_type: ResourceType::from_id(acl.resource_type.id()).ok_or_else(unknown)?,
            resource_name: acl.resource_name.to_string(),
            pattern_type: PatternType::from_id(acl.pattern_type.id()).ok_or_else(unknown)?,
            operation: Operation::from_id(acl.operation.id()).ok_or_else(unknown)?,
            permission: if acl.allows { Permission::Allow } else { Permission::Deny },
        })
    }

    pub fn to_stored(&self) -> Result<image::Acl> {
        Ok(image::Acl {
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            resource_type: image::ResourceType::from_id(self.resource_type as i8).ok_or_else(unknown)?,
            resource_name: self.resource_name.as_str().into(),
            pattern_type: image::PatternType::from_id(self.pattern_type as i8).ok_or_else(unknown)?,
            operation: image::AclOperation::from_id(self.operation as i8).ok_or_else(unknown)?,
            allows: self.permission == Permission::Allow,
        })
    }

    fn creation(&self) -> AclCreation {
        AclCreation {
            resource_type: self.resource_type as i8,
            resource_name: self.resource_name.as_str().into(),
            resource_pattern_type: self.pattern_type as i8,
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
        }
    }

    fn deletion(&self) -> DeleteAclsFilter {
        DeleteAclsFilter {
            resource_type_filter: self.resource_type as i8,
            resource_name_filter: Some(self.resource_name.as_str().into()),
            pattern_type_filter: self.pattern_type as i8,
            principal_filter: Some(self.principal.as_str().into()),
            host_filter: Some(self.host.as_str().into()),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
        }
    }
}

impl Admin {
    /// Lists ACLs, sorted by principal.
    pub async fn acls(&self, filter: &AclFilter) -> Result<Vec<Acl>> {
        let request = filter.request();
        self.call(Target::Any, &request, 3, |response| {
            check(response.error_code, response.error_message.as_deref())?;
            let acls = response.resources.iter().flat_map(|on| on.acls.iter().map(move |acl| Acl::new(on, acl)));
            let mut acls = acls.collect::<Option<Vec<_>>>().ok_or_else(unknown)?;
            acls.sort();
            Ok(acls)
        })
        .await
    }

    /// Lists the memberships of roles, sorted by member. Kafka and a cluster below their format level have none.
    pub async fn memberships(&self) -> Result<Vec<Acl>> {
        self.memberships_of(None).await
    }

    /// Like [`Self::memberships`], for one role if that is named.
    pub(crate) async fn memberships_of(&self, role: Option<&str>) -> Result<Vec<Acl>> {
        if !self.has_roles().await? {
            return Ok(Vec::new());
        }
        let resource_name = role.map(str::to_owned);
        self.acls(&AclFilter { resource_type: Some(ResourceType::Role), resource_name, ..AclFilter::default() }).await
    }

    /// Creates the ACLs that do not exist yet.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<()> {
        let request = CreateAclsRequest { creations: acls.iter().map(Acl::creation).collect() };
        self.call(Target::Any, &request, 3, |response| {
            let results =
                response.results.iter().map(|result| check(result.error_code, result.error_message.as_deref()));
            crate::error::check_all(results, "created", "ACL")
        })
        .await
    }

    /// Deletes exactly these ACLs.
    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<()> {
        let request = DeleteAclsRequest { filters: acls.iter().map(Acl::deletion).collect() };
        self.call(Target::Any, &request, 3, |response| {
            let results = response.filter_results.iter().map(|result| {
                check(result.error_code, result.error_message.as_deref())?;
                result.matching_acls.iter().try_for_each(|acl| check(acl.error_code, acl.error_message.as_deref()))
            });
            crate::error::check_all(results, "deleted", "ACL")
        })
        .await
    }
}
